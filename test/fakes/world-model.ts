// Models a small cluster for planner tests. It provides builders for records, a manual clock, and agents that carry out
// their assignments one step at a time. All decisions come from the real planner.

import { expect } from "vitest";
import { asId, type IdSource, idSourceFrom, type NodeId, type TaskId } from "#core/base/ids.ts";
import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import { edgeLostAfterMs } from "#core/lease/leases.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { LEASE_MS } from "#core/model/nodes/lease.ts";
import type { Availability, EdgeSettings, Node, NodeStatus, Service, Task, TaskStatus } from "#core/model/records.ts";
import type { JobSpec } from "#core/model/services/job.ts";
import {
  type Dependency,
  isJobMode,
  type ServiceMode,
  type ServiceSpec,
  type TaskTemplate,
} from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import {
  applyChange,
  applyChanges,
  emptyState,
  type NodeMetrics,
  type MutableState,
  type AppliedGenerations,
  type Presence,
  versionKey,
  type World,
} from "#core/model/world.ts";
import { describeStep } from "#core/plan/describe-step.ts";
import { plan } from "#core/plan/plan.ts";
import { stepToChanges, type Step } from "#core/plan/tasks/step.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { advanceTask } from "./model-agents.ts";

const nextRunTime = createNextRunCalculator();

export const UPDATE: UpdatePolicy = {
  parallelism: 1,
  delayMs: 0,
  order: "stop-first",
  failureAction: "pause",
  maxFailureRatio: 0,
  monitorMs: 5_000,
};

/** A job that runs once per deploy, with a starting deadline of one hour and no timeout. */
export const JOB: JobSpec = {
  after: [],
  overlap: "forbid",
  startingDeadlineMs: 3_600_000,
  timeoutMs: 0,
  keptRuns: 3,
};

/** The restart policy for tasks that exit when their work is done. */
export const UNTIL_DONE = { condition: "on-failure", delayMs: 1_000, maxAttempts: 0, windowMs: 0 } as const;

export function template(
  changes: Partial<TaskTemplate> & { readonly image?: string; readonly volume?: string } = {},
): TaskTemplate {
  const { image = "web:v1", volume, ...rest } = changes;
  return {
    container: {
      image,
      pullPolicy: "missing",
      env: {},
      labels: {},
      mounts: volume === undefined ? [] : [{ kind: "volume", volume, target: "/data", readOnly: false }],
      stopGraceMs: 10_000,
      runtime: {},
    },
    resources: { limits: { cpus: 0, memoryBytes: 0, pids: 0 }, reservations: { cpus: 0, memoryBytes: 0, generic: {} } },
    placement: { constraints: [], spreadOver: [], maxPerNode: 0, platforms: [] },
    restart: { condition: "any", delayMs: 1_000, maxAttempts: 0, windowMs: 0 },
    health: {
      probe: { kind: "none" },
      intervalMs: 1_000,
      timeoutMs: 1_000,
      retries: 3,
      startPeriodMs: 0,
      startIntervalMs: 1_000,
    },
    ports: [],
    networks: [],
    settleMs: 1_000,
    onLeaseLost: "keep",
    ...rest,
  };
}

/** Returns the state after a coordinator's first start, which has only the cluster record. */
export function initialState(): MutableState {
  const state = emptyState();
  const record = { id: asId<"cluster">("cluster"), name: "test", createdAtMs: 0, addressPool: "10.210.0.0/16" };
  applyChange(state, { op: "put", kind: "cluster", record });
  return state;
}

/** The models created by the current test. After the test, each is checked for having reached a steady state. */
export const WORLDS: WorldModel[] = [];

export class WorldModel {
  readonly state: MutableState = initialState();
  readonly presence = new Map<NodeId, Presence>();
  /** Nodes that have not connected since the coordinator started. */
  readonly connecting = new Set<NodeId>();
  readonly leaving = new Set<NodeId>();
  /** The time of the last contact with each lost node. */
  readonly heardMs = new Map<NodeId, number>();
  /** The time at which each node that was lost has returned. */
  readonly returnedMs = new Map<NodeId, number>();
  nowMs = 1_000_000;
  failoverSuspended = false;
  routesGeneration = 0;
  readonly measured = new Map<NodeId, NodeMetrics>();
  readonly progress = new Map<NodeId, AppliedGenerations>();
  /** The time at which the planner asked to run again, even if nothing changes. */
  wakeAtMs: number | undefined;
  /** Images whose containers exit at once. */
  readonly broken = new Set<string>();
  /** Images that no registry has. */
  readonly missing = new Set<string>();
  /** Images whose limits the engine cannot change on a running container. */
  readonly rigid = new Set<string>();
  /** The descriptions of all plan steps so far. */
  readonly told: string[] = [];
  epoch = 1;
  readonly #ids: IdSource;

  constructor(seed = "world") {
    this.#ids = idSourceFrom(seed);
    WORLDS.push(this);
  }

  world(): World {
    const {
      state,
      presence,
      connecting,
      measured,
      progress: appliedGenerations,
      failoverSuspended,
      routesGeneration,
      nowMs,
    } = this;
    const [heardMs, leaving] = [new Map(this.heardMs), new Set(this.leaving)];
    const returnedMs = new Map(this.returnedMs);
    const unresponsiveMs = (id: NodeId): number => nowMs - (heardMs.get(id) ?? nowMs);
    return {
      state,
      presence,
      connecting,
      shuttingDown: leaving,
      unresponsiveMs,
      steadyContactMs: (id) => nowMs - (returnedMs.get(id) ?? 0),
      metrics: measured,
      appliedGenerations,
      failoverSuspended,
      routesGeneration,
      epoch: this.epoch,
    };
  }

  node(name: string, labels: Record<string, string> = {}): NodeId {
    const id = asId<"node">(name);
    const number = this.state.node.size + 1;
    const record: Node = {
      id,
      index: 1,
      name,
      address: { host: `10.0.${number >> 8}.${(number + 10) & 255}`, port: 22 },
      hostKey: "",
      agentKey: "",
      jump: [],
      labels,
      availability: "active",
      subnet: `10.${210 + (number >> 8)}.${number & 255}.0/24`,
      reserved: { cpus: 0, memoryBytes: 0, generic: {} },
      joinedAtMs: 0,
    };
    const status: NodeStatus = {
      id,
      bootId: "boot",
      agentVersion: "1",
      engineVersion: "1",
      engineLabels: {},
      platform: { os: "linux", arch: "x86_64" },
      kernel: "6",
      resources: { cpus: 4, memoryBytes: 8_000_000_000, generic: {} },
      lostAtMs: [],
      listeners: [{ protocol: "tcp", port: 22 }],
      protocol: PROTOCOL_VERSION,
      watchdog: {},
    };
    applyChanges(this.state, [
      { op: "put", kind: "node", record },
      { op: "put", kind: "nodeStatus", record: status },
    ]);
    this.presence.set(id, "ready");
    return id;
  }

  /** Adds an edge node. */
  edgeNode(name: string, site: string, settings: Partial<EdgeSettings> = {}): NodeId {
    const id = this.node(name);
    const node = this.state.node.get(id);
    if (node !== undefined)
      this.state.node.set(id, { ...node, edge: { site, meshKey: `key of ${name}`, ...settings } });
    return id;
  }

  /** Gives the node an old agent, by default an outdated one. */
  useOldAgent(id: NodeId, protocol = PREVIOUS_RELEASE.protocol - 1): void {
    const status = this.state.nodeStatus.get(id);
    if (status !== undefined) this.state.nodeStatus.set(id, { ...status, protocol });
  }

  availability(id: NodeId, availability: Availability): void {
    const node = this.state.node.get(id);
    if (node !== undefined) this.state.node.set(id, { ...node, availability });
  }

  /**
   * Marks the node as lost, as the presence loop does when its lease expires. Its containers keep running unobserved.
   */
  lose(id: NodeId): void {
    this.presence.set(id, "lost");
    const node = this.state.node.get(id);
    this.heardMs.set(id, this.nowMs - (node?.edge === undefined ? LEASE_MS : edgeLostAfterMs(leaseMsOf(node))));
    const status = this.state.nodeStatus.get(id);
    if (status === undefined) return;
    const lostAtMs = [...status.lostAtMs, this.nowMs].slice(-5);
    this.state.nodeStatus.set(id, { ...status, lastSeenAtMs: this.nowMs, lostAtMs });
  }

  /** Marks a lost node as ready again. */
  reconnect(id: NodeId): void {
    this.leaving.delete(id);
    this.presence.set(id, "ready");
    this.heardMs.delete(id);
    this.returnedMs.set(id, this.nowMs);
    const status = this.state.nodeStatus.get(id);
    if (status === undefined) return;
    const { lastSeenAtMs: _since, ...otherFields } = status;
    this.state.nodeStatus.set(id, otherFields);
  }

  volume(name: string): void {
    this.state.volume.set(name, {
      id: asId(name),
      index: 1,
      createdAtMs: 0,
      name,
      driver: "local",
      driverOpts: {},
      labels: {},
      external: false,
    });
  }

  /** Creates or changes a service as a deploy does. */
  deploy(
    name: string,
    mode: ServiceMode,
    from: TaskTemplate,
    update: Partial<UpdatePolicy> = {},
    job: Partial<JobSpec> = {},
    dependsOn: readonly Dependency[] = [],
  ): void {
    const id = asId<"service">(name);
    const known = this.state.service.get(id);
    const versions = [...this.state.serviceVersion.values()].filter((version) => version.serviceId === id);
    const number = Math.max(0, ...versions.map((version) => version.version)) + 1;
    const spec: ServiceSpec = {
      name,
      labels: {},
      mode,
      template: from,
      update: { ...UPDATE, ...update },
      rollback: UPDATE,
      ...(isJobMode(mode) ? { job: { ...JOB, ...job } } : {}),
      ...(dependsOn.length === 0 ? {} : { dependsOn }),
    };
    const templateHash = JSON.stringify(from);
    const record: Service = {
      id,
      index: (known?.index ?? 0) + 1,
      name,
      createdAtMs: known?.createdAtMs ?? this.nowMs,
      updatedAtMs: this.nowMs,
      mode,
      version: number,
      forceUpdateCount: known?.forceUpdateCount ?? 0,
      isRollback: false,
      changeReason: `image ${from.container.image}`,
      ...(isJobMode(mode) ? { job: known?.job ?? { suspended: false, requestedRunCount: 0 } } : {}),
      ...(known === undefined ? {} : { previousVersion: known.version }),
    };
    applyChanges(this.state, [
      { op: "put", kind: "service", record },
      {
        op: "put",
        kind: "serviceVersion",
        record: {
          id: versionKey(id, number),
          serviceId: id,
          version: number,
          spec,
          hash: templateHash,
          templateHash,
          createdAtMs: this.nowMs,
          stable: false,
        },
      },
    ]);
  }

  /** Simulates a user's request to pause, resume or promote the current rollout. */
  requestRollout(name: string, request: "pause" | "resume" | "promote"): void {
    const service = this.state.service.get(name);
    if (service === undefined) expect.fail(`there is no ${name}`);
    const { paused, promotions, resumes } = service.rolloutRequest ?? { paused: false, promotions: 0, resumes: 0 };
    const asked = {
      pause: { paused: true, promotions, resumes },
      resume: { paused: false, promotions, resumes: resumes + 1 },
      promote: { paused, promotions: promotions + 1, resumes },
    }[request];
    this.state.service.set(name, { ...service, rolloutRequest: asked });
  }

  /** Simulates a user's rollback to an earlier version. */
  rollBack(name: string, to: number): void {
    const service = this.state.service.get(name);
    if (service === undefined) expect.fail(`there is no ${name}`);
    const { rolloutRequest: _asked, isAutoRollback: _isAuto, version: previousVersion, ...otherFields } = service;
    const changeReason = `rolled back by request: version ${previousVersion} → ${to}`;
    this.state.service.set(name, { ...otherFields, version: to, previousVersion, isRollback: true, changeReason });
  }

  scale(name: string, replicas: number): void {
    const service = this.state.service.get(name);
    if (service !== undefined) this.state.service.set(name, { ...service, mode: { kind: "replicated", replicas } });
  }

  /** Plans once and applies the steps. `each` is called for every step before it is applied. */
  plan(each: (step: Step) => void = () => undefined): readonly Step[] {
    const { steps, wakeAtMs } = plan(this.world(), this.nowMs, this.#ids, nextRunTime);
    for (const step of steps) {
      each(step);
      this.told.push(describeStep(step, this.state));
      applyChanges(this.state, stepToChanges(step, this.state));
    }
    this.wakeAtMs = wakeAtMs;
    return steps;
  }

  /** Plans repeatedly until the plan is empty. */
  planUntilIdle(each: (step: Step) => void = () => undefined): void {
    for (let pass = 0; pass < 30; pass++) if (this.plan(each).length === 0) return;
    expect.fail(`the plan does not come to rest: ${this.told.slice(-5).join(" | ")}`);
  }

  /**
   * Advances every task on a reachable node by one step. A task becomes healthy once it has run for its minimum ready
   * time.
   */
  stepAgents(): void {
    for (const task of this.state.task.values())
      if (task.nodeId !== undefined && this.presence.get(task.nodeId) === "ready") advanceTask(this, task);
  }

  status(id: TaskId, changes: Partial<TaskStatus>): void {
    const known = this.state.taskStatus.get(id) ?? {
      id,
      state: "assigned",
      attempt: 1,
      reason: "",
      exhausted: false,
      stateAtMs: this.nowMs,
    };
    this.state.taskStatus.set(id, { ...known, stateAtMs: this.nowMs, ...changes });
  }

  /** Advances time in steps of half a second, running the planner and the agents in each step. */
  run(forMs: number, each: () => void = () => undefined): void {
    for (let passed = 0; passed < forMs; passed += 500) {
      this.planUntilIdle();
      each();
      this.stepAgents();
      each();
      this.nowMs += 500;
    }
    this.planUntilIdle();
  }

  tasks(name: string): Task[] {
    return [...this.state.task.values()].filter((task) => task.serviceId === asId(name));
  }

  live(name: string): Task[] {
    return this.tasks(name).filter((task) => task.desired === "running" && task.deregistration === undefined);
  }

  /** Returns the service's running tasks on nodes that are not lost. */
  running(name: string): Task[] {
    return this.tasks(name).filter(
      (task) =>
        this.state.taskStatus.get(task.id)?.state === "running" &&
        task.nodeId !== undefined &&
        this.presence.get(task.nodeId) !== "lost",
    );
  }
}
