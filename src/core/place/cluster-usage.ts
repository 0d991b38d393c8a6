// Tracks the allocations on each node: resources, host ports, addresses, volumes and task counts by service. Each plan
// builds its own `ClusterUsage` from the state and updates it with every placement, so that no node is overcommitted.
// A plan asks about few services, so the tasks of a service are counted by node only on demand.

import type { NodeId, ServiceId, TaskId } from "../base/ids.ts";
import { ownValue } from "../base/own-value.ts";
import { type Sidecar, sidecarsByMainId } from "../facts/services/sidecars.ts";
import { failedAttempts, hasTerminated, hasReleasedResources } from "../facts/services/tasks.ts";
import { companionGroups, type Member, membersOf } from "../facts/stacks/companions.ts";
import { sleepingMembersOf } from "../facts/stacks/sleeping-stacks.ts";
import { dataNodesOf, isGlobalService, pinOf, tiedNodesOf } from "../facts/volumes/copies.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { earlierDataNodesOf } from "../facts/volumes/removed-volumes.ts";
import { grantsOf } from "../grants/stack-scope.ts";
import type { VolumeDeletion } from "../model/nodes/host-leftovers.ts";
import type { Node, ServiceVersion, Task, Volume } from "../model/records.ts";
import { isNodeLocalVolume, type ResourceAmounts, type TaskTemplate } from "../model/services/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import { NodeAddresses } from "./node-addresses.ts";
import { templateKeyOf, type NodeUsage, type PinnedVolume, type TaskCounts } from "./node-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";

/** A node ranks last for a service version after this many failed attempts within FAILURE_WINDOW_MS. */
const FAILURE_THRESHOLD = 3;
const FAILURE_WINDOW_MS = 600_000;

const NO_TASKS: Readonly<TaskCounts> = emptyCounts();

/** The eligible nodes for a placement request, best first. */
export type RankedNodes = {
  readonly request: PlacementRequest;
  readonly isBetter: (a: NodeUsage, b: NodeUsage) => boolean;
  readonly nodes: NodeUsage[];
};

export class ClusterUsage {
  readonly #state: State;
  readonly #usages = new Map<NodeId, NodeUsage>();
  readonly #pins = new Map<string, PinnedVolume>();
  #templatesByVolume: ReadonlyMap<string, readonly TaskTemplate[]> | undefined;
  /** Names of the volumes that this plan creates. */
  readonly #createdVolumes = new Set<string>();
  /** The placed tasks of each service before this plan. */
  readonly #tasksByService = new Map<ServiceId, Task[]>();
  readonly #countsByService = new Map<ServiceId, Map<NodeUsage, TaskCounts>>();
  /** The result of the last lookup, because most tasks follow one of the same service and version. */
  #lastVersion: ServiceVersion | undefined;
  #sidecarsByMainId: ReadonlyMap<string, readonly Sidecar[]> | undefined;
  #members: readonly Member[] | undefined;
  #companionGroups: ReadonlyMap<string, readonly Member[]> | undefined;
  #sleepingMembers: ReadonlyMap<string, readonly Member[]> | undefined;
  /** The node on which this plan has last placed a task of each stack that sleeps. */
  readonly #newStackNodes = new Map<string, NodeId>();
  #serviceIdsByName: ReadonlyMap<string, ServiceId> | undefined;
  #antiAffinityByTarget: ReadonlyMap<string, readonly ServiceId[]> | undefined;
  #tasksBySlot: ReadonlyMap<string, readonly Task[]> | undefined;
  /** Tasks that this plan stops. */
  readonly #terminating = new Set<TaskId>();
  /** Tasks whose containers have exited for good. Looking up the status of each task would take much longer. */
  readonly #terminated = new Set<TaskId>();
  readonly #failingNodesCache = new Map<string, ReadonlySet<NodeId>>();
  #failedTasksByVersion: ReadonlyMap<string, readonly Task[]> | undefined;
  #tasksByNode: ReadonlyMap<NodeId | undefined, readonly Task[]> | undefined;
  /** The cached ranking for the last placed task. The next task usually has the same template. */
  cachedRanking: RankedNodes | undefined;
  /** Nodes whose allocations changed since the last ranking. The code that updates the ranking clears this set. */
  readonly changedNodes = new Set<NodeUsage>();

  /** With `routesByAddress`, an address is free only after all nodes have dropped it from their routes. */
  constructor(state: State, routesByAddress: boolean) {
    this.#state = state;
    const reservesAddress = (task: Task): boolean =>
      !hasReleasedResources(state, task) || (routesByAddress && task.isAddressReleased !== true);
    for (const node of state.node.values())
      this.#usages.set(node.id, this.#emptyUsage(node, new NodeAddresses(node, reservesAddress)));
    for (const volume of state.volume.values()) {
      if (!isNodeLocalVolume(volume) || volume.perReplica === true) continue;
      this.#pins.set(volume.name, { ...pinOf(state, volume.id), volume });
    }
    for (const status of state.taskStatus.values()) if (hasTerminated(status)) this.#terminated.add(status.id);
    for (const task of state.task.values()) {
      const usage = this.#usageOfTask(task);
      if (usage === undefined) continue;
      this.#addTask(usage, task);
      const tasks = this.#tasksByService.get(task.serviceId);
      if (tasks === undefined) this.#tasksByService.set(task.serviceId, [task]);
      else tasks.push(task);
    }
    if (routesByAddress) this.#reserveQuarantinedAddresses();
  }

  #emptyUsage(node: Node, addresses: NodeAddresses): NodeUsage {
    const usage: NodeUsage = {
      node,
      status: this.#state.nodeStatus.get(node.id),
      cpus: 0,
      memoryBytes: 0,
      generic: new Map(),
      usedGenericIds: new Map(),
      taskCount: 0,
      countsOf: (id) => this.#countsOf(id).get(usage) ?? NO_TASKS,
      antiAffinityByTarget: new Map(),
      ports: [],
      addresses,
    };
    return usage;
  }

  /** All nodes with their allocations. */
  get nodes(): Iterable<NodeUsage> {
    return this.#usages.values();
  }

  usageOf(id: NodeId): NodeUsage | undefined {
    return this.#usages.get(id);
  }

  #usageOfTask({ nodeId }: Task): NodeUsage | undefined {
    return nodeId === undefined ? undefined : this.#usages.get(nodeId);
  }

  /** Finds a service by its full name. */
  findServiceIdByName(name: string): ServiceId | undefined {
    this.#serviceIdsByName ??= new Map([...this.#state.service.values()].map((service) => [service.name, service.id]));
    return this.#serviceIdsByName.get(name);
  }

  /** All services with their current specifications. */
  get members(): readonly Member[] {
    return (this.#members ??= membersOf(this.#state));
  }

  companionsOf(id: ServiceId): readonly Member[] {
    this.#companionGroups ??= companionGroups(this.#state, this.members);
    return this.#companionGroups.get(id)?.filter(({ service }) => service.id !== id) ?? [];
  }

  /** Returns the services of a stack that sleep together. */
  sleepingMembersOf(stack: string): readonly Member[] {
    this.#sleepingMembers ??= sleepingMembersOf(this.#state, this.members);
    return this.#sleepingMembers.get(stack) ?? [];
  }

  /**
   * Returns the nodes of the running tasks that sleep with the stack, the last placed first. While a stack moves, its
   * new node thus stays in front, even if the old one comes back.
   */
  newestTaskNodesOf(stack: string): readonly NodeId[] {
    const tasks = this.sleepingMembersOf(stack)
      .flatMap(({ service }) => this.#tasksByService.get(service.id) ?? [])
      .filter((task) => task.desired === "running" && !this.#hasTerminated(task))
      .filter((task) => this.#versionOf(task)?.spec.template.sleepsWithStack)
      .sort((a, b) => (b.assignedAtMs ?? 0) - (a.assignedAtMs ?? 0) || (a.id < b.id ? -1 : 1));
    return [this.#newStackNodes.get(stack), ...tasks.map(({ nodeId }) => nodeId)].filter((id) => id !== undefined);
  }

  sidecarsOf(id: ServiceId): readonly Sidecar[] {
    this.#sidecarsByMainId ??= sidecarsByMainId(this.#state);
    return this.#sidecarsByMainId.get(id) ?? [];
  }

  /**
   * Returns the services that have a mandatory anti-affinity rule against the named service, even if they have no tasks
   * yet.
   */
  servicesAvoiding(name: string): readonly ServiceId[] {
    this.#antiAffinityByTarget ??= indexAntiAffinity(this.#state);
    return this.#antiAffinityByTarget.get(name) ?? [];
  }

  /** Returns the nodes that have non-terminating tasks of a service, placed by this plan or earlier. */
  nodesWithService(id: ServiceId): readonly NodeUsage[] {
    return [...this.#countsOf(id)].flatMap(([usage, { active }]) => (active > 0 ? [usage] : []));
  }

  /** Returns the tasks that a slot (one replica of a service) had before this plan. */
  tasksInSlot(id: ServiceId, slot: number): readonly Task[] {
    this.#tasksBySlot ??= Map.groupBy(this.#state.task.values(), (task) => `${task.serviceId}/${task.slot}`);
    return this.#tasksBySlot.get(`${id}/${slot}`) ?? [];
  }

  /** Returns the tasks that used a node's resources before this plan. */
  tasksOn(id: NodeId): readonly Task[] {
    this.#tasksByNode ??= Map.groupBy(
      [...this.#state.task.values()].filter((task) => !hasReleasedResources(this.#state, task)),
      (task) => task.nodeId,
    );
    return this.#tasksByNode.get(id) ?? [];
  }

  /** Returns the nodes on which a version recently failed several times, in any slot. Such a node may be the cause. */
  failingNodes(id: ServiceId, version: number, nowMs: number): ReadonlySet<NodeId> {
    const key = versionKey(id, version);
    const cached = this.#failingNodesCache.get(key);
    if (cached !== undefined) return cached;
    this.#failedTasksByVersion ??= Map.groupBy(failedTasks(this.#state), (task) =>
      versionKey(task.serviceId, task.specVersion),
    );
    const counts = new Map<NodeId, number>();
    for (const task of this.#failedTasksByVersion.get(key) ?? []) {
      if (task.nodeId === undefined || nowMs - (task.endedAtMs ?? nowMs) > FAILURE_WINDOW_MS) continue;
      // Ignore failures from before the node last recovered from a fault.
      const recoveredAtMs = this.#state.nodeStatus.get(task.nodeId)?.recoveredAtMs;
      if (recoveredAtMs !== undefined && (task.endedAtMs ?? nowMs) < recoveredAtMs) continue;
      const failureCount = failedAttempts(this.#state.taskStatus.get(task.id));
      counts.set(task.nodeId, (counts.get(task.nodeId) ?? 0) + failureCount);
    }
    const nodeIds = new Set([...counts].flatMap(([nodeId, count]) => (count >= FAILURE_THRESHOLD ? [nodeId] : [])));
    this.#failingNodesCache.set(key, nodeIds);
    return nodeIds;
  }

  /** Reserves resources for a task that will get them once other tasks have stopped. */
  reserve(usage: NodeUsage, { cpus, memoryBytes, generic }: ResourceAmounts): void {
    this.changedNodes.add(usage);
    usage.cpus += cpus;
    usage.memoryBytes += memoryBytes;
    for (const [kind, amount] of Object.entries(generic))
      usage.generic.set(kind, (usage.generic.get(kind) ?? 0) + amount);
  }

  /** Reserves quarantined addresses: they were released, but some node may still route to them. */
  #reserveQuarantinedAddresses(): void {
    const bySubnet = new Map([...this.#usages.values()].map((usage) => [subnetPrefixOf(usage.node.subnet), usage]));
    for (const { id, generation = Infinity } of this.#state.quarantinedAddress.values())
      bySubnet.get(subnetPrefixOf(id))?.addresses.addQuarantined(id, generation);
  }

  /**
   * Allocates a task's resources on its node. If the task has already released its resources, only its address is
   * recorded, so that the address is not reused too soon.
   */
  allocate(task: Task, nodeId: NodeId): void {
    const usage = this.#usages.get(nodeId);
    if (usage === undefined) return;
    this.changedNodes.add(usage);
    this.#addTask(usage, task);
    this.#countForService(usage, task, 1);
    const spec = this.#versionOf(task)?.spec;
    if (spec?.template.sleepsWithStack) this.#newStackNodes.set(spec.stack ?? "", nodeId);
  }

  #addTask(usage: NodeUsage, task: Task): void {
    usage.addresses.addTask(task);
    if (hasReleasedResources(this.#state, task)) return;
    this.#countForNode(usage, task, 1);
    if (this.#hasTerminated(task)) return;
    for (const port of task.hostPorts) usage.ports.push({ port, taskId: task.id, serviceId: task.serviceId });
  }

  /**
   * Returns the stack to whose share of addresses a task counts. A task that has stopped, or is only prepared to replace
   * one on the same node, counts to none.
   */
  chargedStackOf(task: Task): string | undefined {
    if (hasReleasedResources(this.#state, task) || this.#predecessorOnSameNode(task) !== undefined) return undefined;
    return this.#versionOf(task)?.spec.stack;
  }

  /**
   * Records that this plan stops a task. The task keeps its resources until it has stopped, but no longer counts for
   * affinity.
   */
  markTerminating(task: Task): void {
    const usage = this.#usageOfTask(task);
    if (usage !== undefined && task.desired === "running" && !this.isTerminating(task)) {
      this.changedNodes.add(usage);
      this.#countAntiAffinity(usage, task, -1);
      this.#countActive(this.#countsOn(usage, task.serviceId), task, -1);
    }
    this.#terminating.add(task.id);
  }

  /**
   * Whether a task is being stopped, by this plan or an earlier one. `deregistration` is set once an earlier plan has
   * removed the task from the routes.
   */
  isTerminating({ id, deregistration }: Task): boolean {
    return deregistration !== undefined || this.#terminating.has(id);
  }

  /** Calls `query` as if this task were not on its node, to check whether a replacement would fit there. */
  withoutTask<Result>(task: Task, query: () => Result): Result {
    const usage = this.#usageOfTask(task);
    if (usage === undefined || hasReleasedResources(this.#state, task)) return query();
    this.changedNodes.add(usage);
    const taskPorts = usage.ports.filter((claim) => claim.taskId === task.id);
    const otherPorts = usage.ports.filter((claim) => claim.taskId !== task.id);
    this.#countForNode(usage, task, -1);
    this.#countForService(usage, task, -1);
    usage.ports.splice(0, usage.ports.length, ...otherPorts);
    try {
      return usage.addresses.without(task, query);
    } finally {
      this.changedNodes.add(usage);
      this.#countForNode(usage, task, 1);
      this.#countForService(usage, task, 1);
      usage.ports.push(...taskPorts);
    }
  }

  /** Calls `query` as if none of these tasks were on their nodes. */
  withoutTasks<Result>(tasks: readonly Task[], query: () => Result): Result {
    return tasks.reduce((rest, task) => () => this.withoutTask(task, rest), query)();
  }

  /**
   * Whether the task's container has exited and will not be restarted. The desired state does not show this: a
   * completed task stays in its slot, and its desired state remains `running`.
   */
  #hasTerminated({ id }: Task): boolean {
    return this.#terminated.has(id);
  }

  /** Adds the task to the node's totals, or subtracts it if `sign` is -1. */
  #countForNode(usage: NodeUsage, task: Task, sign: 1 | -1): void {
    if (!this.#hasTerminated(task)) this.#countResources(usage, task, this.#versionOf(task), sign);
    if (task.desired !== "running") return;
    if (this.#predecessorOnSameNode(task)?.desired !== "running") usage.taskCount += sign;
    if (!this.isTerminating(task)) this.#countAntiAffinity(usage, task, sign);
  }

  /** Adds the task to its service's counts on the node, or subtracts it if `sign` is -1. */
  #countForService(usage: NodeUsage, task: Task, sign: 1 | -1): void {
    if (task.desired !== "running") return;
    const counts = this.#countsOn(usage, task.serviceId);
    if (this.#predecessorOnSameNode(task)?.desired !== "running") counts.total += sign;
    const key = templateKeyOf(task.serviceId, this.#versionOf(task)?.templateHash ?? "", task.forceUpdateCount);
    counts.byTemplate.set(key, (counts.byTemplate.get(key) ?? 0) + sign);
    if (!this.isTerminating(task)) this.#countActive(counts, task, sign);
  }

  #countActive(counts: TaskCounts, task: Task, sign: 1 | -1): void {
    counts.active += sign;
    if (this.#hasTerminated(task)) counts.completed += sign;
  }

  /** Returns a service's counts by node. The first call counts the tasks from before this plan. */
  #countsOf(id: ServiceId): Map<NodeUsage, TaskCounts> {
    const known = this.#countsByService.get(id);
    if (known !== undefined) return known;
    const countsByNode = new Map<NodeUsage, TaskCounts>();
    this.#countsByService.set(id, countsByNode);
    for (const task of this.#tasksByService.get(id) ?? []) {
      const usage = this.#usageOfTask(task);
      if (usage !== undefined) this.#countForService(usage, task, 1);
    }
    return countsByNode;
  }

  #countsOn(usage: NodeUsage, id: ServiceId): TaskCounts {
    const countsByNode = this.#countsOf(id);
    const counts = countsByNode.get(usage) ?? emptyCounts();
    countsByNode.set(usage, counts);
    return counts;
  }

  /**
   * For a prepared task (one that is created but not started yet), returns the task that it replaces, if both are on
   * the same node. The two count as one until the old task has terminated.
   */
  #predecessorOnSameNode({ isPrepareOnly, replaces, nodeId }: Task): Task | undefined {
    const predecessor = isPrepareOnly === true ? this.#state.task.get(replaces ?? "") : undefined;
    return predecessor?.nodeId === nodeId && predecessor !== undefined && !this.#hasTerminated(predecessor)
      ? predecessor
      : undefined;
  }

  #countResources(usage: NodeUsage, task: Task, version: ServiceVersion | undefined, sign: 1 | -1): void {
    const predecessor = this.#predecessorOnSameNode(task);
    const predecessorReserved =
      predecessor === undefined ? undefined : this.#reservedBy(predecessor, this.#versionOf(predecessor));
    const reserved = excessOver(this.#reservedBy(task, version), predecessorReserved);
    if (reserved !== undefined) {
      usage.cpus += sign * reserved.cpus;
      usage.memoryBytes += sign * reserved.memoryBytes;
      // This runs for every task in every plan, and `Object.entries` is slow even for an empty object.
      for (const kind of Object.keys(reserved.generic))
        usage.generic.set(kind, (usage.generic.get(kind) ?? 0) + sign * (reserved.generic[kind] ?? 0));
    }
    if (task.generic === undefined) return;
    for (const [kind, ids] of Object.entries(task.generic)) {
      const usedIds = usage.usedGenericIds.get(kind) ?? new Set<string>();
      usage.usedGenericIds.set(kind, usedIds);
      for (const id of ids) {
        if (sign > 0) usedIds.add(id);
        else usedIds.delete(id);
      }
    }
  }

  #countAntiAffinity(usage: NodeUsage, task: Task, sign: 1 | -1): void {
    if (this.#hasTerminated(task)) return;
    const version = this.#versionOf(task);
    for (const { service, required } of version?.spec.template.placement.antiAffinity ?? []) {
      if (!required || version === undefined || !this.#mayExclude(version, service)) continue;
      const countsByService = usage.antiAffinityByTarget.get(service) ?? new Map<string, number>();
      usage.antiAffinityByTarget.set(
        service,
        countsByService.set(version.spec.name, (countsByService.get(version.spec.name) ?? 0) + sign),
      );
    }
  }

  /** A confined token's rule can name a service that another stack creates later. It binds that one only with a grant. */
  #mayExclude({ isFromConfinedToken, spec: { stack = "" } }: ServiceVersion, serviceName: string): boolean {
    if (isFromConfinedToken !== true) return true;
    const service = this.#state.service.get(this.findServiceIdByName(serviceName) ?? "");
    return service?.stack === stack || grantsOf(this.#state, stack).includes("priority");
  }

  #versionOf({ serviceId, specVersion }: Task, number = specVersion): ServiceVersion | undefined {
    if (this.#lastVersion?.serviceId !== serviceId || this.#lastVersion.version !== number)
      this.#lastVersion = this.#state.serviceVersion.get(versionKey(serviceId, number));
    return this.#lastVersion;
  }

  /**
   * Returns the resources that a task reserves. Until the agent confirms a resize, the larger of the old and new
   * amounts counts. `limitsOf` in the task's status is the version whose limits the agent has applied.
   */
  #reservedBy(task: Task, version: ServiceVersion | undefined): ResourceAmounts | undefined {
    const currentReservations = version?.spec.template.resources.reservations;
    if (currentReservations === undefined || task.resize === undefined) return currentReservations;
    const previousReservations = this.#versionOf(task, task.resize.fromVersion)?.spec.template.resources.reservations;
    if (previousReservations === undefined || this.#state.taskStatus.get(task.id)?.limitsOf === task.specVersion)
      return currentReservations;
    return {
      cpus: Math.max(currentReservations.cpus, previousReservations.cpus),
      memoryBytes: Math.max(currentReservations.memoryBytes, previousReservations.memoryBytes),
      generic: currentReservations.generic,
    };
  }

  /**
   * Returns the pinned volumes among `names`, with the nodes that hold their data. A volume is pinned if it is on a
   * node's local disk, so that its tasks must run there.
   */
  pinnedVolumesOf(names: readonly string[]): readonly PinnedVolume[] {
    if (names.length === 0) return [];
    return names.flatMap((name) => this.#pins.get(name) ?? []);
  }

  /**
   * Returns the nodes that have the data for a task of a non-global service. Empty if the volume has no data yet. If
   * the volume's services have data on several nodes, each task returns to the node of its slot's previous task.
   */
  dataNodesFor(
    pin: PinnedVolume,
    { serviceId, slot }: Pick<PlacementRequest, "serviceId" | "slot">,
  ): readonly NodeId[] {
    const nodeIds = dataNodesOf(pin);
    if (nodeIds.length === 0) return earlierDataNodesOf(this.#state, pin.volume);
    if (slot === undefined || tiedNodesOf(pin).length < 2) return nodeIds;
    const previous = this.tasksInSlot(serviceId, slot)
      .filter(({ nodeId, volumes }) => volumes.includes(pin.volume.name) && nodeIds.some((id) => id === nodeId))
      .sort((a, b) => b.createdAtMs - a.createdAtMs)[0];
    return previous?.nodeId === undefined ? nodeIds : [previous.nodeId];
  }

  /** Returns the task templates of the non-global services that mount this volume and at least one other. */
  templatesWithSeveralVolumes(volume: Volume): readonly TaskTemplate[] {
    this.#templatesByVolume ??= indexTemplatesByVolume(this.#state);
    return this.#templatesByVolume.get(declaredVolumeName(volume)) ?? [];
  }

  /** Returns the pending deletions for these volume names. An earlier volume of the same name may still have data. */
  deletionsOf(names: readonly string[]): readonly VolumeDeletion[] {
    const { volumeDeletion } = this.#state;
    return volumeDeletion.size === 0 ? [] : names.flatMap((name) => volumeDeletion.get(name) ?? []);
  }

  /** Records a volume that this plan creates. Returns false if it was already recorded. */
  addVolume(volume: Volume): boolean {
    if (this.#createdVolumes.has(volume.name)) return false;
    this.#createdVolumes.add(volume.name);
    if (isNodeLocalVolume(volume)) this.#pins.set(volume.name, { id: volume.id, copies: [], volume });
    return true;
  }

  /** Records where a volume's data is from now on. */
  pin(pin: PinnedVolume): void {
    this.#pins.set(pin.volume.name, pin);
  }
}

/** Returns the amount by which `needed` exceeds `covered`, for each resource. */
function excessOver(
  needed: ResourceAmounts | undefined,
  covered: ResourceAmounts | undefined,
): ResourceAmounts | undefined {
  if (needed === undefined || covered === undefined) return needed;
  const generic = Object.entries(needed.generic).map(([kind, amount]): [string, number] => [
    kind,
    Math.max(0, amount - (ownValue(covered.generic, kind) ?? 0)),
  ]);
  return {
    cpus: Math.max(0, needed.cpus - covered.cpus),
    memoryBytes: Math.max(0, needed.memoryBytes - covered.memoryBytes),
    generic: Object.fromEntries(generic),
  };
}

function failedTasks(state: State): readonly Task[] {
  const tasks: Task[] = [];
  for (const status of state.taskStatus.values()) {
    const task = failedAttempts(status) > 0 ? state.task.get(status.id) : undefined;
    if (task !== undefined) tasks.push(task);
  }
  return tasks;
}

function indexAntiAffinity({ service, serviceVersion }: State): ReadonlyMap<string, readonly ServiceId[]> {
  const index = new Map<string, ServiceId[]>();
  for (const { id, version } of service.values()) {
    for (const term of serviceVersion.get(versionKey(id, version))?.spec.template.placement.antiAffinity ?? []) {
      if (term.required) index.set(term.service, [...(index.get(term.service) ?? []), id]);
    }
  }
  return index;
}

/** Returns the first three octets of an address or subnet, such as "10.210.3". */
function subnetPrefixOf(address: string): string {
  return address.slice(0, address.lastIndexOf("."));
}

function emptyCounts(): TaskCounts {
  return { total: 0, byTemplate: new Map(), active: 0, completed: 0 };
}

function indexTemplatesByVolume(state: State): ReadonlyMap<string, readonly TaskTemplate[]> {
  const index = new Map<string, TaskTemplate[]>();
  for (const service of state.service.values()) {
    const template = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template;
    const names = template?.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])) ?? [];
    if (template === undefined || names.length < 2 || isGlobalService(service)) continue;
    for (const name of names) index.set(name, [...(index.get(name) ?? []), template]);
  }
  return index;
}
