// Defines the `davit service` commands, except `logs` and `exec`, which have their own files.

import { buildCommand } from "@stricli/core";
import { expectedTaskCount, hasOnlyCompletedTasks } from "#client/task-counts.ts";
import { shortId, shortImage } from "#client/units.ts";
import type { NodeExplainView, ServiceExplainView, ServicePatch, ServiceView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import { withBrackets } from "#core/base/ip-address.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { retainedDataNote } from "#core/commands/volumes/per-replica-volumes.ts";
import { sharedVolumeWarning } from "#core/commands/warnings/shared-volumes.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import {
  ALWAYS_JSON_FLAG,
  type CliContext,
  type Commands,
  JSON_FLAG,
  printTargetCluster,
  printInfo,
  printResult,
  printJson,
} from "../../base/context.ts";
import { booleanFlag, ordinalParser, parsedFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";
import { parseVariables } from "../../base/labels.ts";
import { variadicRefArgument, completeServiceNames, completeScaleArguments } from "../../base/refs.ts";
import { printEmptyList, STACK_FLAG } from "../../base/stack-filter.ts";
import { type RollbackFlags, rollBackService } from "../../operations/deploy/roll-back-service.ts";
import { backupOption, NO_BACKUP_FLAG, type NoBackupFlag } from "../../operations/deploy/update-backup.ts";
import { findService, PROJECT_FLAGS, type ProjectFlags } from "../../operations/project/project.ts";
import {
  variadicServiceArgument,
  singleServiceArgument,
  serviceParser,
  toFullName,
} from "../../operations/project/short-names.ts";
import {
  withAcceptedVersion,
  type AwaitedService,
  withExpectedVersion,
  WAIT_FLAGS,
  type WaitFlags,
  waitUnlessDetached,
} from "../../operations/wait/wait.ts";
import { type Cell, renderTable, tableWidth, truncatedInPipe } from "../../render/table.ts";
import { formatHostPort, printTasks } from "../../render/tasks.ts";
import { serviceExec } from "./exec.ts";
import { serviceLogs } from "./logs.ts";

type LsFlags = { readonly stack?: string; readonly json: boolean };

/** davit service ls */
const serviceLs = buildCommand<LsFlags, [], CliContext>({
  docs: { brief: "list the services" },
  parameters: {
    flags: {
      stack: STACK_FLAG,
      json: JSON_FLAG,
    },
  },
  async func({ stack, json }) {
    const client = await this.client();
    const services = await client("GET /v1/services", optionalField("stack", stack));
    if (json) return printJson(this, services);
    if (services.length === 0)
      return await printEmptyList(
        this,
        stack,
        "services",
        "there are no services yet; create some with `davit deploy -f compose.yaml`",
      );
    printResult(this, renderServices(services, tableWidth(this)));
  },
});

/** Renders the table of services. `asleep` means that the service is scaled down because it is idle. */
export function renderServices(services: readonly ServiceView[], width?: number): string {
  const rows = services.map((service) => [
    shortId(service.id),
    service.name,
    service.autoscale === undefined
      ? service.mode.kind
      : `autoscaled ${service.autoscale.min}-${service.autoscale.max}`,
    healthCell(service),
    shortImage(service.image),
    formatPorts(service),
    updateCell(service),
    truncatedInPipe(
      [
        ...(service.stopped === true ? ["stopped"] : []),
        ...(service.asleep === true ? ["scaled down: no connections"] : []),
        ...(service.stackAsleep === true ? ["asleep: its stack is idle"] : []),
        ...service.waiting,
      ].join("; "),
      80,
    ),
  ]);
  return renderTable(["ID", "NAME", "MODE", "HEALTHY", "IMAGE", "PORTS", "UPDATE", "WAITING"], rows, width, [
    "ID",
    "MODE",
  ]);
}

function healthCell(service: ServiceView): Cell {
  const { healthy, desired } = service;
  const terminal = hasOnlyCompletedTasks(service) ? "completed" : `${healthy}/${expectedTaskCount(service)}`;
  return { pipe: `${healthy}/${desired}`, terminal };
}

function updateCell({ updateStatus }: ServiceView): Cell {
  const state = updateStatus?.state ?? "";
  return { pipe: state, terminal: state === "completed" ? "" : state.replace("_", " ") };
}

/**
 * Formats the service's ports. For a port range, it shows the port that was chosen.
 */
function formatPorts({ ports, publishedPorts }: ServiceView): string {
  if (publishedPorts === undefined) return ports.map(formatPort).join(" ");
  return [...publishedPorts.map(formatHostPort), ...ports.filter(({ mode }) => mode === "host").map(formatPort)].join(
    " ",
  );
}

function formatPort({ hostIp, published: { from, to }, target, protocol }: ServiceView["ports"][number]): string {
  return `${hostIp === undefined ? "" : `${withBrackets(hostIp)}:`}${from === to ? from : `${from}–${to}`}→${target}${protocol === "udp" ? "/udp" : ""}`;
}

/** davit service ps SERVICE…: lists the tasks of services. With --all it includes ended tasks. */
const servicePs = buildCommand<{ readonly all: boolean; readonly json: boolean }, string[], CliContext>({
  docs: { brief: "list the tasks of services" },
  parameters: {
    positional: variadicServiceArgument("read", "SERVICE", "names or IDs"),
    flags: { all: booleanFlag("include stopped tasks"), json: JSON_FLAG },
  },
  async func({ all, json }, ...refs) {
    const client = await this.client();
    const tasks = (await Promise.all(refs.map((ref) => client("GET /v1/services/{ref}/tasks", { ref, all })))).flat();
    if (json) printJson(this, tasks);
    else await printTasks(this, tasks);
  },
});

/** davit service inspect SERVICE: prints the service's full details as JSON. */
const serviceInspect = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: { brief: "show a service as JSON, with its specification, versions and tasks" },
  parameters: {
    positional: singleServiceArgument("read", "SERVICE", "name, ID or start of the ID"),
    flags: { json: ALWAYS_JSON_FLAG },
  },
  async func(_flags, ref) {
    const client = await this.client();
    printJson(this, await client("GET /v1/services/{ref}", { ref }));
  },
});

type ScaleFlags = WaitFlags & YesFlag & Pick<ProjectFlags, "projectName">;

/** davit service scale web=6 api=2 */
export const serviceScale = buildCommand<ScaleFlags, string[], CliContext>({
  docs: { brief: "change the number of replicas" },
  parameters: {
    positional: variadicRefArgument(
      "SERVICE=N",
      "service and number of replicas, such as web=6",
      completeScaleArguments,
    ),
    aliases: { p: "projectName", y: "yes" },
    flags: {
      ...WAIT_FLAGS,
      projectName: PROJECT_FLAGS.projectName,
      yes: YES_FLAG,
    },
  },
  async func(flags, ...scaleArgs) {
    const fullNameOf = async (ref: string): Promise<string> =>
      flags.projectName === undefined
        ? await toFullName(this, "change", ref)
        : (await findService(this, flags, ref)).name;
    const targets = await Promise.all(
      scaleArgs.map(parseScaleArgument).map(async (target) => ({ ...target, ref: await fullNameOf(target.ref) })),
    );
    const duplicate = targets.find(({ ref }, index) => targets.findIndex((other) => other.ref === ref) !== index);
    if (duplicate !== undefined)
      throw new DavitError("invalid_input", `${duplicate.ref} is given twice: write one number of replicas for it`);
    const client = await this.client();
    printTargetCluster(this);
    const services: AwaitedService[] = [];
    const consent = new Consent(this, flags);
    for (const { ref, replicas } of targets) {
      const service = await consent.send((options) =>
        client("POST /v1/services/{ref}/scale", { ref, body: { replicas } }, options),
      );
      printResult(this, `${service.name} is scaled to ${replicas}`);
      const { spec } = await client("GET /v1/services/{ref}", { ref: service.id });
      const volumes = await client("GET /v1/volumes");
      const warning = sharedVolumeWarning(
        spec,
        volumes.flatMap(({ name, isConfiguration }) => (isConfiguration ? name : [])),
      );
      for (const text of [warning ?? [], service.warnings ?? []].flat()) printInfo(this, `warning: ${text}`);
      const keptDataMessage = retainedDataNote(spec, volumes);
      if (keptDataMessage !== undefined) printInfo(this, keptDataMessage);
      services.push(withAcceptedVersion(service));
    }
    await waitUnlessDetached(this, services, { ...flags, waitMonitor: flags.waitMonitor ?? false });
  },
});

function parseScaleArgument(text: string): { readonly ref: string; readonly replicas: number } {
  const match = /^([^=]+)=(\d{1,6})$/.exec(text);
  if (match?.[1] === undefined)
    throw new DavitError(
      "invalid_input",
      `'${text}' has no number of replicas: write ${text.split("=")[0] || "web"}=3`,
    );
  return { ref: match[1], replicas: Number(match[2]) };
}

type UpdateFlags = WaitFlags &
  YesFlag &
  NoBackupFlag & {
    readonly force: boolean;
    readonly image?: string;
    readonly envAdd?: readonly string[];
    readonly envRm?: readonly string[];
  };

/**
 * davit service update: changes one service without its Compose file. The next deployment of the file reverts the
 * change. The plan of that deployment lists the reverted change.
 */
const serviceUpdate = buildCommand<UpdateFlags, [string], CliContext>({
  docs: { brief: "change a service's image or environment, or replace its tasks" },
  parameters: {
    positional: singleServiceArgument("change", "SERVICE", "name, ID or start of the ID"),
    flags: {
      ...WAIT_FLAGS,
      force: booleanFlag("replace the tasks even if nothing has changed"),
      image: stringFlag("IMAGE", "new image"),
      envAdd: repeatableFlag("K=V", "set an environment variable"),
      envRm: repeatableFlag("K", "remove an environment variable"),
      noBackup: NO_BACKUP_FLAG,
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  async func(flags, ref) {
    const env = parseVariables(flags.envAdd ?? [], flags.envRm ?? []);
    const patch: ServicePatch = {
      ...(flags.force ? { force: true } : {}),
      ...optionalField("image", flags.image),
      ...(Object.keys(env).length === 0 ? {} : { env }),
    };
    if (Object.keys(patch).length === 0)
      throw new DavitError("invalid_input", "nothing to change: give --image, --env-add, --env-rm or --force");
    const client = await this.client();
    printTargetCluster(this);
    const serviceBeforeUpdate = await client("GET /v1/services/{ref}", { ref });
    const service = await new Consent(this, flags).send((options) =>
      client("POST /v1/services/{ref}/update", { ref, body: patch }, { ...options, ...backupOption(this, flags) }),
    );
    const isUnchanged = service.index === serviceBeforeUpdate.index;
    const isRestart = flags.force && Object.keys(patch).length === 1;
    if (isUnchanged)
      printResult(this, `nothing to change: ${service.name} already has these settings (version ${service.version})`);
    else if (isRestart) printResult(this, `replacing the tasks of ${service.name}`);
    else printResult(this, `${service.name} is updating to version ${service.version}`);
    const awaited = { ...withAcceptedVersion(service), ...withExpectedVersion(service), isUnchanged };
    await waitUnlessDetached(this, [awaited], { ...flags, waitMonitor: flags.waitMonitor ?? !isRestart });
  },
});

/** davit service rollback [--to N] */
const serviceRollback = buildCommand<RollbackFlags, [string], CliContext>({
  docs: { brief: "return to the previous version, or to an earlier one" },
  parameters: {
    positional: singleServiceArgument("change", "SERVICE", "name, ID or start of the ID"),
    flags: {
      ...WAIT_FLAGS,
      to: parsedFlag("N", ordinalParser("a version"), "number of the version (davit rollout history lists them)"),
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  async func(flags, ref) {
    await rollBackService(this, flags, ref);
  },
});

/** davit service restart SERVICE: replaces all tasks with new ones of the same version, following the update policy. */
const serviceRestart = buildCommand<WaitFlags, [string], CliContext>({
  docs: { brief: "replace a service's tasks one after the other, following its update_config" },
  parameters: {
    positional: singleServiceArgument("change", "SERVICE", "name, ID or start of the ID"),
    flags: WAIT_FLAGS,
  },
  async func(flags, ref) {
    const client = await this.client();
    printTargetCluster(this);
    const service = await client("POST /v1/services/{ref}/restart", { ref });
    printResult(this, `restarting ${service.name}`);
    await waitUnlessDetached(this, [withExpectedVersion(service)], {
      ...flags,
      waitMonitor: flags.waitMonitor ?? false,
    });
  },
});

const MAX_LISTED_TASKS = 5;

/** davit service explain SERVICE: shows for every node whether it can run a task of the service, and why. */
const serviceExplain = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: {
    brief: "show for each node whether it can run a service's task, and why",
    fullDescription:
      "Shows where the scheduler would place the service's waiting task, or one more task if none is waiting. Eligible nodes are listed first, with the best node at the top. Each node has several scores, in order of importance. Lower is better.",
  },
  parameters: {
    positional: singleServiceArgument("read", "SERVICE", "name, ID or start of the ID"),
    flags: { json: JSON_FLAG },
  },
  async func({ json }, ref) {
    const client = await this.client();
    const explanation = await client("GET /v1/services/{ref}/explain", { ref });
    if (json) printJson(this, explanation);
    else printResult(this, renderExplanation(explanation, tableWidth(this)));
  },
});

function renderExplanation({ summary, waiting, nodes }: ServiceExplainView, width?: number): string {
  const reasons = waiting.map(({ reason, tasks }) => {
    const names = `${tasks.slice(0, MAX_LISTED_TASKS).join(", ")}${tasks.length > MAX_LISTED_TASKS ? ", …" : ""}`;
    return `${tasks.length} ${tasks.length === 1 ? "task waits" : "tasks wait"}: ${reason} (${names})`;
  });
  const [first] = waiting;
  // The summary describes only one task. If several tasks wait for the same reason, print that reason instead of the
  // summary.
  const isSharedReason = waiting.length === 1 && first !== undefined && summary.endsWith(first.reason);
  const lines = isSharedReason
    ? first.tasks.length > 1
      ? reasons
      : [summary]
    : [summary, ...reasons.map((line) => `  ${line}`)];
  if (nodes.length === 0) return lines.join("\n");
  const rows = nodes.map((node) => [
    node.node,
    String(node.tasks),
    formatEligibility(node),
    truncatedInPipe(formatScores(node), 100),
  ]);
  return [...lines, "", renderTable(["NODE", "TASKS", "RESULT", "SCORES"], rows, width)].join("\n");
}

function formatEligibility({ takes: isEligible, rank, reason }: NodeExplainView): string {
  if (!isEligible) return reason;
  return rank === undefined ? "eligible" : `eligible, rank ${rank}`;
}

function formatScores({ scores }: NodeExplainView): string {
  return scores.map(({ name, value }) => `${name} ${value}`).join(", ");
}

/** davit service maintenance on|off SERVICE */
const serviceMaintenance = buildCommand<Record<never, never>, ["on" | "off", string], CliContext>({
  docs: { brief: "switch the maintenance page of a service's ingress routes on or off" },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        { parse: parseOnOff, placeholder: "on|off", brief: "on or off", proposeCompletions: () => ["on", "off"] },
        {
          ...serviceParser("change"),
          placeholder: "SERVICE",
          brief: "name, ID or start of the ID",
          proposeCompletions: completeServiceNames,
        },
      ],
    },
    flags: {},
  },
  async func(_flags, mode, ref) {
    const client = await this.client();
    const service = await client("POST /v1/services/{ref}/maintenance", { ref, body: { on: mode === "on" } });
    if (service.laggingNodes !== undefined)
      throw new DavitError(
        "timeout",
        `maintenance of ${service.name} is ${mode}, but not yet on ${service.laggingNodes.join(", ")}`,
        { hint: "run the command again to wait longer. `davit node ls` shows the problems of nodes" },
      );
    printResult(
      this,
      mode === "on" ? `${service.name} answers with its maintenance page` : `${service.name} answers requests again`,
    );
  },
});

function parseOnOff(text: string): "on" | "off" {
  if (text === "on" || text === "off") return text;
  throw new DavitError("invalid_input", `'${text}' is neither 'on' nor 'off'`);
}

type RmFlags = Omit<WaitFlags, "waitMonitor">;

/** davit service rm SERVICE… */
const serviceRm = buildCommand<RmFlags & YesFlag, string[], CliContext>({
  docs: { brief: "remove services; their volumes stay" },
  parameters: {
    positional: variadicServiceArgument("change", "SERVICE", "names or IDs"),
    flags: { detach: WAIT_FLAGS.detach, timeout: WAIT_FLAGS.timeout, yes: YES_FLAG },
    aliases: { y: "yes" },
  },
  async func(flags, ...refs) {
    const consent = new Consent(this, flags);
    const client = await this.client();
    printTargetCluster(this);
    const services: AwaitedService[] = [];
    for (const ref of refs) {
      const service = await consent.send((options) => client("DELETE /v1/services/{ref}", { ref }, options));
      printResult(this, `removing ${service.name}`);
      services.push(service);
    }
    await waitUnlessDetached(this, services, { ...flags, waitMonitor: false });
  },
});

export const SERVICE_COMMANDS: Commands = {
  ls: serviceLs,
  ps: servicePs,
  inspect: serviceInspect,
  logs: serviceLogs,
  scale: serviceScale,
  update: serviceUpdate,
  rollback: serviceRollback,
  restart: serviceRestart,
  explain: serviceExplain,
  maintenance: serviceMaintenance,
  exec: serviceExec,
  rm: serviceRm,
};
