// Tracks the allocations on each node: resources, host ports, addresses, volumes and task counts by service. Each plan
// computes its own instance from the state and updates it with every placement, so that no node is overcommitted.

import { failedAttempts, isEnded, isOver } from "../facts/tasks.ts";
import type { NodeId, ServiceId, TaskId } from "../model/ids.ts";
import type { VolumeDeletion } from "../model/left-on-hosts.ts";
import type { Node, NodeStatus, ServiceVersion, Task, Volume } from "../model/records.ts";
import { isPinnedVolume, type ResourceAmounts } from "../model/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import { templateKeyOf, type NodeUsage, type Pin } from "./node-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";

/** A node ranks last for a version after this many failed attempts within the window below. */
const SEVERAL_FAILURES = 3;
const FAILURES_COUNT_MS = 600_000;

/** The eligible nodes for a placement request, best first. */
export type RankedNodes = {
  readonly request: PlacementRequest;
  readonly isBetter: (a: NodeUsage, b: NodeUsage) => boolean;
  readonly nodes: NodeUsage[];
};

export class ClusterUsage {
  readonly #state: State;
  readonly #hasRoutes: boolean;
  readonly #usages = new Map<NodeId, NodeUsage>();
  readonly #pins = new Map<string, Pin>();
  /** Names of the volumes that this plan creates. */
  readonly #made = new Set<string>();
  readonly #settled = new Map<ServiceId, Set<NodeUsage>>();
  #byName: ReadonlyMap<string, ServiceId> | undefined;
  #refusers: ReadonlyMap<string, readonly ServiceId[]> | undefined;
  #bySlot: ReadonlyMap<string, readonly Task[]> | undefined;
  /** Tasks that this plan stops. */
  readonly #ending = new Set<TaskId>();
  readonly #failing = new Map<string, ReadonlySet<NodeId>>();
  #byVersion: ReadonlyMap<string, readonly Task[]> | undefined;
  #byNode: ReadonlyMap<NodeId | undefined, readonly Task[]> | undefined;
  /** The cached ranking for the last placed task. The next task usually has the same template. */
  ranked: RankedNodes | undefined;
  /** Nodes whose allocations changed since the last ranking. The code that updates the ranking clears this set. */
  readonly changed = new Set<NodeUsage>();

  /** `hasRoutes` means that nodes route by address, so an address is free only after all nodes have dropped it. */
  constructor(state: State, hasRoutes: boolean) {
    this.#state = state;
    this.#hasRoutes = hasRoutes;
    for (const node of state.node.values()) this.#usages.set(node.id, emptyUsage(node, state.nodeStatus.get(node.id)));
    for (const volume of state.volume.values()) {
      if (!isPinnedVolume(volume) || volume.perReplica === true) continue;
      const { nodeIds = [], old = [] } = state.volumePin.get(volume.id) ?? {};
      this.#pins.set(volume.name, { volume, nodeIds, old });
    }
    for (const task of state.task.values()) if (task.nodeId !== undefined) this.take(task, task.nodeId);
    if (hasRoutes) this.#holdFreed();
  }

  /** All nodes with their allocations. */
  get nodes(): Iterable<NodeUsage> {
    return this.#usages.values();
  }

  usageOf(id: NodeId): NodeUsage | undefined {
    return this.#usages.get(id);
  }

  /** Finds a service by its full name. */
  serviceNamed(name: string): ServiceId | undefined {
    this.#byName ??= new Map([...this.#state.service.values()].map((service) => [service.name, service.id]));
    return this.#byName.get(name);
  }

  /** Returns the services that have required anti-affinity to the named service, even if they have no tasks yet. */
  refusersOf(name: string): readonly ServiceId[] {
    this.#refusers ??= refusersByName(this.#state);
    return this.#refusers.get(name) ?? [];
  }

  /** Returns the nodes that have non-terminating tasks of a service, placed by this plan or earlier. */
  nodesWith(id: ServiceId): Iterable<NodeUsage> {
    return this.#settled.get(id) ?? [];
  }

  /** Returns the tasks that a slot had before this plan. */
  tasksOf(id: ServiceId, slot: number): readonly Task[] {
    this.#bySlot ??= Map.groupBy(this.#state.task.values(), (task) => `${task.serviceId}/${task.slot}`);
    return this.#bySlot.get(`${id}/${slot}`) ?? [];
  }

  /** Returns the tasks that used a node's resources before this plan. */
  tasksOn(id: NodeId): readonly Task[] {
    this.#byNode ??= Map.groupBy(
      [...this.#state.task.values()].filter((task) => !isOver(this.#state, task)),
      (task) => task.nodeId,
    );
    return this.#byNode.get(id) ?? [];
  }

  /** Returns the nodes on which a version recently failed several times, in any slot. Such a node may be the cause. */
  failingNodes(id: ServiceId, version: number, nowMs: number): ReadonlySet<NodeId> {
    const key = versionKey(id, version);
    const known = this.#failing.get(key);
    if (known !== undefined) return known;
    this.#byVersion ??= Map.groupBy(this.#state.task.values(), (task) => versionKey(task.serviceId, task.specVersion));
    const counts = new Map<NodeId, number>();
    for (const task of this.#byVersion.get(key) ?? []) {
      if (task.nodeId === undefined || nowMs - (task.endedAtMs ?? nowMs) > FAILURES_COUNT_MS) continue;
      const failed = failedAttempts(this.#state.taskStatus.get(task.id));
      if (failed > 0) counts.set(task.nodeId, (counts.get(task.nodeId) ?? 0) + failed);
    }
    const found = new Set([...counts].flatMap(([nodeId, count]) => (count >= SEVERAL_FAILURES ? [nodeId] : [])));
    this.#failing.set(key, found);
    return found;
  }

  /** Reserves resources for a task that will get them once other tasks have stopped. */
  reserve(usage: NodeUsage, { cpus, memoryBytes, generic }: ResourceAmounts): void {
    this.changed.add(usage);
    usage.cpus += cpus;
    usage.memoryBytes += memoryBytes;
    for (const [kind, amount] of Object.entries(generic))
      usage.generic.set(kind, (usage.generic.get(kind) ?? 0) + amount);
  }

  /** Reserves quarantined addresses, because some node may still route to them. */
  #holdFreed(): void {
    const bySubnet = new Map([...this.#usages.values()].map((usage) => [prefixOf(usage.node.subnet), usage]));
    for (const { id, generation = Infinity } of this.#state.freedAddress.values()) {
      const usage = bySubnet.get(prefixOf(id));
      if (usage === undefined) continue;
      hold(usage, id, true, 0);
      usage.left.set(id, generation);
    }
  }

  /**
   * Allocates a task's resources on its node. A task that has released its resources only keeps its address from being
   * reused too soon.
   */
  take(task: Task, nodeId: NodeId): void {
    const usage = this.#usages.get(nodeId);
    if (usage === undefined) return;
    this.changed.add(usage);
    const held = !isOver(this.#state, task);
    const isRouted = this.#hasRoutes && task.released !== true;
    if (task.address !== undefined) hold(usage, task.address, held || isRouted, task.createdAtMs);
    if (!held) return;
    this.#count(usage, task, 1);
    if (this.#hasEnded(task)) return;
    for (const port of task.hostPorts) usage.ports.push({ port, taskId: task.id, serviceId: task.serviceId });
  }

  /**
   * Records that this plan stops a task. The task keeps its resources until it has stopped, but no longer counts for
   * affinity.
   */
  end(task: Task): void {
    const usage = task.nodeId === undefined ? undefined : this.#usages.get(task.nodeId);
    const isCompany = task.desired === "running" && !this.isEnding(task) && usage !== undefined;
    if (isCompany) {
      this.changed.add(usage);
      this.#countCompany(usage, task, this.#versionOf(task), -1);
    }
    this.#ending.add(task.id);
  }

  /** Whether a task is being stopped, by this plan or an earlier one. */
  isEnding({ id, withdrawal }: Task): boolean {
    return withdrawal !== undefined || this.#ending.has(id);
  }

  /** Calls `query` as if this task were not on its node, to check whether a replacement would fit there. */
  without<Answer>(task: Task, ask: () => Answer): Answer {
    const usage = task.nodeId === undefined ? undefined : this.#usages.get(task.nodeId);
    if (usage === undefined || isOver(this.#state, task)) return ask();
    this.changed.add(usage);
    const mine = usage.ports.filter((held) => held.taskId === task.id);
    const others = usage.ports.filter((held) => held.taskId !== task.id);
    this.#count(usage, task, -1);
    if (task.address !== undefined) usage.addressesHeld -= 1;
    usage.ports.splice(0, usage.ports.length, ...others);
    try {
      return ask();
    } finally {
      this.changed.add(usage);
      this.#count(usage, task, 1);
      if (task.address !== undefined) usage.addressesHeld += 1;
      usage.ports.push(...mine);
    }
  }

  /** Calls `query` as if none of these tasks were on their nodes. */
  withoutAll<Answer>(tasks: readonly Task[], ask: () => Answer): Answer {
    return tasks.reduce((rest, task) => () => this.without(task, rest), ask)();
  }

  /**
   * Whether the task's container has exited for good. A completed task stays in its slot, and its desired state remains
   * "running".
   */
  #hasEnded({ id }: Task): boolean {
    return isEnded(this.#state.taskStatus.get(id));
  }

  #count(usage: NodeUsage, task: Task, sign: 1 | -1): void {
    const version = this.#versionOf(task);
    if (!this.#hasEnded(task)) this.#countRoom(usage, task, version, sign);
    if (task.desired !== "running") return;
    if (this.#placeTakenBy(task)?.desired !== "running") {
      usage.tasks += sign;
      usage.byService.set(task.serviceId, (usage.byService.get(task.serviceId) ?? 0) + sign);
    }
    const templateKey = templateKeyOf(task.serviceId, version?.templateHash ?? "", task.force);
    usage.byTemplate.set(templateKey, (usage.byTemplate.get(templateKey) ?? 0) + sign);
    if (!this.isEnding(task)) this.#countCompany(usage, task, version, sign);
  }

  /**
   * Returns the task on the same node that a prepared task replaces. Until that task has terminated, the two count as
   * one.
   */
  #placeTakenBy({ onlyPrepare, replaces, nodeId }: Task): Task | undefined {
    const other = onlyPrepare === true ? this.#state.task.get(replaces ?? "") : undefined;
    return other?.nodeId === nodeId && other !== undefined && !this.#hasEnded(other) ? other : undefined;
  }

  #countRoom(usage: NodeUsage, task: Task, version: ServiceVersion | undefined, sign: 1 | -1): void {
    const other = this.#placeTakenBy(task);
    const taken = other === undefined ? undefined : this.#reservedBy(other, this.#versionOf(other));
    const reserved = beyond(this.#reservedBy(task, version), taken);
    if (reserved !== undefined) {
      usage.cpus += sign * reserved.cpus;
      usage.memoryBytes += sign * reserved.memoryBytes;
      for (const [kind, amount] of Object.entries(reserved.generic)) {
        usage.generic.set(kind, (usage.generic.get(kind) ?? 0) + sign * amount);
      }
    }
    for (const [kind, ids] of Object.entries(task.generic ?? {})) {
      const held = usage.ids.get(kind) ?? new Set<string>();
      usage.ids.set(kind, held);
      for (const id of ids) {
        if (sign > 0) held.add(id);
        else held.delete(id);
      }
    }
  }

  #countCompany(usage: NodeUsage, task: Task, version: ServiceVersion | undefined, sign: 1 | -1): void {
    const count = (usage.settled.get(task.serviceId) ?? 0) + sign;
    usage.settled.set(task.serviceId, count);
    const nodes = this.#settled.get(task.serviceId) ?? new Set();
    this.#settled.set(task.serviceId, nodes);
    if (count > 0) nodes.add(usage);
    else nodes.delete(usage);
    if (this.#hasEnded(task)) {
      usage.finished.set(task.serviceId, (usage.finished.get(task.serviceId) ?? 0) + sign);
      return;
    }
    for (const { service, required } of version?.spec.template.placement.antiAffinity ?? []) {
      if (!required || version === undefined) continue;
      const refusers = usage.refused.get(service) ?? new Map<string, number>();
      usage.refused.set(service, refusers.set(version.spec.name, (refusers.get(version.spec.name) ?? 0) + sign));
    }
  }

  #versionOf({ serviceId, specVersion }: Task, number = specVersion): ServiceVersion | undefined {
    return this.#state.serviceVersion.get(versionKey(serviceId, number));
  }

  /** Returns the resources that a task reserves. During a resize, the larger of the old and new amounts counts. */
  #reservedBy(task: Task, version: ServiceVersion | undefined): ResourceAmounts | undefined {
    const now = version?.spec.template.resources.reservations;
    if (now === undefined || task.resize === undefined) return now;
    const before = this.#versionOf(task, task.resize.fromVersion)?.spec.template.resources.reservations;
    if (before === undefined || this.#state.taskStatus.get(task.id)?.limitsOf === task.specVersion) return now;
    return {
      cpus: Math.max(now.cpus, before.cpus),
      memoryBytes: Math.max(now.memoryBytes, before.memoryBytes),
      generic: now.generic,
    };
  }

  /** Returns those of the named volumes that are pinned, with the nodes that hold their data. */
  pinsOf(names: readonly string[]): readonly Pin[] {
    if (names.length === 0) return [];
    return names.flatMap((name) => this.#pins.get(name) ?? []);
  }

  /** Returns the pending deletions of stale data for these volumes. */
  deletionsOf(names: readonly string[]): readonly VolumeDeletion[] {
    const { volumeDeletion } = this.#state;
    return volumeDeletion.size === 0 ? [] : names.flatMap((name) => volumeDeletion.get(name) ?? []);
  }

  /** Records a volume that this plan creates. Returns false if it was already recorded. */
  addVolume(volume: Volume): boolean {
    if (this.#made.has(volume.name)) return false;
    this.#made.add(volume.name);
    if (isPinnedVolume(volume)) this.#pins.set(volume.name, { volume, nodeIds: [], old: [] });
    return true;
  }

  /** Records that a volume's data is on this node from now on. */
  pin(name: string, nodeId: NodeId): void {
    const pin = this.#pins.get(name);
    if (pin !== undefined) this.#pins.set(name, { ...pin, nodeIds: [...pin.nodeIds, nodeId] });
  }
}

/** Returns the amount by which `needed` exceeds `covered`, for each resource. */
function beyond(wanted: ResourceAmounts | undefined, taken: ResourceAmounts | undefined): ResourceAmounts | undefined {
  if (wanted === undefined || taken === undefined) return wanted;
  const generic = Object.entries(wanted.generic).map(([kind, amount]): [string, number] => [
    kind,
    Math.max(0, amount - (taken.generic[kind] ?? 0)),
  ]);
  return {
    cpus: Math.max(0, wanted.cpus - taken.cpus),
    memoryBytes: Math.max(0, wanted.memoryBytes - taken.memoryBytes),
    generic: Object.fromEntries(generic),
  };
}

function refusersByName({ service, serviceVersion }: State): ReadonlyMap<string, readonly ServiceId[]> {
  const found = new Map<string, ServiceId[]>();
  for (const { id, version } of service.values()) {
    for (const refused of serviceVersion.get(versionKey(id, version))?.spec.template.placement.antiAffinity ?? []) {
      if (refused.required) found.set(refused.service, [...(found.get(refused.service) ?? []), id]);
    }
  }
  return found;
}

function hold(usage: NodeUsage, address: string, isHeld: boolean, sinceMs: number): void {
  const before = usage.addresses.get(address) ?? { holders: 0, sinceMs: 0 };
  if (isHeld && before.holders === 0) usage.addressesHeld += 1;
  usage.addresses.set(address, {
    holders: before.holders + (isHeld ? 1 : 0),
    sinceMs: Math.max(before.sinceMs, sinceMs),
  });
}

/** Returns the first three octets of an address or subnet, such as "10.210.3". */
function prefixOf(address: string): string {
  return address.slice(0, address.lastIndexOf("."));
}

function emptyUsage(node: Node, status: NodeStatus | undefined): NodeUsage {
  return {
    node,
    status,
    cpus: 0,
    memoryBytes: 0,
    generic: new Map(),
    ids: new Map(),
    tasks: 0,
    byService: new Map(),
    settled: new Map(),
    finished: new Map(),
    refused: new Map(),
    byTemplate: new Map(),
    ports: [],
    addresses: new Map(),
    addressesHeld: 0,
    left: new Map(),
  };
}
