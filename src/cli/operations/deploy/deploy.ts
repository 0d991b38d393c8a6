// Defines `davit deploy`, which loads a stack, sends it, prints the plan and waits for the services.

import { buildCommand } from "@stricli/core";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import { mapAt, type MapNode, get } from "#compose/tree/node.ts";
import { DavitError } from "#core/base/errors.ts";
import { isJobMode, type StackSpec } from "#core/model/services/service-spec.ts";
import {
  COMPOSE_FLAGS,
  type ComposeFlags,
  type ComposeResult,
  createVolumeFinder,
  readCompose,
} from "../load/compose-files.ts";
import {
  type CliContext,
  JSON_FLAG,
  printTargetCluster,
  printInfo,
  printResult,
  printJson,
} from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { requireFunctionSupport } from "../project/find-functions.ts";
import { completeProjectServiceNames } from "../project/project.ts";
import { confirmEnvFiles, describeEnv } from "../project/env-files.ts";
import { confirmDeployment } from "../project/other-project.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import { isDetached } from "../../base/poll.ts";
import {
  withAcceptedVersion,
  type AwaitedService,
  withExpectedVersion,
  WAIT_FLAGS,
  type WaitFlags,
  waitUnlessDetached,
} from "../wait/wait.ts";
import {
  checkDeployArguments,
  COMPOSE_UP_FLAGS,
  type ComposeUpFlags,
  withAwaitedCompletions,
  withOnlyServices,
} from "./deploy-arguments.ts";
import { withSourceLocations } from "#compose/error-locations.ts";
import { buildImages } from "../images/build.ts";
import { readGitSource } from "../load/git-source.ts";
import { withoutUnsupportedFields } from "./older-coordinator.ts";
import { EXPIRES_FLAG, lifetimeQuery } from "./preview.ts";
import { readSecrets } from "./secrets.ts";
import { uploadFolders } from "./upload-folders.ts";
import { createVolumeWarner } from "./unmounted-volumes.ts";
import { createStaleImageWarner } from "../images/stale-images.ts";
import { warnOfSourceMounts } from "./source-mounts.ts";
import { printPorts } from "./print-ports.ts";
import { renderPlan } from "./render-plan.ts";
import { renderResult } from "./render-result.ts";
import { unlessYes, YES_FLAG, type YesFlag } from "../project/conflict.ts";
import { withSharedReads } from "../../base/shared-reads.ts";
import { profilesOf } from "#compose/profiles.ts";

type DeployFlags = YesFlag &
  ComposeFlags &
  WaitFlags & {
    readonly build: boolean;
    readonly pull: boolean;
    readonly forceRecreate: boolean;
    readonly dryRun: boolean;
    readonly json: boolean;
    readonly expires?: string;
  } & ComposeUpFlags;

/** davit deploy: reads Compose files, shows the plan, applies it, and waits until all services are healthy. */
export const deploy = buildCommand<DeployFlags, string[], CliContext>({
  docs: {
    brief: "deploy or update a stack from Compose files",
    fullDescription:
      "Deploys or updates a stack from Compose files. Unchanged services are not touched, and services that are no longer in the files are removed. With SERVICE it deploys only those services and the ones that must complete before them, such as a migration; other services are neither removed nor restarted. --dry-run shows the plan. Without --name the stack is named after the directory. Ctrl-C stops the waiting, not the deployment.",
  },
  parameters: {
    aliases: { f: "file", p: "name", y: "yes" },
    positional: {
      ...variadicRefArgument("SERVICE", "deploy only these services of the Compose file", completeProjectServiceNames),
      minimum: 0,
    },
    flags: {
      ...COMPOSE_FLAGS,
      ...WAIT_FLAGS,
      ...COMPOSE_UP_FLAGS,
      build: booleanFlag(
        "build images with this machine's Docker first, and send them to the cluster or their registry",
      ),
      expires: EXPIRES_FLAG,
      pull: booleanFlag("update the services whose tag has a newer image in its registry"),
      forceRecreate: booleanFlag("also replace the tasks of unchanged services"),
      yes: YES_FLAG,
      dryRun: booleanFlag("show the plan, change nothing"),
      json: JSON_FLAG,
    },
  },
  async func(flags, ...names) {
    const startedAtMs = this.nowMs();
    checkDeployArguments(flags, names);
    const context = withSharedReads(this);
    const findVolumes = createVolumeFinder(context, flags.forceRecreate && names.length === 0);
    const compose = await readCompose(context, { ...flags, requestedServices: names }, (name, volumes) =>
      readAhead(context, name, volumes).then(() => findVolumes(name)),
    );
    if (names.length === 0) await warnOfInactiveProfiles(context, compose);
    const selectedNames = flags.noDeps ? names : withAwaitedCompletions(compose, names);
    const selected = withOnlyServices(compose, selectedNames);
    const { stack: loadedStack, merged, builds, secrets } = selected;
    const secretValues = await readSecrets(context, secrets);
    await readAhead(context, loadedStack.name, loadedStack.volumes);
    const withSecrets = (stack: StackSpec): StackSpec =>
      secretValues.length === 0 ? stack : { ...stack, secrets: secretValues };
    const serviceNames = [...(mapAt(merged, "services")?.entries.keys() ?? [])].map(
      (key) => `${loadedStack.name}_${key}`,
    );
    const deployment = { ...compose, stack: withSecrets(compose.stack), serviceNames, isPartial: names.length > 0 };
    if (!(await confirmDeployment(unlessYes(context, flags), deployment, flags))) return;
    if (!(await confirmEnvFiles(unlessYes(context, flags), selected, flags))) return;
    const inputs = { env: describeEnv(context, compose) };
    const buildAndDeploy = async (output: CliContext, dryRun: boolean): Promise<readonly ServiceView[]> => {
      const stack = withSecrets(await buildImages(output, { ...loadedStack, inputs }, builds, { ...flags, dryRun }));
      // The output of a build would push this warning off the screen.
      warnOfSourceMounts(output, selected);
      return await deployStack(
        output,
        { ...compose, stack, isPartial: names.length > 0, startedAtMs },
        { ...flags, dryRun, detach: flags.detach && !flags.wait },
      );
    };
    // --expires creates a preview (a temporary stack). The coordinator refuses a preview that has the name of a
    // permanent stack. Do a silent dry run first to get that error early. Otherwise the build would reassign the
    // permanent stack's image names to the new images.
    if (flags.build && flags.expires !== undefined && !flags.dryRun) await buildAndDeploy(withoutOutput(context), true);
    const warnOfStaleImages = await createStaleImageWarner(context, loadedStack, flags.build ? [] : builds);
    warnOfStaleImages(await buildAndDeploy(context, flags.dryRun));
  },
});

function withoutOutput(context: CliContext): CliContext {
  const discard = { write: () => undefined };
  return { ...context, process: { stdout: discard, stderr: discard } };
}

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
    Partial<Pick<DeployFlags, "pull" | "forceRecreate">>,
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
  const warnAboutVolumes = await createVolumeWarner(context, stack);
  const query = { name: stack.name, partial: isPartial, ...(flags.pull === true ? { pull: true } : {}), ...lifetime };
  const { plan, editedNames, checkEdits } = await sendStack(
    context,
    { ...loaded, stack: body },
    flags.dryRun,
    (request) => client("PUT /v1/stacks/{name}", { ...query, ...request }),
  ).catch((error: unknown) => Promise.reject(withSourceLocations(error, stack.name, merged)));
  if (flags.json) printJson(context, plan);
  else printResult(context, renderPlan(plan));
  for (const warning of plan.warnings) printInfo(context, `warning: ${warning}`);
  await warnAboutVolumes(plan);
  if (flags.dryRun) return servicesBefore;
  // Also wait for the removal of services that are no longer in the file.
  const servicesAfter = await client("GET /v1/services", { stack: stack.name });
  const withExpectedVersions = servicesAfter.map((service): AwaitedService => {
    // If the deployment did not change a service, the wait also accepts a rollback to the version that the service had
    // before the deployment. Use the plan to decide whether a service was unchanged. The service's current version
    // cannot show that, because a failed update may already have been rolled back.
    const isUnchanged = plan.steps.some(
      ({ kind, subject }) => kind === "unchanged" && subject.kind === "service" && subject.name === service.name,
    );
    const before = isUnchanged ? servicesBefore.find(({ id }) => id === service.id) : undefined;
    const startsNoRun = stack.services.some(({ name, job }) => name === service.name && job?.schedule !== undefined);
    return { ...(before && withAcceptedVersion(before)), ...withExpectedVersion(service), startsNoRun };
  });
  const services = new Map([...servicesBefore, ...withExpectedVersions].map((service) => [service.id, service]));
  const awaitedServices = [...services.values()].filter(
    ({ name }) => !isPartial || stack.services.some((spec) => spec.name === name),
  );
  // The tasks that start after an import are not monitored. Those of a restart are, so a crash fails the deployment.
  const toRestart = awaitedServices.filter(({ name }) => flags.forceRecreate === true || editedNames.includes(name));
  awaitedServices.push(...(await restartUnchanged(context, plan, toRestart)));
  const awaitedById = new Map(awaitedServices.map((service) => [service.id, service]));
  const progress = await waitForDeployment(context, plan, [...awaitedById.values()], flags, editedNames.length > 0);
  if (flags.detach || isDetached(context)) return servicesAfter;
  await checkEdits();
  await warnAboutVolumes(plan, true);
  await printPorts(context, servicesAfter, plan);
  const result = { stack, isPartial, services: servicesAfter, progress };
  if (startedAtMs !== undefined) printInfo(context, renderResult(result, context.nowMs() - startedAtMs));
  return servicesAfter;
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
  flags: WaitFlags,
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

/** A deployment removes a service whose profile is not active. Docker Compose would leave it running. */
async function warnOfInactiveProfiles(context: CliContext, { stack, merged }: ComposeResult): Promise<void> {
  if (stack.services.length === 0) return;
  const client = await context.client();
  for (const { name } of await client("GET /v1/services", { stack: stack.name })) {
    const declaration = get(mapAt(merged, "services"), name.slice(stack.name.length + 1));
    if (declaration === undefined || stack.services.some((service) => service.name === name)) continue;
    const flag = `--profile ${profilesOf(declaration)[0]}`;
    printInfo(context, `warning: this removes ${name}, because its profile is not active; ${flag} keeps it`);
  }
}

/**
 * Starts all the reads that the checks need, so that they take one round trip together. The list affects only speed.
 * `context` must share its reads. Errors are left to the check that needs the answer.
 */
async function readAhead(context: CliContext, name: string, volumes: StackSpec["volumes"] = []): Promise<void> {
  const client = await context.client();
  void Promise.allSettled([
    client("GET /v1/version"),
    client("GET /v1/services", { stack: name }),
    client("GET /v1/ingress"),
    client("GET /v1/images"),
    client("GET /v1/stacks/{name}/project", { name }),
    client("GET /v1/stacks/{name}/local-paths", { name }),
    client("GET /v1/stacks/{name}/unmounted-volumes", { name }),
    client("GET /v1/volumes"),
    ...volumes.flatMap(({ name: ref, folder }) => (folder ? client("GET /v1/volumes/{ref}/listing", { ref }) : [])),
  ]);
}
