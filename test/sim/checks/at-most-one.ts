// Checks invariant S3: a service that must never run twice never has containers of one slot on two hosts. Overlaps with
// a suspended machine are only counted, because it cannot stop anything. The watchdog must not have to kill a task that
// a working agent could have stopped. A replacement is placed only after the old task's end is saved or reported by its
// node, and has a higher fencing token. No task uses a volume while a task with a lease still uses its old data.

import { asId } from "#core/base/ids.ts";
import type { Change, Task, TaskStatus } from "#core/model/records.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { EngineChecks } from "./engine-checks.ts";
import type { ViolationRecorder } from "./violation.ts";

/** The watchdog of a suspended machine has run within this time after the machine resumes. */
const RESUME_GRACE_MS = 2_000;
/** A paused virtual machine runs its tasks for the rest of the longest lease and grace period. */
const LONGEST_LEASE_MS = 60_000;
/** How long an engine can stay busy after a fault: its longest call, apart from starts and pulls. */
const RECOVERY_MS = 60_000;

export class AtMostOneChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #engines: EngineChecks;
  /** Containers that an agent has asked its engine to stop. */
  readonly #stopping = new Set<SimContainer>();
  /** How often two containers overlapped because one of their machines was suspended. */
  frozen = 0;
  /** How often a task was recreated on another host, and how often the watchdog had to kill one. */
  handovers = 0;
  fences = 0;
  readonly #lastOn = new Map<string, Host>();
  readonly #lastTokens = new Map<string, bigint>();
  readonly #placedIds = new Set<string>();

  constructor(findings: ViolationRecorder, cluster: Cluster, engines: EngineChecks) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#engines = engines;
  }

  override containerStarted(host: Host, container: SimContainer): void {
    const work = container.request?.task;
    if (work?.leaseMs === undefined || work.slot === 0) return;
    const slot = slotOf(container);
    const before = this.#lastOn.get(slot);
    if (before !== undefined && before !== host) {
      this.handovers += 1;
      this.#findings.count("S3 start on another host");
    }
    this.#lastOn.set(slot, host);
    if (this.#findings.exempts("S3 host given up", this.#engines.givenUp.has(host))) return;
    for (const other of this.#cluster.nodes) {
      if (other === host || this.#engines.givenUp.has(other)) continue;
      const twin = other.engine.running.find((one) => one.request?.task.leaseMs !== undefined && slotOf(one) === slot);
      if (twin === undefined) continue;
      if (this.#findings.exempts("S3 machine stood still", this.#wasSuspended(host) || this.#wasSuspended(other)))
        this.frozen += 1;
      else
        this.#findings.report(
          "S3",
          `${container.name} starts on ${host.name}, and ${twin.name} runs on ${other.name}: one of the two at most may`,
        );
    }
  }

  /** Checks that tokens rise in the order in which the placements are saved. */
  override commitPersisted(_coordinating: RunningCoordinator, { changes }: Commit): void {
    for (const change of changes) {
      if (change.op !== "put" || change.kind !== "task" || change.record.fencingToken === undefined) continue;
      const { id, serviceId, slot, fencingToken } = change.record;
      if (slot === 0 || this.#placedIds.has(id)) continue;
      const key = `${serviceId}/${slot}`;
      const previous = this.#lastTokens.get(key) ?? 0n;
      this.#findings.check(
        "S3 fencing token",
        BigInt(fencingToken) > previous,
        () => `the token ${fencingToken} follows ${previous}`,
      );
      this.#placedIds.add(id);
      this.#lastTokens.set(key, BigInt(fencingToken));
    }
  }

  override commitSubmitted(coordinating: RunningCoordinator, { changes }: Commit): void {
    const { state } = coordinating.queue;
    const told = new Map<string, TaskStatus>();
    const isThere = (id: string): boolean =>
      state.node.get(asId(id))?.confirmedDeadAtMs === undefined &&
      state.node.has(asId(id)) &&
      // A user may remove the node in the same commit.
      !changes.some((one) => one.kind === "node" && removesNode(one, id));
    for (const change of changes) {
      if (change.op !== "put") continue;
      if (change.kind === "taskStatus") told.set(change.record.id, change.record);
      if (change.kind !== "task" || change.record.nodeId === undefined) continue;
      const task = change.record;
      if (state.task.get(task.id)?.nodeId !== undefined || !hasTaskLease(state, changes, task)) continue;
      const before = [...state.task.values()].find(
        (one) =>
          one.id !== task.id &&
          one.serviceId === task.serviceId &&
          one.slot === task.slot &&
          one.desired === "running" &&
          one.nodeId !== undefined &&
          isThere(one.nodeId) &&
          hasTaskLease(state, changes, one) &&
          !isExhausted(told.get(one.id) ?? state.taskStatus.get(one.id)),
      );
      const name = state.service.get(task.serviceId)?.name ?? task.serviceId;
      this.#findings.check(
        "S3 given up before replaced",
        before === undefined || task.slot === 0,
        () => `${name}.${task.slot} is placed, and that the one before it is given up is not durable`,
      );
    }
  }

  #wasSuspended({ frozenMs, clock }: Host): boolean {
    return clock.hasStoodStillWithin(LONGEST_LEASE_MS) || this.#cluster.simulation.nowMs < frozenMs + RESUME_GRACE_MS;
  }

  override engineCalled(_host: Host, what: string, container: SimContainer): void {
    if (what === "stop" || what === "kill") this.#stopping.add(container);
  }

  override watchdogKilled(host: Host, container: SimContainer, leaseEndedBootMs: number): void {
    this.fences += 1;
    const { nowMs } = this.#cluster.simulation;
    const sinceMs = nowMs - (host.clock.bootMs() - leaseEndedBootMs) / host.clock.rate;
    // Blame the agent only if it and its engine had been working undisturbed for some time.
    const isFree =
      host.core !== undefined &&
      host.core.assignments.version !== undefined &&
      host.engine.daemon.isAlive &&
      host.engine.trouble.hangs < 1 &&
      Math.max(host.disturbedMs, host.frozenMs, host.engine.troubledMs, container.startedMs ?? 0) + RECOVERY_MS <
        sinceMs;
    this.#findings.check(
      "S3 agent before watchdog",
      this.#findings.exempts("S3 agent disturbed", !isFree) || this.#stopping.has(container),
      () => `the lease of ${container.name} on ${host.name} was over, and its agent did not stop it`,
    );
  }
}

/** The part of S3 for the simulation of volumes. After a restore of the coordinator it checks nothing. */
export class OldWriterCheck extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  /** The hosts of which a user has said that they are off. */
  readonly #givenUp = new Set<string>();
  #wasRestored = false;

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
  }

  override commitSubmitted({ queue }: RunningCoordinator, { changes }: Commit): void {
    for (const { id } of this.#cluster.nodes)
      if (changes.some((change) => change.kind === "node" && removesNode(change, id))) this.#givenUp.add(id);
    this.#wasRestored ||= queue.state.restoreWait.size > 0;
  }

  override containerStarted(host: Host, { name, request }: SimContainer): void {
    if (this.#findings.exempts("S3 coordinator restored", this.#wasRestored) || this.#givenUp.has(host.id)) return;
    const volumes = new Set(request?.task.volumes.map((volume) => volume.name));
    const isOldWriter = ({ request: old }: SimContainer): boolean =>
      old?.task.leaseMs !== undefined && old.task.volumes.some((volume) => volumes.has(volume.name));
    // A task without a lease may start again on old data, because its node cannot know that the data was given up.
    // That includes the task of a removed service, which stays assigned until it has left the routes.
    const { task: tasks, service: services } = this.#cluster.state;
    const task = tasks.get(request?.task.taskId ?? "");
    if (task?.desired !== "running" || !services.has(task.serviceId)) return;
    for (const other of this.#cluster.nodes) {
      const writer = other === host || this.#givenUp.has(other.id) ? undefined : other.engine.running.find(isOldWriter);
      this.#findings.check(
        "S3 old writer",
        writer === undefined,
        () => `${name} starts on ${host.name}, and ${writer?.name} uses old data on ${other.name}`,
      );
    }
  }
}

function slotOf(container: SimContainer): string {
  return `${container.labels["davit.service.id"]}/${container.labels["davit.slot"]}`;
}

/** Whether the task's version says that it must never run twice. The version may be created in the same commit. */
function hasTaskLease(state: State, changes: readonly Change[], { serviceId, specVersion }: Task): boolean {
  const key = versionKey(serviceId, specVersion);
  const made = changes.findLast(
    (change) => change.op === "put" && change.kind === "serviceVersion" && change.record.id === key,
  );
  const isMade = made?.op === "put" && made.kind === "serviceVersion";
  const version = isMade ? made.record : state.serviceVersion.get(key);
  return version?.spec.template.onLeaseLost === "stop";
}

function removesNode(change: Extract<Change, { kind: "node" }>, id: string): boolean {
  if (change.op === "delete") return change.id === id;
  return change.record.id === id && change.record.confirmedDeadAtMs !== undefined;
}

function isExhausted(status: TaskStatus | undefined): boolean {
  return status?.exhausted === true;
}
