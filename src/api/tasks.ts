// Handles the API endpoints for tasks and builds their views. A task's view combines its assignment with the status
// that its agent reported.

import { nodesWithoutOneOffSupport } from "../core/commands/one-off.ts";
import { rebalance } from "../core/commands/rebalance.ts";
import { findByNameOrId, resolveService, resolveTask } from "../core/commands/resolve.ts";
import { engineDownCondition, isLost, nodesWithOutdatedRoutes } from "../core/facts/nodes.ts";
import {
  failureCauseOf,
  hasTerminated,
  isTaskUpToDate,
  isUnreachableWithoutFailover,
  isDesiredOrNotTerminated,
  displayStateOf,
  taskName,
} from "../core/facts/tasks.ts";
import { compareText } from "../core/model/compare.ts";
import { DavitError } from "../core/model/errors.ts";
import { optionalField } from "../core/model/optional-field.ts";
import type { Node, Task, TaskState, TaskStatus } from "../core/model/records.ts";
import type { TaskView } from "../contract/tasks.ts";
import { versionKey, type World } from "../core/model/world.ts";
import type { TaskExecOptions } from "./backend.ts";
import { type Handlers, mutate, writeAuditEntry, requireStackAccess } from "./bind.ts";
import { bridgeExec, parseArgv, parseEnv, requireWebSocket } from "./exec-bridge.ts";
import { isHistoryQuery, logStream, lookUpOrFallback } from "./logs/log-stream.ts";
import type * as contract from "../contract/tasks.ts";
import type { ApiDependencies } from "./dependencies.ts";
import { toIsoTime } from "./view-helpers.ts";
import { programOf } from "../core/model/program-name.ts";

function describeExec(argv: readonly string[], node = "no node"): string {
  return `runs ${programOf(argv) ?? "a command"} on ${node}`;
}

export function taskHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const findTask = (ref: string): Task => resolveTask(backend.world().state, ref);

  return {
    "GET /v1/tasks": ({ query }) => {
      const world = backend.world();
      const { state } = world;
      const nodeId = query.node === undefined ? undefined : findByNameOrId("node", state.node.values(), query.node).id;
      const serviceId = query.service === undefined ? undefined : resolveService(state, query.service).id;
      return [...state.task.values()]
        .filter(
          (task) =>
            (nodeId === undefined || task.nodeId === nodeId) &&
            (serviceId === undefined || task.serviceId === serviceId),
        )
        .filter((task) => query.all === true || isDesiredOrNotTerminated(state, task))
        .map((task) => taskView(world, task))
        .filter((view) => query.stack === undefined || view.stack === query.stack)
        .sort(compareTasks);
    },
    "GET /v1/tasks/{ref}": ({ params }) => taskView(backend.world(), findTask(params.ref)),
    "GET /v1/tasks/{ref}/logs": ({ params: { ref }, query, actor }) => {
      const { value: id, notFoundError } = lookUpOrFallback<string>(() => findTask(ref).id, ref);
      // Successive tasks share a name such as web.1. A search of the log history includes all of them.
      const taskRef = isHistoryQuery(query) && query.attempt === undefined ? ref : id;
      return logStream(deps, actor, query, { taskRef, ...optionalField("notFound", notFoundError) });
    },
    "GET /v1/tasks/{ref}/exec": async ({ params, query, actor, c }) => {
      const task = findTask(params.ref);
      const view = taskView(backend.world(), task);
      requireStackAccess(deps, actor, "task.exec", view.stack);
      requireWebSocket(c);
      const { argv: _argv, workdir, env, ...rest } = query;
      const argv = parseArgv(query.argv);
      const options: TaskExecOptions = {
        ...rest,
        argv,
        tty: query.tty ?? false,
        ...optionalField("workingDir", workdir),
        ...(env === undefined ? {} : { env: parseEnv(env) }),
      };
      // An agent that is too old for one-off containers also cannot set variables for a command.
      if (env !== undefined && nodesWithoutOneOffSupport(backend.world().state).some(({ id }) => id === task.nodeId))
        throw new DavitError("not_supported", `the agent of ${view.node} is too old to set variables for a command`, {
          hint: "run davit upgrade, or prefix the command with 'env NAME=value'",
        });
      await writeAuditEntry(deps, actor, "task.exec", view.name, describeExec(argv, view.node));
      const node = task.nodeId === undefined ? undefined : backend.world().state.node.get(task.nodeId);
      return await bridgeExec({ deps, actor, c, node }, () => backend.openExec(task.id, options));
    },
    "POST /v1/rebalance": async ({ query, body, actor }) => {
      // Use the nodes' current connection states and metrics, but the stored records as they are at commit time.
      const command = rebalance({ worldOf: (state) => ({ ...backend.world(), state }), confirmedMoves: body.moves });
      if (query.dryRun === true) return { dryRun: true, revision: backend.revision(), ...backend.dryRun(command) };
      const { result, revision } = await mutate(deps, actor, "rebalance", command);
      return { dryRun: false, revision, ...result };
    },
  };
}

/** Builds the view of one task. */
export function taskView(world: World, task: Task): TaskView {
  const { state } = world;
  const service = state.service.get(task.serviceId);
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  const current = service && state.serviceVersion.get(versionKey(service.id, service.version));
  const status = state.taskStatus.get(task.id);
  const nodeId = task.nodeId ?? task.boundNodeId;
  const lastSeenAtMs = task.nodeId === undefined ? undefined : state.nodeStatus.get(task.nodeId)?.lastSeenAtMs;
  return {
    id: task.id,
    name: taskName(task, state),
    serviceId: task.serviceId,
    service: service?.name ?? spec?.name ?? task.serviceId,
    ...optionalField("stack", service?.stack ?? spec?.stack),
    slot: task.slot,
    ...optionalField("run", task.run),
    specVersion: task.specVersion,
    ...(service === undefined || current === undefined || isTaskUpToDate(state, service, current, task)
      ? {}
      : { isOutdated: true as const }),
    image: spec?.template.container.image ?? "",
    desired: task.desired,
    desiredReason: task.desiredReason,
    state: taskStateOf(task, status),
    stateAt: toIsoTime(status?.stateAtMs ?? task.assignedAtMs ?? task.createdAtMs),
    attempt: status?.attempt ?? 0,
    reason: reasonFor(world, task, status),
    ...optionalField("failureCause", failureCauseOf(status)),
    ...optionalField("lastFailure", lastFailureOf(status)),
    ...(task.desired === "running" && task.deregistration !== undefined ? { isDeregistering: true as const } : {}),
    ...(status?.exhausted === true ? { isExhausted: true as const } : {}),
    ...(isUnreachableWithoutFailover(world, task)
      ? { nodeSilent: true as const }
      : optionalField("healthy", healthOf(status))),
    ...optionalField("exitCode", status?.exitCode),
    ...optionalField("nodeId", nodeId),
    ...optionalField("node", nodeId === undefined ? undefined : state.node.get(nodeId)?.name),
    ...optionalField("unseenSince", lastSeenAtMs === undefined ? undefined : toIsoTime(lastSeenAtMs)),
    ...optionalField("address", task.address),
    hostPorts: task.hostPorts,
    ...optionalField("generic", task.generic),
    volumes: task.volumes,
    weight: task.weight,
    ...optionalField("containerId", status?.containerId),
    ...optionalField("lastOutput", status?.lastOutput),
    ...optionalField("probeAnswer", status?.probeAnswer),
    createdAt: toIsoTime(task.createdAtMs),
  };
}

function lastFailureOf(status: TaskStatus | undefined): TaskView["lastFailure"] {
  const { reason = "", lastOutput } = status?.failureHistory ?? {};
  return reason === "" ? undefined : { reason, ...optionalField("lastOutput", lastOutput) };
}

/** A health check that failed while Docker was not responding also makes the task unhealthy. */
function healthOf(status: TaskStatus | undefined): boolean | undefined {
  return status?.state === "running" && status.outage === "unhealthy" ? false : status?.healthy;
}

/** Until its agent reports a status, a task is pending or assigned. */
function taskStateOf(task: Task, status: TaskStatus | undefined): TaskState {
  if (status !== undefined) return displayStateOf(task, status);
  return task.nodeId === undefined ? "pending" : "assigned";
}

/**
 * Explains the task's current state. `deregistration` is set while the task is being removed from load balancing before
 * it stops.
 */
function reasonFor(world: World, task: Task, status: TaskStatus | undefined): string {
  if (task.waitReason !== undefined) return task.waitReason;
  if (task.nodeId !== undefined && isLost(world, task.nodeId)) {
    const node = world.state.node.get(task.nodeId);
    if (node === undefined) return "its node was removed";
    return node.confirmedDeadAtMs === undefined ? `${node.name} is lost` : `${node.name} is confirmed dead`;
  }
  if (isUnreachableWithoutFailover(world, task))
    return `${world.state.node.get(task.nodeId ?? "")?.name} is silent, and failover is suspended`;
  if (task.desired === "running" && task.deregistration !== undefined) {
    const laggingNodes = nodesWithOutdatedRoutes(world, task.deregistration.routesGeneration, [task]);
    if (laggingNodes.length > 0)
      return `stops once it is removed from load balancing on ${laggingNodes.map((node) => describeLaggingNode(world, node)).join(", ")}`;
  }
  const reason = status?.reason ?? "";
  const engineProblem = hasTerminated(status) ? undefined : engineDownCondition(world.state, task.nodeId);
  if (engineProblem === undefined) return reason;
  const engineReason = `${engineProblem.reason} on ${world.state.node.get(task.nodeId ?? "")?.name}`;
  return reason === "" ? engineReason : `${engineReason}; ${reason}`;
}

/** Formats a node's name with its network error, if any: "n2 (firewall: nft is not installed)". */
function describeLaggingNode({ state }: World, { id, name }: Node): string {
  const networkError = state.nodeStatus.get(id)?.networkError;
  return networkError === undefined ? name : `${name} (${networkError})`;
}

/** Orders tasks by service, then slot or node, with the newest first within a slot. */
export function compareTasks(a: TaskView, b: TaskView): number {
  return (
    compareText(a.service, b.service) ||
    a.slot - b.slot ||
    compareText(a.node ?? "", b.node ?? "") ||
    compareText(b.createdAt, a.createdAt) ||
    compareText(a.id, b.id)
  );
}
