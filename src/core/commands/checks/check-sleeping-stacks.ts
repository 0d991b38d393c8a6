// Validates a stack that sleeps as a whole (the top-level `x-davit.idle`). One agent must be able to freeze and wake
// all its tasks, so they must fit on one node, and that agent must see their connections. Pure.

import { byName } from "../../base/compare.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { type Member, membersOf } from "../../facts/stacks/companions.ts";
import { sleepingMembersOf, unmetStackNeed } from "../../facts/stacks/sleeping-stacks.ts";
import { isGlobalService } from "../../facts/volumes/copies.ts";
import type { Node } from "../../model/records.ts";
import { MAX_STACK_IDLE_MS, MIN_IDLE_MS } from "../../model/scale.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ClusterUsage } from "../../place/cluster-usage.ts";
import { nodesWithAll, type StackData, stackDataOf } from "../../place/stack-node.ts";
import { throwIfInvalid, type ValidationError, validationError } from "./validation-error.ts";

const KEY = "x-davit.idle";
const ONE_NODE = "the whole stack runs on one node";
/** More nodes would hide the advice at the end of the message. */
const MAX_LISTED_NODES = 3;

/** Returns the settings of one service with which its stack cannot sleep. */
export function validateSleepingService(spec: ServiceSpec): readonly ValidationError[] {
  const { name, stack, stackIdleMs, template } = spec;
  if (stackIdleMs === undefined && template.sleepsWithStack === undefined) return [];
  if (stack === undefined || stackIdleMs === undefined || template.sleepsWithStack === undefined)
    return [validationError(name, "needs all of 'stack', 'stackIdleMs' and 'template.sleepsWithStack' to sleep")];
  if (stackIdleMs < MIN_IDLE_MS || stackIdleMs > MAX_STACK_IDLE_MS)
    return [validationError(name, `${KEY} is ${stackIdleMs} ms: it must be from 10s to 168h`)];
  return conflictsOf(spec).map((conflict) => validationError(name, `${conflict}, or remove ${KEY}`));
}

function conflictsOf({ name, mode, scale, template }: ServiceSpec): readonly string[] {
  const { maxPerNode, antiAffinity = [] } = template.placement;
  const replicas = mode.kind === "replicated" ? mode.replicas : 1;
  const avoidsItself = antiAffinity.some(({ service, required }) => required && service === name);
  const hostPort = template.ports.find(
    ({ mode: portMode, published: { from, to } }) => portMode === "host" && from > 0 && to - from + 1 < replicas,
  );
  const conflicts = [
    isGlobalService({ mode }) && `runs on every node, but ${ONE_NODE}: move the service to another stack`,
    maxPerNode > 0 &&
      replicas > maxPerNode &&
      `has ${replicas} replicas and allows ${maxPerNode} on a node, but ${ONE_NODE}: remove max_replicas_per_node`,
    hostPort !== undefined &&
      `has ${replicas} replicas that need port ${hostPort.published.from} of their host, but ${ONE_NODE}: remove 'mode: host'`,
    avoidsItself && replicas > 1 && `keeps its replicas apart, but ${ONE_NODE}: remove its anti-affinity`,
    template.container.networkMode === "host" &&
      "has network_mode: host, where davit sees no connection that could wake the stack: publish its ports instead",
    template.container.runtime.cgroupParent !== undefined &&
      "has cgroup_parent, but the stacks that sleep share one of davit's: remove that setting",
    template.onLeaseLost === "stop" &&
      "has on_lease_lost: stop, but a frozen task cannot stop in time: remove that setting",
    scale !== undefined &&
      "scales down when idle, but it already sleeps with its stack: remove x-davit.scale (only 'max' with a 'min' of 1 or more can stay)",
  ];
  return conflicts.filter((conflict) => conflict !== false);
}

/** Throws `invalid_input` if no node can run all of the stack. `after` is the state after the deployment. */
export function checkStackFitsOneNode(action: string, after: State, stack: string): void {
  const { members, problem } = nodesForStack(after, stack);
  const errors = members.flatMap(({ spec }) => relationErrors(spec, members));
  throwIfInvalid(action, [...errors, ...(problem === undefined ? [] : [validationError(KEY, problem)])]);
}

function relationErrors(
  { name, template: { placement } }: ServiceSpec,
  members: readonly Member[],
): readonly ValidationError[] {
  const isMember = (other: string): boolean => members.some(({ spec }) => spec.name === other);
  const stack = members[0]?.spec.stack;
  const conflicts = (placement.antiAffinity ?? [])
    .filter(({ service, required }) => required && service !== name && isMember(service))
    .map(({ service }) => `must not share a node with ${service}, but ${ONE_NODE}: remove its anti-affinity`);
  if (placement.with !== undefined && !isMember(placement.with))
    conflicts.push(`follows ${placement.with}, which does not sleep with stack ${stack}: deploy both in one file`);
  return conflicts.map((conflict) => validationError(name, `${conflict}, or remove ${KEY}`));
}

type StackNodes = { readonly members: readonly Member[]; readonly nodes: readonly Node[]; readonly problem?: string };

/** Returns the nodes that could run all of the stack, even if they are unavailable now, or why there is none. */
function nodesForStack(state: State, stack: string): StackNodes {
  const members = sleepingMembersOf(state).get(stack) ?? [];
  if (members.length === 0) return { members, nodes: [] };
  const data = stackDataOf(state, new ClusterUsage(state, false), members).filter(({ kind }) => kind !== "sentFiles");
  const dataNodeIds = nodesWithAll(data);
  if (data.length > 0 && dataNodeIds.length === 0) return { members, nodes: [], problem: describeSplit(state, data) };
  const candidates = [...state.node.values()].filter(({ id }) => data.length === 0 || dataNodeIds.includes(id));
  const nodes = candidates.filter((node) => unmetStackNeed(state, members, node) === undefined);
  if (nodes.length > 0 || candidates.length === 0) return { members, nodes };
  const needs = candidates
    .sort(byName)
    .slice(0, MAX_LISTED_NODES)
    .map((node) => `${node.name} lacks ${unmetStackNeed(state, members, node)}`);
  const subject = data.length > 0 ? "the node with its data cannot run it" : "no node can run it";
  return {
    members,
    nodes,
    problem: `${ONE_NODE}, but ${subject} (${needs.join("; ")}): change that, or remove ${KEY}`,
  };
}

function describeSplit(state: State, data: readonly StackData[]): string {
  const places = data.map(({ name, nodeIds }) => `${name} on ${nodeIds.map((id) => nodeName(state, id)).join(" or ")}`);
  const [target] = (data.find(({ kind }) => kind === "volume") ?? data[0])?.nodeIds ?? [];
  const remedies = data.flatMap(({ nodeIds, remedy }) =>
    target === undefined || nodeIds.includes(target) ? [] : remedy(nodeName(state, target)),
  );
  return `${ONE_NODE}, but its data is on several (${[...new Set(places)].join("; ")}): ${[...new Set(remedies)].join(", and ")}, or remove ${KEY}`;
}

/** Returns what keeps a stack awake, or in memory. `after` is the state after the deployment. */
export function sleepingStackWarnings(after: State, stack: string): readonly string[] {
  const { members, nodes } = nodesForStack(after, stack);
  if (members.length === 0) return [];
  const awake = membersOf(after)
    .filter(({ service, spec }) => service.stack === stack && !service.leaving && spec.stackIdleMs === undefined)
    .map(
      ({ spec }) =>
        `${spec.name} was deployed without ${KEY}, and keeps the stack awake while it runs on its node: deploy it from the stack's file, or remove it`,
    );
  const taskNodeIds = new ClusterUsage(after, false).newestTaskNodesOf(stack);
  const current = nodes.filter(({ id }) => id === taskNodeIds[0]);
  const withoutSwap = (current.length > 0 ? current : nodes).toSorted(byName).flatMap(({ id, name }) => {
    const problem = after.nodeStatus.get(id)?.swapProblem;
    return problem === undefined
      ? []
      : `on ${name}, stack ${stack} stays in memory while it sleeps, because the node has no swap: ${problem}`;
  });
  return [...awake, ...withoutSwap.slice(0, MAX_LISTED_NODES)];
}
