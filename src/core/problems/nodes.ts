// Finds the problems of a node. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import type { ConnectionFailure } from "../base/errors.ts";
import { withBrackets } from "../base/ip-address.ts";
import { quoteWord } from "../base/shell-word.ts";
import type { CoordinatorPause } from "../lease/acceptance.ts";
import { isOutdated, PREVIOUS_RELEASE } from "../model/features.ts";
import { lowDiskReason } from "../model/nodes/low-disk.ts";
import { conditionTexts, describeCondition } from "../model/nodes/node-conditions.ts";
import { withGrowth } from "./growth.ts";
import { type ProblemDetails, createProblem, subjectOf } from "./problem.ts";

export type CoordinatorFacts = {
  readonly coordinatorVersion: string;
  readonly isFailoverSuspended: boolean;
  readonly coordinatorPauseOf: (nodeId: string) => CoordinatorPause | undefined;
  /** The node on the coordinator's machine. */
  readonly ownNodeId?: string | undefined;
  /** Includes the nodes that are confirmed dead, but answer again. */
  readonly connectedNodeIds?: ReadonlySet<string>;
};

const DEGRADED_SUMMARIES = {
  shutting_down: "is shutting down",
  network: "cannot apply its network settings",
  other: "cannot be sent all of its tasks or routes",
} as const;

const PROBLEM_BY_CONDITION = {
  disk: { kind: "node_disk_low", severity: "error", summary: "has a full or nearly full disk" },
  memory: { kind: "node_memory_low", severity: "warning", summary: "is low on memory" },
  mesh: { kind: "node_mesh_down", severity: "error", summary: "has a mesh that does not work" },
  ingress: { kind: "node_ingress_down", severity: "error", summary: "does not serve HTTP routes" },
} as const;

/**
 * Returns the problems of a node. If the node is down, nothing else is reported, because its other data may be stale.
 * A drained node is under maintenance, so its problems are reported only if they affect the whole cluster.
 * `rejectedTask` is a task that the node's container runtime could not start (see `findRuntimeFailures`).
 */
export function nodeProblems(
  node: NodeView,
  facts: CoordinatorFacts,
  rejectedTask?: TaskView,
): readonly ClusterProblem[] {
  const { coordinatorVersion, isFailoverSuspended, coordinatorPauseOf } = facts;
  // The coordinator pauses (makes no changes) until enough nodes accept it. Nodes that were confirmed dead are not
  // counted.
  const pause = node.presence === "confirmed dead" ? undefined : coordinatorPauseOf(node.id);
  const affectsCluster = node.refusal !== undefined || pause !== undefined || isFailoverSuspended;
  if (node.availability === "drain" && !affectsCluster) return [];
  const connectionProblem = refusalProblem(node, pause) ?? pausedProblem(node, pause) ?? downProblem(node, facts);
  return (
    connectionProblem === undefined
      ? [
          engineProblem(node) ?? degradedProblem(node) ?? runtimeProblem(node, rejectedTask),
          ...conditionProblems(node),
          diskProblem(node),
          gatewayProblem(node),
          outdatedProblem(node, coordinatorVersion),
        ]
      : [connectionProblem]
  )
    .filter((details) => details !== undefined)
    .map((details) => createProblem(subjectOf("node", node), withGrowth(details, node.growth)));
}

/**
 * Reports a node that rejects this coordinator because it has accepted another one. The field `refusal` holds the
 * message.
 */
function refusalProblem({ refusal }: NodeView, pause: CoordinatorPause | undefined): ProblemDetails | undefined {
  if (refusal === undefined) return undefined;
  return {
    kind: "node_refuses_coordinator",
    severity: "error",
    summary:
      pause === undefined
        ? "refuses this coordinator"
        : "refuses this coordinator, so the coordinator makes no changes",
    reason: pause === undefined ? refusal : `${pause.reason}. This node ${refusal}`,
    remedy:
      "Decide which coordinator to keep, and stop the other one. Until then the node keeps its old routes, so its published ports may fail or serve old versions: send no clients there.",
  };
}

/**
 * Reports a node that accepts this coordinator, but is disconnected because the coordinator has paused. The node itself
 * is fine, so the usual remedy for an unreachable node would do harm.
 */
function pausedProblem({ presence }: NodeView, pause: CoordinatorPause | undefined): ProblemDetails | undefined {
  if (pause?.isAcceptedByNode !== true || (presence !== "silent" && presence !== "lost")) return undefined;
  return {
    kind: "node_down",
    severity: "warning",
    summary: "accepts this coordinator, and waits for the other nodes",
    reason: pause.reason,
    remedy: "Leave this node as it is. Repair the nodes that refuse the coordinator or cannot be reached.",
    presence,
  };
}

/**
 * Reports a node that is unreachable. The presence "silent" means that the node does not respond, but is not
 * considered lost yet.
 */
function downProblem(node: NodeView, facts: CoordinatorFacts): ProblemDetails | undefined {
  const { presence, message, needsUpgrade } = node;
  if (presence === "ready" || presence === "joining") return undefined;
  const commonFields = {
    severity: presence === "silent" ? "warning" : "error",
    summary: `is ${presence}`,
    reason: message,
  } as const;
  const remedy = downRemedy(node, facts);
  if (needsUpgrade === true) return { kind: "node_needs_upgrade", ...commonFields, remedy };
  if (presence !== "silent" || !facts.isFailoverSuspended)
    return { kind: "node_down", ...commonFields, remedy, presence };
  const effect =
    "too many nodes are silent, so its tasks are not replaced. They may be down, and do not count as healthy";
  return {
    kind: "node_down",
    severity: "error",
    summary: "is silent, and failover is suspended",
    reason: message === "" ? effect : `${message}; ${effect}`,
    remedy,
    presence,
  };
}

/** Returns what to do about a node that is not ready. The first rule that matches wins. */
export function downRemedy(node: NodeView, facts: CoordinatorFacts): string {
  const { id, name, address, presence, connectionFailure: failure, edge } = node;
  if (node.needsUpgrade === true) return "Run `davit upgrade`.";
  if (presence === "confirmed dead" && facts.connectedNodeIds?.has(id) === true)
    return `${name} answers again. Run \`davit node activate ${name}\`.`;
  if (failure !== undefined) return connectionRemedy(node, failure, id === facts.ownNodeId);
  if (edge !== undefined) return edgeRemedy(name, edge.site);
  if (id === facts.ownNodeId)
    return `Run \`systemctl restart davit-agent\` on ${name}. If that does not help, \`journalctl -u davit-agent\` shows why.`;
  const start = `Start the host of ${name}, or run \`systemctl restart davit-agent\` on it.`;
  const blocksCluster =
    (presence === "silent" && facts.isFailoverSuspended) || facts.coordinatorPauseOf(id) !== undefined;
  return blocksCluster && presence !== "confirmed dead"
    ? `${start} If it is off and stays off, run \`davit node confirm-dead ${name}\`.`
    : `${start} If it is gone for good, install a fresh system, and run ${replaceCommand(name, address)}`;
}

/** Returns the command that replaces a node's host with a fresh one at the same address. */
export function replaceCommand(name: string, address: string): string {
  const target = address.includes("[") ? `'root@${address}'` : `root@${address}`;
  return `\`davit node add --name ${name} ${target}\``;
}

function edgeRemedy(name: string, site: string): string {
  return `If only its link is down, its tasks keep running, and it returns by itself. Check the power and the link of the site ${site}, and that a gateway is ready. The site must allow outgoing UDP. If all gateways have changed while it was away, invite it again. If the device is gone or stolen, run \`davit node rm --force ${name}\`.`;
}

function connectionRemedy({ name, address, edge }: NodeView, failure: ConnectionFailure, isOwnNode: boolean): string {
  switch (failure.kind) {
    case "host_key_changed":
      // `node add` finds out whether the host is fresh, or only has a new key.
      return failure.isJumpHost === true || edge !== undefined || isOwnNode
        ? `If you know why the host has a new key, run \`davit node update ${name} --host-key ${failure.fingerprint}\``
        : `If you have reinstalled ${name} or changed its key, run ${replaceCommand(name, address)}`;
    case "address_changed":
      return `Run \`davit node update ${name} --address ${failure.address}\``;
    case "jump_host_unreachable":
      return "Check that the jump host runs and accepts the cluster's key. The node itself may still be working.";
    case "login_refused":
      return `The SSH server of ${name} does not let the user davit in. If its configuration has AllowUsers or AllowGroups, add davit there, and reload it. Otherwise \`journalctl -u ssh\` on ${name} shows why.`;
    case "port_closed":
      return `If ${name} is booting, wait. If its SSH server has a new port, run \`davit node update ${name} --address ${quoteWord(`${withBrackets(address).replace(/:\d+$/, "")}:PORT`)}\`. Otherwise start that server.`;
  }
}

/** Reports a node whose container engine is not responding. */
function engineProblem(node: NodeView): ProblemDetails | undefined {
  const { engineTrouble: engineError, conditions = [] } = node;
  if (engineError === undefined) return undefined;
  return {
    kind: "node_engine_down",
    severity: "error",
    summary: "cannot start or stop containers",
    reason: [engineError, messageWithoutConditions(node)].filter((text) => text !== "").join("; "),
    remedy: conditions.some(({ name, isReadOnly }) => name === "disk" && isReadOnly !== true)
      ? "Free disk space on the host. davit then starts Docker again."
      : `Run \`systemctl restart docker\` on ${node.name}.`,
  };
}

function conditionProblems({ name: nodeName, conditions = [] }: NodeView): readonly ProblemDetails[] {
  return conditions.flatMap((condition) => {
    const { name, reason, isReadOnly } = condition;
    if (name === "engine") return [];
    const { effect, remedy } = conditionTexts(name, condition);
    const remedySentence = `${remedy.charAt(0).toUpperCase()}${remedy.slice(1).replaceAll("NODE", nodeName)}.`;
    const { summary, ...problem } = PROBLEM_BY_CONDITION[name];
    return [
      {
        ...problem,
        summary: isReadOnly === true ? "has a read-only disk" : summary,
        reason: `${reason}, so ${effect}`,
        remedy: remedySentence,
      },
    ];
  });
}

/**
 * Returns the node's message without the descriptions of conditions at its start. Conditions are reported as separate
 * problems.
 */
function messageWithoutConditions({ message, conditions = [] }: NodeView): string {
  const descriptions = conditions.map((condition) => `${describeCondition(condition.name, condition)}; `);
  return message.slice(descriptions.join("").length);
}

function degradedProblem(node: NodeView): ProblemDetails | undefined {
  const { presence, fault, ingressFault } = node;
  const message = messageWithoutConditions(node);
  if (presence !== "ready" || message === "" || ingressFault === "awaits_reload") return undefined;
  return {
    kind: "node_degraded",
    severity: "warning",
    summary: DEGRADED_SUMMARIES[fault ?? "other"],
    reason: message,
    remedy: fault === "shutting_down" ? "If the host does not come back by itself, start it." : degradedRemedy(node),
  };
}

function degradedRemedy({ name, ingressFault }: NodeView): string {
  return ingressFault === "rejected"
    ? "Correct that route or certificate. `davit ingress ls` shows its service."
    : `Remove the cause on the host. \`davit node check ${name}\` tests its network.`;
}

/**
 * Finds tasks that a node's container runtime could not start, although the same version runs on another node. Returns
 * one such task per node, keyed by node ID. A node is left out once a later task runs there.
 */
export function findRuntimeFailures(
  tasks: readonly TaskView[],
  rejectedTasks: readonly TaskView[],
): ReadonlyMap<string | undefined, TaskView> {
  const runningTasks = tasks.filter(({ state }) => state === "running");
  const isCausedByNode = ({ serviceId, specVersion, nodeId, stateAt }: TaskView): boolean =>
    runningTasks.some(
      (other) => other.serviceId === serviceId && other.specVersion === specVersion && other.nodeId !== nodeId,
    ) && !runningTasks.some((other) => other.nodeId === nodeId && other.stateAt > stateAt);
  return new Map(
    rejectedTasks
      .filter((task) => task.failureCause === "container_runtime" && isCausedByNode(task))
      .map((task) => [task.nodeId, task]),
  );
}

function runtimeProblem({ conditions }: NodeView, rejectedTask: TaskView | undefined): ProblemDetails | undefined {
  if (rejectedTask === undefined || conditions !== undefined) return undefined;
  return {
    kind: "node_degraded",
    severity: "warning",
    summary: "could not start a container that other nodes run",
    reason: `${rejectedTask.name}: ${rejectedTask.reason}`,
    remedy: "Repair Docker on the host. This warning ends when another task starts there.",
  };
}

/**
 * Warns about low disk space before the node's agent reports the `disk` condition, which means that the disk is full.
 * Both problems have the same ID.
 */
function diskProblem({ measured: metrics, conditions = [] }: NodeView): ProblemDetails | undefined {
  if (metrics === undefined || conditions.some(({ name }) => name === "disk")) return undefined;
  const reason = lowDiskReason({ freeBytes: metrics.diskFreeBytes, totalBytes: metrics.diskTotalBytes });
  if (reason === undefined) return undefined;
  return {
    kind: "node_disk_low",
    severity: "warning",
    summary: "has a nearly full disk",
    reason,
    remedy: "Delete data on the host, or enlarge its disk. `df -h` and `docker system df` show the usage.",
  };
}

function gatewayProblem({ name, edge }: NodeView): ProblemDetails | undefined {
  if (edge?.missedGateways === undefined) return undefined;
  const missed = edge.missedGateways.map((gateway) => `${gateway.name} at ${gateway.address}`).join(", ");
  return {
    kind: "node_gateway_unreachable",
    severity: "warning",
    summary: "does not reach every gateway",
    reason: `it gets no answer from ${missed}, so it depends on the other gateways, which pass its traffic on`,
    remedy: `Allow UDP to that address in the firewalls of the site ${edge.site} and of the gateway. If the site has only IPv4 or only IPv6, give the gateway a name with both addresses. \`sudo davit status\` on ${name} shows which gateways answer.`,
  };
}

function outdatedProblem(node: NodeView, coordinatorVersion: string): ProblemDetails | undefined {
  const { presence, agentVersion, edge } = node;
  if (edge?.upgrade?.hasFailed === true)
    return {
      kind: "node_agent_outdated",
      severity: "warning",
      summary: "could not be upgraded",
      reason: edge.upgrade.message,
      remedy: "See `journalctl -u davit-agent` on the node. Solve the problem, then run `davit upgrade` again.",
    };
  if (presence !== "ready" || agentVersion === "" || edge?.upgrade !== undefined) return undefined;
  if (!isOutdated(node) && agentVersion.localeCompare(coordinatorVersion, "en", { numeric: true }) >= 0)
    return undefined;
  return {
    kind: "node_agent_outdated",
    severity: "warning",
    summary: "has an old agent",
    reason: isOutdated(node)
      ? `the agent of version ${agentVersion} is older than ${PREVIOUS_RELEASE.version}. Its containers keep running, but it gets no new tasks, and its volumes are not backed up or copied`
      : `the agent of version ${agentVersion} lacks features of this coordinator, and may not report every outage`,
    remedy: "Run `davit upgrade`.",
  };
}
