// Defines `davit stop`, `start`, `restart` and `down`, which act on the stack of the current folder.

import { buildCommand } from "@stricli/core";
import type { ServiceView } from "../../contract/services.ts";
import { DavitError } from "../../core/model/errors.ts";
import { isJobMode } from "../../core/model/service-spec.ts";
import { type CliContext, printInfo, printResult } from "../context.ts";
import { isDetached } from "../poll.ts";
import { confirmRemoval, removeStack, STACK_RM_FLAGS, type StackRmFlags } from "../stack/commands.ts";
import { acceptVersion, expectVersion, WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../wait.ts";
import {
  findServices,
  OPTIONAL_SERVICES,
  PROJECT_ALIASES,
  PROJECT_FLAGS,
  type ProjectFlags,
  requireProject,
} from "./project.ts";

type Flags = ProjectFlags & Omit<WaitFlags, "waitMonitor">;

const PARAMETERS = {
  aliases: { ...PROJECT_ALIASES, d: "detach" },
  positional: OPTIONAL_SERVICES,
  flags: { ...PROJECT_FLAGS, detach: WAIT_FLAGS.detach, timeout: WAIT_FLAGS.timeout },
} as const;

export const stop = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "stop services of this folder's stack; davit start brings them back",
    fullDescription:
      "Stops services, each before those that it depends on. They keep their number of replicas, their volumes and their logs. Connections do not wake them. A job's active runs are cancelled, and its schedule starts no runs. davit start, restart and deploy start them again.",
  },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    const groups = await inDependencyOrder(this, await findServices(this, flags, names));
    const client = await this.client();
    await changeInGroups(this, groups.toReversed(), flags, async ({ id, name, stopped }) => {
      const service = await client("POST /v1/services/{ref}/stop", { ref: id });
      printResult(this, stopped === true ? `${name} is already stopped` : `stopping ${name}`);
      return service;
    });
  },
});

export const start = buildCommand<Flags, string[], CliContext>({
  docs: { brief: "start stopped or sleeping services of this folder's stack" },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    const groups = await inDependencyOrder(this, await findServices(this, flags, names));
    const client = await this.client();
    await changeInGroups(this, groups, flags, async (before) => {
      const service = await client("POST /v1/services/{ref}/start", { ref: before.id });
      printResult(this, describeStart(before));
      // A job would report the result of its last run, which this command did not start.
      return isJobMode(service.mode) ? undefined : service;
    });
  },
});

function describeStart({ name, mode, stopped, asleep }: ServiceView): string {
  if (mode.kind === "replicated" && mode.replicas === 0)
    return `${name} has 0 replicas; to run it: davit service scale ${name}=1`;
  return stopped === true || asleep === true ? `starting ${name}` : `${name} is not stopped`;
}

export const restart = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "restart services of this folder's stack",
    fullDescription:
      "Replaces the tasks of services one after the other, following their update_config. Stopped services start. It does not apply changes of the Compose file: davit deploy does. Jobs are not run.",
  },
  parameters: PARAMETERS,
  async func(flags, ...names) {
    const found = await findServices(this, flags, names);
    const client = await this.client();
    const jobs = found.filter(({ mode }) => isJobMode(mode));
    const [firstJob] = jobs;
    if (firstJob !== undefined && names.length > 0)
      throw new DavitError("conflict", `cannot restart ${firstJob.name}: it is a job`, {
        hint: `to run it now: davit job run ${firstJob.name}`,
      });
    for (const { id, name, stopped } of jobs) {
      if (stopped === true) await client("POST /v1/services/{ref}/start", { ref: id });
      printInfo(this, `${name} is a job and is not run; to run it now: davit job run ${name}`);
    }
    const restarted: ServiceView[] = [];
    for (const { id, name } of found.filter((service) => !jobs.includes(service))) {
      restarted.push(await client("POST /v1/services/{ref}/restart", { ref: id }));
      printResult(this, `restarting ${name}`);
    }
    await waitUnlessDetached(this, restarted.map(expectVersion), { ...flags, waitMonitor: false });
  },
});

/** Groups services so that each depends only on services of earlier groups. */
async function inDependencyOrder(context: CliContext, services: readonly ServiceView[]): Promise<ServiceView[][]> {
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
    const free = remaining.filter(({ name }) => !dependencies.get(name)?.some((other) => remainingNames.has(other)));
    // Rollbacks of single services can leave a cycle.
    const group = free.length > 0 ? free : remaining;
    groups.push(group);
    remaining = remaining.filter((service) => !group.includes(service));
  }
  return groups;
}

/** Changes one group after the other. After each, it waits for the services that `change` returns. */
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
      await waitUnlessDetached(context, changed.map(acceptVersion), { ...flags, waitMonitor: false });
      if (isDetached(context)) return;
    }
  } finally {
    if (pending.length > 0)
      printInfo(context, `not changed: ${pending.map(({ name }) => name).join(", ")}; --detach changes all at once`);
  }
}

type DownFlags = ProjectFlags & StackRmFlags & { readonly removeOrphans: boolean };

export const down = buildCommand<DownFlags, string[], CliContext>({
  docs: {
    brief: "remove this folder's stack; its volumes stay, unless you use --volumes",
    fullDescription:
      "Removes the stack's services and networks from the cluster. On a terminal it asks first. To keep the stack, use davit stop.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, v: "volumes", y: "yes" },
    positional: {
      ...OPTIONAL_SERVICES,
      parameter: { ...OPTIONAL_SERVICES.parameter, brief: "remove only these services" },
    },
    flags: {
      ...PROJECT_FLAGS,
      ...STACK_RM_FLAGS,
      removeOrphans: { kind: "boolean", brief: "no effect: all services of the stack are removed", default: false },
    },
  },
  async func(flags, ...names) {
    if (names.length > 0) return await removeServices(this, flags, names);
    const stack = await requireProject(this, flags);
    const client = await this.client();
    const volumes = flags.volumes
      ? (await client("GET /v1/volumes")).filter((one) => one.stack === stack && !one.external)
      : [];
    // After an earlier `down`, only the volumes are left.
    const services =
      volumes.length > 0 ? await client("GET /v1/services", { stack }) : await findServices(this, flags, []);
    const data = volumes.length === 0 ? "" : `, and delete the data of ${volumes.map(({ name }) => name).join(", ")}`;
    const count = `${services.length} ${services.length === 1 ? "service" : "services"}`;
    if (await confirmRemoval(this, flags, `Remove stack ${stack} (${count})${data}?`))
      await removeStack(this, stack, flags);
  },
});

async function removeServices(context: CliContext, flags: DownFlags, names: readonly string[]): Promise<void> {
  if (flags.volumes || flags.removeOrphans)
    throw new DavitError("invalid_input", "--volumes and --remove-orphans apply only to a whole stack", {
      hint: "leave out the flag. davit volume rm removes a single volume",
    });
  const services = await findServices(context, flags, names);
  const client = await context.client();
  if (!(await confirmRemoval(context, flags, `Remove ${services.map(({ name }) => name).join(", ")}?`))) return;
  for (const { id, name } of services) {
    await client("DELETE /v1/services/{ref}", { ref: id });
    printResult(context, `removing ${name}`);
  }
  await waitUnlessDetached(context, services, { ...flags, waitMonitor: false });
}
