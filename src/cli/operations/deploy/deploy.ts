// Sends a loaded stack, prints the plan and waits for the services. Stacks and functions are both deployed this way.

import { withSourceLocations } from "#compose/error-locations.ts";
import type { MapNode } from "#compose/tree/node.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { DavitError } from "#core/base/errors.ts";
import { isJobMode, type StackSpec } from "#core/model/services/service-spec.ts";
import { type YesFlag, Consent } from "../../base/consent.ts";
import { type CliContext, printTargetCluster, printInfo, printResult, printJson } from "../../base/context.ts";
import { isDetached } from "../../base/poll.ts";
import type { ComposeFlags, ComposeResult } from "../load/compose-files.ts";
import { readGitSource } from "../load/git-source.ts";
import { requireFunctionSupport } from "../project/find-functions.ts";
import { servicesAfterChange } from "../wait/changed-services.ts";
import {
  withAcceptedVersion,
  type AwaitedService,
  withExpectedVersion,
  type WaitFlags,
  type WaitOptions,
  waitUnlessDetached,
} from "../wait/wait.ts";
import type { ComposeUpFlags } from "./deploy-arguments.ts";
import { withoutUnsupportedFields } from "./older-coordinator.ts";
import { lifetimeQuery } from "./preview.ts";
import { printPorts } from "./print-ports.ts";
import { renderPlan } from "./render-plan.ts";
import { resultLines } from "./render-result.ts";
import { createVolumeWarner } from "./unmounted-volumes.ts";
import { backupOption, type NoBackupFlag } from "./update-backup.ts";
import { uploadFolders } from "./upload-folders.ts";

export type DeployFlags = YesFlag &
  NoBackupFlag &
  ComposeFlags &
  WaitFlags & {
    readonly build: boolean;
    readonly pull: boolean;
    readonly forceRecreate: boolean;
    readonly dryRun: boolean;
    readonly json: boolean;
    readonly expires?: string;
  } & ComposeUpFlags;

type LoadedStack = Pick<ComposeResult, "stack" | "merged" | "folders" | "writableFolders" | "directory" | "project"> & {
  readonly isPartial?: boolean;
  /** When the command began. Absent if the caller prints the addresses itself. */
  readonly startedAtMs?: number;
};

/** Deploys a stack, prints the plan, and waits for its services. Returns them as they were before the wait. */
export async function deployStack(
  context: CliContext,
  loaded: LoadedStack,
  flags: WaitFlags &
    Pick<DeployFlags, "dryRun" | "json" | "expires"> &
    Partial<Pick<DeployFlags, "pull" | "forceRecreate" | "yes" | "noBackup">>,
): Promise<readonly ServiceView[]> {
  const client = await context.client();
  const { stack, merged, directory, project, isPartial = false, startedAtMs } = loaded;
  await requireFunctionSupport(client, stack);
  const servicesBefore = await client("GET /v1/services", { stack: stack.name });
  if (stack.services.length === 0) await reportNoActiveServices(context, stack, merged, servicesBefore.length > 0);
  const source = await readGitSource(context, directory);
  const body = await withoutUnsupportedFields(client, { ...stack, project, ...(source && { source }) });
  const lifetime = await lifetimeQuery(client, flags.expires);
  printTargetCluster(context);
  // A preview is meant to start empty.
  if (flags.expires === undefined && body.volumes.length > 0)
    await (await import("./earlier-backups.ts")).confirmEarlierBackups(context, body, flags);
  const warnAboutVolumes = await createVolumeWarner(context, stack);
  const query = { name: stack.name, partial: isPartial, ...(flags.pull === true ? { pull: true } : {}), ...lifetime };
  const consent = new Consent(context, flags);
  const { plan, editedNames, checkEdits } = await sendStack(
    context,
    { ...loaded, stack: body },
    flags.dryRun,
    (request) =>
      consent.send((options) =>
        client("PUT /v1/stacks/{name}", { ...query, ...request }, { ...options, ...backupOption(context, flags) }),
      ),
  ).catch((error: unknown) => Promise.reject(withSourceLocations(error, stack.name, merged)));
  if (flags.json) printJson(context, plan);
  else printResult(context, renderPlan(plan));
  for (const warning of plan.warnings) printInfo(context, `warning: ${warning}`);
  await consent.require(plan.dangers);
  await warnAboutVolumes(plan);
  if (flags.dryRun) return servicesBefore;
  // Also wait for the removal of services that are no longer in the file.
  const servicesAfter = await servicesAfterChange(context, stack.name, "the deployment");
  const awaitedServices = awaitedServicesOf(loaded, plan, servicesBefore, servicesAfter);
  // The tasks that start after an import are not monitored. Those of a restart are, so a crash fails the deployment.
  const toRestart = awaitedServices.filter(({ name }) => flags.forceRecreate === true || editedNames.includes(name));
  awaitedServices.push(...(await restartUnchanged(context, plan, toRestart)));
  const awaitedById = new Map(awaitedServices.map((service) => [service.id, service]));
  const lines = resultLines({ stack, isPartial, services: servicesAfter }, startedAtMs, context.nowMs);
  const waitFlags = { ...flags, describeServing: lines?.serving };
  const progress = await waitForDeployment(context, plan, [...awaitedById.values()], waitFlags, editedNames.length > 0);
  if (flags.detach || isDetached(context)) return servicesAfter;
  await checkEdits();
  await warnAboutVolumes(plan, true);
  await printPorts(context, servicesAfter, plan);
  if (lines !== undefined) printInfo(context, lines.deployed(progress));
  return servicesAfter;
}

function awaitedServicesOf(
  { stack, isPartial = false }: LoadedStack,
  plan: DeployView,
  servicesBefore: readonly ServiceView[],
  servicesAfter: readonly ServiceView[],
): AwaitedService[] {
  const isInFile = ({ name }: AwaitedService): boolean => stack.services.some((spec) => spec.name === name);
  const withExpectedVersions = servicesAfter.filter(isInFile).map((service): AwaitedService => {
    // If the deployment did not change a service, the wait also accepts a rollback to the version that the service had
    // before the deployment. Use the plan to decide whether a service was unchanged. The service's current version
    // cannot show that, because a failed update may already have been rolled back.
    const isUnchanged = plan.steps.some(
      ({ kind, subject }) => kind === "unchanged" && subject.kind === "service" && subject.name === service.name,
    );
    const before = isUnchanged ? servicesBefore.find(({ id }) => id === service.id) : undefined;
    const startsNoRun = stack.services.some(({ name, job }) => name === service.name && job?.schedule !== undefined);
    return { ...(before && withAcceptedVersion(before)), ...withExpectedVersion(service), startsNoRun, isUnchanged };
  });
  const services = new Map([...servicesBefore, ...withExpectedVersions].map((service) => [service.id, service]));
  return [...services.values()].filter((service) => !isPartial || isInFile(service));
}

/** Sends the folders first, so that new tasks and migrations see the edited files. Names the services that got an import. */
async function sendStack(
  context: CliContext,
  { stack, folders, writableFolders = [] }: LoadedStack,
  dryRun: boolean,
  put: (request: { readonly body: StackSpec; readonly dryRun: boolean }) => Promise<DeployView>,
): Promise<{
  readonly plan: DeployView;
  readonly editedNames: readonly string[];
  readonly checkEdits: () => Promise<void>;
}> {
  const { planFolderEdits, warnOfRefusedEdits } = await import("./edited-folders.ts");
  const folderPlan = await planFolderEdits(context, stack, writableFolders);
  const { stack: body, imports } = folderPlan;
  await uploadFolders(context, body, folders, dryRun);
  if (!dryRun && imports.length > 0) {
    // A stack that is refused must change no files.
    await put({ body, dryRun: true });
    const { importFolder } = await import("./import-folder.ts");
    for (const folderImport of imports) await importFolder(context, folderImport);
  }
  const edited = stack.volumes.filter((volume) => imports.some(({ folder }) => folder.path === volume.folder?.path));
  const editedNames = stack.services
    .filter(({ template }) =>
      template.container.mounts.some(
        (mount) => mount.kind === "volume" && edited.some(({ name }) => name === mount.volume),
      ),
    )
    .map(({ name }) => name);
  return { plan: await put({ body, dryRun }), editedNames, checkEdits: () => warnOfRefusedEdits(context, folderPlan) };
}

/**
 * Restarts the existing services whose tasks the deployment does not replace. Jobs are skipped.
 */
async function restartUnchanged(
  context: CliContext,
  { steps }: DeployView,
  services: readonly AwaitedService[],
): Promise<readonly AwaitedService[]> {
  const client = await context.client();
  const restarted: AwaitedService[] = [];
  for (const { id, name, expected } of services) {
    const step = steps.find(({ subject }) => subject.kind === "service" && subject.name === name);
    if (expected === undefined || isJobMode(expected.mode) || step?.kind === "create" || step?.replacesTasks !== false)
      continue;
    restarted.push(withExpectedVersion(await client("POST /v1/services/{ref}/restart", { ref: id })));
    printInfo(context, `restarting ${name}`);
  }
  return restarted;
}

/**
 * Waits for the deployed services. If the deployment updated several services and then fails, the error suggests
 * `davit stack rollback`, which rolls back all updated services.
 */
function waitForDeployment(
  context: CliContext,
  { stack, steps }: DeployView,
  services: readonly AwaitedService[],
  flags: WaitFlags & Pick<WaitOptions, "describeServing">,
  hasEditedFiles: boolean,
): Promise<readonly ProgressView[]> {
  if (hasEditedFiles)
    return waitUnlessDetached(context, services, { ...flags, needsRoutes: true, rollbackCommand: false });
  const updates = steps.filter(({ kind, subject }) => kind === "update" && subject.kind === "service");
  const rollback = updates.length > 1 ? { rollbackCommand: `davit stack rollback ${stack}` } : {};
  return waitUnlessDetached(context, services, { ...flags, needsRoutes: true, ...rollback });
}

/**
 * Handles a stack in which the selected Compose profiles enable no service. Throws if the stack has no deployed
 * services, because the usual "nothing to change" would look like a success. Otherwise it warns that the deployed
 * services will be removed.
 */
async function reportNoActiveServices(
  context: CliContext,
  { name }: StackSpec,
  merged: MapNode,
  hasServices: boolean,
): Promise<void> {
  const { describeNeededProfiles } = await import("#compose/profiles.ts");
  const reason = `no service is active: ${describeNeededProfiles(merged)}`;
  if (!hasServices) throw new DavitError("invalid_input", `cannot deploy ${name}: ${reason}`);
  printInfo(context, `warning: ${reason}. This removes the stack's services`);
}
