// Sends a loaded stack, prints the plan and waits for the services. Stacks and functions are both deployed this way.

import { describeNeededProfiles, inactiveServiceNames } from "#compose/profiles.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { DavitError } from "#core/base/errors.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { isDetached } from "../../base/poll.ts";
import type { ComposeFlags } from "../load/compose-files.ts";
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
import { printPorts } from "./print-ports.ts";
import { resultLines } from "./render-result.ts";
import { type LoadedStack, type SendFlags, sendStack } from "./send-stack.ts";
import { createVolumeWarner } from "./unmounted-volumes.ts";
import type { NoBackupFlag } from "./update-backup.ts";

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

/** Deploys a stack, prints the plan, and waits for its services. Returns them as they were before the wait. */
export async function deployStack(
  context: CliContext,
  loaded: LoadedStack,
  flags: WaitFlags & SendFlags & { readonly forceRecreate?: boolean },
): Promise<readonly ServiceView[]> {
  const client = await context.client();
  const { stack, merged, isPartial = false, startedAtMs = context.nowMs() } = loaded;
  if (stack.services.length === 0)
    throw new DavitError(
      "invalid_input",
      `cannot deploy ${stack.name}: no service is active: ${describeNeededProfiles(merged)}`,
    );
  const servicesBefore = await client("GET /v1/services", { stack: stack.name });
  const warnAboutVolumes = await createVolumeWarner(context, stack);
  const { plan, checkEdits } = await sendStack(context, loaded, servicesBefore, flags);
  await warnAboutVolumes(plan);
  if (flags.dryRun) return servicesBefore;
  // Also wait for the removal of services that are no longer in the file.
  const servicesAfter = await servicesAfterChange(context, stack.name, "the deployment");
  const awaitedServices = awaitedServicesOf(loaded, plan, servicesBefore, servicesAfter);
  if (flags.forceRecreate === true) awaitedServices.push(...(await restartUnchanged(context, plan, awaitedServices)));
  const awaitedById = new Map(awaitedServices.map((service) => [service.id, service]));
  const lines = resultLines({ stack, isPartial, services: servicesAfter }, startedAtMs, context.nowMs);
  const waitFlags = { ...flags, describeServing: lines.serving };
  const progress = await waitForDeployment(context, plan, [...awaitedById.values()], waitFlags);
  if (flags.detach || isDetached(context)) return servicesAfter;
  await checkEdits();
  await warnAboutVolumes(plan, true);
  await printPorts(context, servicesAfter, plan);
  if (loaded.startedAtMs !== undefined) printInfo(context, lines.deployed(progress));
  return servicesAfter;
}

function awaitedServicesOf(
  { stack, merged, isPartial = false }: LoadedStack,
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
  const inactive = inactiveServiceNames(merged, stack);
  return [...services.values()].filter(
    (service) => isInFile(service) || !(isPartial || inactive.includes(service.name)),
  );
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
): Promise<readonly ProgressView[]> {
  const updates = steps.filter(({ kind, subject }) => kind === "update" && subject.kind === "service");
  const rollback = updates.length > 1 ? { rollbackCommand: `davit stack rollback ${stack}` } : {};
  return waitUnlessDetached(context, services, { ...flags, needsRoutes: true, ...rollback });
}
