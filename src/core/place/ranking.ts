// Ranks the eligible nodes for a task. Scores are compared in order, lower is better, and the node ID breaks ties. Each
// placement strategy adds its own scores to the common ones. One score keeps nodes free for other services.
// Anti-affinity can forbid another service to share a node with this task. A node that such a service needs ranks
// lower. So the result does not depend on the order in which tasks are placed. Pure.

import { attributeOf } from "../facts/nodes/constraint.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import type { Service, ServiceVersion } from "../model/records.ts";
import { desiredReplicas } from "../model/scale.ts";
import type { PlacementStrategy } from "../model/services/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { filterFailure, isEligibleIfEmpty } from "./filters.ts";
import { companionScores, networkFolderScores, peerScores } from "./host-scores.ts";
import { describeMissingResources, type NodeUsage, reservedFraction, type Score } from "./node-usage.ts";
import { placementRequest } from "./placement-request.ts";
import { type SchedulingContext, schedulingContext, hasTasksOf, countUnmetPreferences } from "./scheduling-context.ts";

type Strategy = (context: SchedulingContext) => readonly Score[];

/**
 * The scores of each placement strategy. To add a strategy, add its name to PLACEMENT_STRATEGIES and its scores here.
 */
const STRATEGIES: Readonly<Record<PlacementStrategy, Strategy>> = { spread, binpack };

/** A node that was lost twice within this window ranks lower until it has been stable for the same time. */
const FLAPPING_WINDOW_MS = 600_000;

/** With binpack, a node whose load reaches this fraction gets no more tasks while another node has room. */
const BUSY_THRESHOLD = 0.9;

const FIRST_TASK = { forceUpdateCount: 0, slot: 1 } as const;

/** Returns the scores for a task, the most important first. */
export function scoresOf(context: SchedulingContext): readonly Score[] {
  const { request, affinityRules, cluster, nowMs } = context;
  const { placement } = request.template;
  const failingNodeIds = cluster.failingNodes(request.serviceId, request.version, nowMs);
  const failureScore: Score = {
    name: "failed there",
    scoreOf: ({ node }) => (request.nodesToAvoid.has(node.id) || failingNodeIds.has(node.id) ? 1 : 0),
  };
  const hasPreferences = [...affinityRules.affinity, ...affinityRules.antiAffinity].some(({ required }) => !required);
  const servicesNeedingNodes = constrainedServices(context);
  return [
    ...networkFolderScores(context),
    ...wholeStackScores(context),
    failureScore,
    ...conditionScores(cluster),
    ...(servicesNeedingNodes.length > 0
      ? [
          {
            name: "services without another node",
            scoreOf: (usage: NodeUsage): number => countBlockedServices(servicesNeedingNodes, usage),
          },
        ]
      : []),
    ...(hasPreferences
      ? [
          {
            name: "preferences not met",
            scoreOf: (usage: NodeUsage): number => countUnmetPreferences(affinityRules, usage),
          },
        ]
      : []),
    ...spreadScores(context),
    ...companionScores(context),
    ...STRATEGIES[placement.strategy ?? "spread"](context),
  ];
}

/**
 * Ranks a node lower if it reports a health problem, such as a full disk. Returns no score if no node reports a
 * problem.
 */
function conditionScores(cluster: ClusterUsage): readonly Score[] {
  const scoreOf = ({ status }: NodeUsage): number => (status?.conditions === undefined ? 0 : 1);
  return [...cluster.nodes].some((usage) => scoreOf(usage) > 0) ? [{ name: "node conditions", scoreOf }] : [];
}

/**
 * The first task of a stack that sleeps chooses the node for all others. These are scores, so that a part of the stack
 * still runs if no node has room for all of it.
 */
function wholeStackScores({ world, cluster, nowMs, stackPlace }: SchedulingContext): readonly Score[] {
  if (stackPlace === undefined || stackPlace.nodeId !== undefined) return [];
  const { members } = stackPlace;
  const contexts = members.map(({ service, spec }) => {
    const { placement } = spec.template;
    const affinity = (placement.affinity ?? []).filter(
      (term) => !members.some((one) => one.spec.name === term.service),
    );
    const request = placementRequest(service, currentVersion(world.state, service), FIRST_TASK, new Set());
    const template = { ...spec.template, placement: { ...placement, affinity } };
    return schedulingContext(world, cluster, nowMs, { ...request, template });
  });
  const totalOf = (kind: "cpus" | "memoryBytes"): number =>
    members.reduce(
      (sum, { service, spec }) => sum + (desiredReplicas(service) ?? 1) * spec.template.resources.reservations[kind],
      0,
    );
  const total = { cpus: totalOf("cpus"), memoryBytes: totalOf("memoryBytes"), generic: {} };
  return [
    {
      name: "services of the stack that cannot run there",
      scoreOf: (usage) => contexts.filter((context) => filterFailure(context, usage) !== undefined).length,
    },
    { name: "lacks room for the stack", scoreOf: (usage) => Number(describeMissingResources(usage, total) !== "") },
  ];
}

/** Returns a function that reports whether node `a` ranks before node `b` by these scores. */
export function nodeComparator(scores: readonly Score[]): (a: NodeUsage, b: NodeUsage) => boolean {
  return (a, b) => {
    for (const { scoreOf } of scores) {
      const difference = scoreOf(a) - scoreOf(b);
      if (difference !== 0) return difference < 0;
    }
    return a.node.id < b.node.id;
  };
}

/** Returns the nodes in the order of `nodeComparator`, but computes each score only once. */
export function sortedByScores(nodes: readonly NodeUsage[], scores: readonly Score[]): NodeUsage[] {
  const scored = nodes.map((usage) => ({ usage, values: scores.map(({ scoreOf }) => scoreOf(usage)) }));
  scored.sort((a, b) => {
    for (let index = 0; index < scores.length; index++) {
      const difference = (a.values[index] ?? 0) - (b.values[index] ?? 0);
      if (difference !== 0) return difference;
    }
    return a.usage.node.id < b.usage.node.id ? -1 : 1;
  });
  return scored.map(({ usage }) => usage);
}

/** Returns a node's measured CPU or memory load as a fraction, whichever is larger. Returns 0 without metrics. */
function loadFraction({ metrics: metricsByNode }: World, { node, status }: NodeUsage): number {
  const metrics = metricsByNode.get(node.id);
  if (metrics === undefined) return 0;
  const memory = metrics.memoryUsedBytes / (status?.resources.memoryBytes || Number.POSITIVE_INFINITY);
  return Math.max(metrics.cpuFraction, memory);
}

/**
 * Prefers the emptiest node. Nodes are compared first by their number of tasks with the same template, because a
 * rollout replaces tasks with older templates. The number of all tasks of the service comes next. Reservations are
 * rounded down to tenths of the node's capacity ("tenths reserved"), and load to quarters ("quarters busy"), because
 * small differences do not matter.
 */
function spread(context: SchedulingContext): readonly Score[] {
  const { world, request, nowMs } = context;
  return [
    {
      name: "tasks of the same version",
      scoreOf: ({ countsOf }) => countsOf(request.serviceId).byTemplate.get(request.templateKey) ?? 0,
    },
    {
      name: "tasks of the service",
      scoreOf: ({ countsOf }) => countsOf(request.serviceId).total,
    },
    ...peerScores(context),
    // Spreading the service matters more than avoiding flapping nodes: if all its tasks ran on the one stable node,
    // they could fail together.
    flappingScore(nowMs),
    { name: "tenths reserved", scoreOf: (usage) => Math.floor(reservedFraction(usage) * 10) },
    { name: "quarters busy", scoreOf: (usage) => Math.floor(loadFraction(world, usage) * 4), isVolatile: true },
    { name: "tasks", scoreOf: ({ taskCount }) => taskCount, isVolatile: true },
  ];
}

/** Prefers the fullest node, so that other nodes stay empty, unless its measured load is high. */
function binpack({ world, nowMs }: SchedulingContext): readonly Score[] {
  return [
    flappingScore(nowMs),
    {
      name: "busy",
      scoreOf: (usage) => (loadFraction(world, usage) >= BUSY_THRESHOLD ? 1 : 0),
    },
    { name: "hundredths not reserved", scoreOf: (usage) => 100 - Math.floor(reservedFraction(usage) * 100) },
    { name: "fewer tasks", scoreOf: ({ taskCount }) => -taskCount },
  ];
}

/** Penalises a node that was lost twice within ten minutes, because it may fail again soon. The node stays eligible. */
function flappingScore(nowMs: number): Score {
  return {
    name: "lost twice in ten minutes",
    scoreOf: ({ status }) => {
      const previousLossMs = status?.lostAtMs?.at(-2);
      const lastLossMs = status?.lostAtMs?.at(-1);
      if (previousLossMs === undefined || lastLossMs === undefined || lastLossMs - previousLossMs >= FLAPPING_WINDOW_MS)
        return 0;
      return nowMs < lastLossMs + FLAPPING_WINDOW_MS ? 1 : 0;
    },
  };
}

/**
 * Returns one score for each attribute in `spreadOver`, such as zone and then rack. Each score groups the nodes by that
 * attribute and all earlier ones, and counts the tasks with the same template in the node's group. So racks are
 * balanced within their zone. Nodes without a value form their own group.
 */
function spreadScores({ cluster, request }: SchedulingContext): readonly Score[] {
  const { spreadOver } = request.template.placement;
  if (spreadOver.length === 0) return [];
  const groups = new Map<NodeUsage, readonly SpreadGroup[]>();
  const groupsByPath = new Map<string, SpreadGroup>();
  for (const usage of cluster.nodes) {
    const nodeGroups = groupsOf(usage, spreadOver, groupsByPath);
    groups.set(usage, nodeGroups);
    const count = usage.countsOf(request.serviceId).byTemplate.get(request.templateKey) ?? 0;
    for (const group of nodeGroups) group.count += count;
  }
  return spreadOver.map((attribute, level) => ({
    name: `tasks in the same ${attribute.replace(/^(node|engine)\.labels\./, "")}`,
    scoreOf: (usage) => groups.get(usage)?.[level]?.count ?? 0,
  }));
}

type SpreadGroup = { count: number };

function groupsOf(
  { node, status }: NodeUsage,
  spreadOver: readonly string[],
  groupsByPath: Map<string, SpreadGroup>,
): readonly SpreadGroup[] {
  let path = "";
  return spreadOver.map((attribute) => {
    // JSON encoding is used because a value can contain any character, and a missing value differs from an empty one.
    path += `/${JSON.stringify(attributeOf(node, status, attribute) ?? null)}`;
    const group = groupsByPath.get(path) ?? { count: 0 };
    groupsByPath.set(path, group);
    return group;
  });
}

/** A service that still needs nodes, and the nodes that are feasible for it. */
export type ConstrainedService = { readonly neededNodeCount: number; readonly feasibleNodes: ReadonlySet<NodeUsage> };

/**
 * Returns the services that still need nodes and must not share a node with the task's service. Either service may have
 * the anti-affinity rule.
 */
export function constrainedServices({
  world,
  cluster,
  nowMs,
  request,
  affinityRules,
}: SchedulingContext): readonly ConstrainedService[] {
  const avoidedIds = affinityRules.antiAffinity.flatMap(({ required, id }) =>
    required && id !== undefined ? [id] : [],
  );
  const ids = new Set([...avoidedIds, ...cluster.servicesAvoiding(affinityRules.serviceName)]);
  ids.delete(request.serviceId);
  return [...ids].flatMap((id) => {
    const service = world.state.service.get(id);
    const version = service && world.state.serviceVersion.get(versionKey(id, service.version));
    if (service === undefined || version === undefined) return [];
    const neededNodeCount = nodesNeeded(cluster, service, version);
    if (neededNodeCount <= 0) return [];
    const context = schedulingContext(
      world,
      cluster,
      nowMs,
      placementRequest(service, version, { forceUpdateCount: 0, slot: undefined }, new Set()),
    );
    const feasibleNodes = [...cluster.nodes].filter(
      (usage) => !hasTasksOf(service, usage) && isEligibleIfEmpty(context, usage),
    );
    return [{ neededNodeCount, feasibleNodes: new Set(feasibleNodes) }];
  });
}

/** Counts the services that would have too few nodes left if the task were placed on this node. */
function countBlockedServices(servicesNeedingNodes: readonly ConstrainedService[], usage: NodeUsage): number {
  return servicesNeedingNodes.filter(
    ({ neededNodeCount: needed, feasibleNodes }) => feasibleNodes.has(usage) && feasibleNodes.size <= needed,
  ).length;
}

/**
 * Returns how many more nodes a service needs. A global service needs all nodes. Other services need one, or more if
 * their tasks per node are limited.
 */
function nodesNeeded(cluster: ClusterUsage, service: Service, { spec }: ServiceVersion): number {
  const { mode } = service;
  if (mode.kind === "global" || mode.kind === "global-job") return Number.POSITIVE_INFINITY;
  const taskCount = mode.kind === "replicated" ? mode.replicas : mode.concurrency;
  const { maxPerNode, antiAffinity = [] } = spec.template.placement;
  const avoidsItself = antiAffinity.some((term) => term.required && term.service === spec.name);
  const perNode = avoidsItself ? 1 : maxPerNode || taskCount;
  const usedNodeCount = [...cluster.nodes].filter((usage) => hasTasksOf(service, usage)).length;
  return taskCount === 0 ? 0 : Math.ceil(taskCount / perNode) - usedNodeCount;
}
