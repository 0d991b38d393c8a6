// Defines `davit stop`, `start`, `restart` and `down`, which act on the stack of the current folder.

import { buildCommand } from "@stricli/core";
import type { ServiceView } from "#contract/services/services.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { isDetached } from "../../base/poll.ts";
import { findWrongStackDangers } from "../../operations/project/env-files.ts";
import { findServicesWithChangedConfigs, findUndeclaredVolumes } from "../../operations/project/file-differences.ts";
import { findFolderDangers, requireOwnStack } from "../../operations/project/other-project.ts";
import {
  findServices,
  OPTIONAL_SERVICES_ARGUMENT,
  PROJECT_ALIASES,
  PROJECT_FLAGS,
  type ProjectFlags,
  requireProject,
} from "../../operations/project/project.ts";
import {
  withAcceptedVersion,
  withExpectedVersion,
  WAIT_FLAGS,
  type WaitFlags,
  waitUnlessDetached,
} from "../../operations/wait/wait.ts";
import { hasAttemptFailed } from "../../render/tasks.ts";
import { removeStack, STACK_RM_FLAGS, type StackRmFlags } from "./commands.ts";

type Flags = ProjectFlags & YesFlag & Omit<WaitFlags, "waitMonitor">;

const PARAMETERS = {
  aliases: { ...PROJECT_ALIASES, y: "yes" },
  positional: OPTIONAL_SERVICES_ARGUMENT,
  flags: { ...PROJECT_FLAGS, yes: YES_FLAG, detach: WAIT_FLAGS.detach, timeout: WAIT_FLAGS.timeout },
} as const;

export const stop = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "stop services of this folder's stack; davit start brings them back",
    fullDescription:
      "Stops services, each before those that it depends on. They keep their number of replicas, their volumes and their logs. Connections do not wake them. A job's active runs are cancelled, and its schedule starts no runs. davit start, restart and deploy start them again.",
  },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    const dangers = [...(await findFolderDangers(this, flags, names)), ...(await findWrongStackDangers(this, flags))];
    await new Consent(this, flags).require(dangers);
    const groups = await groupInDependencyOrder(this, await findServices(this, flags, names));
    const client = await this.client();
    await changeInGroups(this, groups.toReversed(), flags, async ({ id, name, stopped }) => {
      const service = await client("POST /v1/services/{ref}/stop", { ref: id });
      printResult(this, stopped === true ? `${name} is already stopped` : `stopping ${name}`);
      return service;
    });
  },
});

export const start = buildCommand<Flags, string[], CliContext>({
  docs: { brief: "start stopped, scaled-down or exited services of this folder's stack" },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    await requireOwnStack(this, flags, names);
    const groups = await groupInDependencyOrder(this, await findServices(this, flags, names));
    const client = await this.client();
    await changeInGroups(this, groups, flags, async (before) => {
      const hasExited = await hasExitedTasksOnly(this, before);
      const service = await client(hasExited ? "POST /v1/services/{ref}/restart" : "POST /v1/services/{ref}/start", {
        ref: before.id,
      });
      printResult(this, hasExited ? `starting ${before.name}` : describeStart(before));
      if (!isJobMode(service.mode)) return service;
      // A migration runs again on restored data. Waiting for any other job could report the failure of an earlier run.
      const { lastRun } = await client("GET /v1/jobs/{ref}", { ref: service.id });
      const mayRunAgain =
        before.stopped === true && lastRun?.cause === "deployed" && ["running", "succeeded"].includes(lastRun.state);
      return mayRunAgain ? service : undefined;
    });
  },
});

async function hasExitedTasksOnly(
  context: CliContext,
  { id, mode, desired, completed }: ServiceView,
): Promise<boolean> {
  if (isJobMode(mode)) return false;
  // Its tasks may have gone with their node.
  if (completed === desired) return true;
  const client = await context.client();
  const tasks = (await client("GET /v1/services/{ref}/tasks", { ref: id })).filter(
    (task) => task.desired === "running",
  );
  return tasks.length > 0 && tasks.every((task) => task.state === "complete" || hasAttemptFailed(task));
}

function describeStart({ name, mode, stopped, asleep, stackAsleep }: ServiceView): string {
  if (mode.kind === "replicated" && mode.replicas === 0)
    return `${name} has 0 replicas; to run it: \`davit service scale ${name}=1\``;
  if (stackAsleep === true) return `${name} is not stopped: its stack is asleep, and the next connection wakes it`;
  return stopped === true || asleep === true ? `starting ${name}` : `${name} is not stopped`;
}

export const restart = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "restart services of this folder's stack",
    fullDescription:
      "Replaces the tasks of services one after the other, following their update_config. Dependencies go first. Stopped services start. It does not apply changes of the Compose file: davit deploy does. Jobs are not run.",
  },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    await requireOwnStack(this, flags, names);
    const services = await findServices(this, flags, names);
    const client = await this.client();
    const jobs = services.filter(({ mode }) => isJobMode(mode));
    const [firstJob] = jobs;
    if (firstJob !== undefined && names.length > 0)
      throw new DavitError("conflict", `cannot restart ${firstJob.name}: it is a job`, {
        hint: `to run it now: \`davit job run ${firstJob.name}\``,
      });
    for (const { id, name, stopped } of jobs) {
      if (stopped === true) await client("POST /v1/services/{ref}/start", { ref: id });
      printInfo(this, `${name} is a job and is not run; to run it now: \`davit job run ${name}\``);
    }
    const restarted: ServiceView[] = [];
    // The coordinator lets a restart wait for the dependencies that are restarting already.
    const inOrder = (await groupInDependencyOrder(this, services)).flat();
    for (const { id, name } of inOrder.filter((service) => !jobs.includes(service))) {
      restarted.push(await client("POST /v1/services/{ref}/restart", { ref: id }));
      printResult(this, `restarting ${name}`);
    }
    for (const name of await findServicesWithChangedConfigs(this, flags, restarted))
      printInfo(
        this,
        `warning: ${name} keeps the old content of files that you have changed; \`davit deploy\` sends the new content`,
      );
    await waitUnlessDetached(this, restarted.map(withExpectedVersion), { ...flags, waitMonitor: false });
  },
});

/** Groups services so that each depends only on services of earlier groups. */
async function groupInDependencyOrder(context: CliContext, services: readonly ServiceView[]): Promise<ServiceView[][]> {
  const client = await context.client();
  const dependencies = new Map<string, readonly string[]>();
  for (const { id, name } of services) {
    const { spec } = await client("GET /v1/services/{ref}", { ref: id });
    dependencies.set(name, spec.dependsOn?.map(({ service }) => service) ?? []);
  }
  const groups: ServiceView[][] = [];
  let remaining = [...services];
  while (remaining.length > 0) {
    const remainingNames = new Set(remaining.map(({ name }) => name));
    const unblocked = remaining.filter(
      ({ name }) => !dependencies.get(name)?.some((other) => remainingNames.has(other)),
    );
    // The dependencies can form a cycle if services were rolled back individually.
    const group = unblocked.length > 0 ? unblocked : remaining;
    groups.push(group);
    remaining = remaining.filter((service) => !group.includes(service));
  }
  return groups;
}

/** Changes one group of services at a time. After each group, waits for the services that `change` returns. */
async function changeInGroups(
  context: CliContext,
  groups: readonly (readonly ServiceView[])[],
  flags: Flags,
  change: (service: ServiceView) => Promise<ServiceView | undefined>,
): Promise<void> {
  const pending = groups.flat();
  try {
    for (const group of groups) {
      const changed: ServiceView[] = [];
      for (const service of group) {
        changed.push(...[await change(service)].filter((view) => view !== undefined));
        pending.shift();
      }
      await waitUnlessDetached(context, changed.map(withAcceptedVersion), { ...flags, waitMonitor: false });
      if (isDetached(context)) return;
    }
  } finally {
    // If the first change fails, davit has not waited yet, so --detach would not help.
    if (pending.length > 0 && pending.length < groups.flat().length)
      printInfo(
        context,
        `not changed: ${pending.map(({ name }) => name).join(", ")}; with --detach, davit changes all services without waiting`,
      );
  }
}

type DownFlags = ProjectFlags & StackRmFlags & { readonly removeOrphans: boolean; readonly dryRun: boolean };

export const down = buildCommand<DownFlags, string[], CliContext>({
  docs: {
    brief: "remove this folder's stack; its volumes stay, unless you use --volumes",
    fullDescription:
      "Removes the stack's services and networks from the cluster. On a terminal it asks first. To keep the stack, use davit stop.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, v: "volumes", y: "yes" },
    positional: {
      ...OPTIONAL_SERVICES_ARGUMENT,
      parameter: { ...OPTIONAL_SERVICES_ARGUMENT.parameter, brief: "remove only these services" },
    },
    flags: {
      ...PROJECT_FLAGS,
      ...STACK_RM_FLAGS,
      volumes: {
        ...STACK_RM_FLAGS.volumes,
        brief: "also remove the Compose file's volumes, and delete their data on all nodes",
      },
      dryRun: booleanFlag("show the plan, change nothing"),
      removeOrphans: booleanFlag("no effect: all services of the stack are removed"),
    },
  },
  async func(flags, ...names) {
    const dangers = [
      ...(await findFolderDangers(this, flags, names, true)),
      ...(await findWrongStackDangers(this, flags)),
    ];
    if (names.length > 0) return await removeServices(this, flags, names, dangers);
    const stack = await requireProject(this, flags);
    const client = await this.client();
    const stackVolumes = flags.volumes
      ? (await client("GET /v1/volumes")).filter(
          (volume) => volume.stack === stack && !volume.external && volume.isDeclaredExternal !== true,
        )
      : [];
    // After an earlier `down`, only the volumes are left.
    const services =
      stackVolumes.length > 0 ? await client("GET /v1/services", { stack }) : await findServices(this, flags, []);
    const undeclaredVolumeNames = await findUndeclaredVolumes(this, flags, stackVolumes);
    const volumes = stackVolumes.filter(({ name }) => !undeclaredVolumeNames.includes(name));
    const deleteDataClause =
      volumes.length === 0 ? "" : `, and delete the data of ${volumes.map(({ name }) => name).join(", ")}`;
    const serviceCountText = `${services.length} ${services.length === 1 ? "service" : "services"}`;
    const consent = new Consent(this, flags);
    await consent.confirm(`Remove stack ${stack} (${serviceCountText})${deleteDataClause}?`, dangers);
    await removeStack(this, stack, { ...flags, consent }, undeclaredVolumeNames);
    if (stackVolumes.some(({ name, replaced }) => replaced === undefined && undeclaredVolumeNames.includes(name)))
      printInfo(
        this,
        `to delete the volumes that the Compose file does not have or marks as external: \`davit stack rm --volumes ${stack}\``,
      );
  },
});

async function removeServices(
  context: CliContext,
  flags: DownFlags,
  names: readonly string[],
  dangers: readonly Danger[],
): Promise<void> {
  if (flags.volumes || flags.removeOrphans || flags.dryRun)
    throw new DavitError("invalid_input", "--volumes, --remove-orphans and --dry-run apply only to a whole stack", {
      hint: "leave out the flag. `davit volume rm` removes a single volume",
    });
  const services = await findServices(context, flags, names);
  const client = await context.client();
  const consent = new Consent(context, flags);
  await consent.confirm(`Remove ${services.map(({ name }) => name).join(", ")}?`, dangers);
  for (const { id, name } of services) {
    await consent.send((options) => client("DELETE /v1/services/{ref}", { ref: id }, options));
    printResult(context, `removing ${name}`);
  }
  await waitUnlessDetached(context, services, { ...flags, waitMonitor: false });
}
