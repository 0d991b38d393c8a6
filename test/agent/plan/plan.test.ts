// Property tests of the agent's planner. For any stored state and any containers, planning converges, states only
// advance within an attempt, and foreign containers are left alone. The whole agent is also tested under random faults.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { stateRank } from "#core/assignments/merge-status.ts";
import type { TaskId } from "#core/base/ids.ts";
import type { DesiredState, TaskStatus } from "#core/model/records.ts";
import { firstRun } from "#workers/agent/plan/base/transitions.ts";
import {
  describeOperation,
  type PlanInput,
  type ObservedContainer,
  type TaskRun,
} from "#workers/agent/plan/base/types.ts";
import { planAgent } from "#workers/agent/plan/plan-agent.ts";
import { AgentWorld, CLUSTER_ID, IMAGE, NODE, NODE_ID, taskId, taskAssignmentOf } from "../agent-world.ts";

const NOW_MS = 1_800_000_000_000;
const NUMBERS = [1, 2, 3] as const;
const DESIRED: readonly DesiredState[] = ["running", "shutdown", "remove"];

type Pick = { readonly number: number };
const anyContainer: fc.Arbitrary<ObservedContainer> = fc
  .record({
    number: fc.constantFrom(...NUMBERS, 9),
    attempt: fc.integer({ min: 1, max: 4 }),
    owner: fc.constantFrom("ours", "other", "none"),
    state: fc.constantFrom("created", "running", "exited", "dead", "removing", "paused"),
    exitCode: fc.constantFrom(0, 1, 137, 143, 255),
    isExamined: fc.boolean(),
    isExitUnobserved: fc.boolean(),
    key: fc.uuid(),
  })
  .map(({ number, attempt, owner, state, exitCode, isExamined, isExitUnobserved, key }) => ({
    id: `${owner}-${key}`,
    name: key,
    imageId: "",
    state: state as ObservedContainer["state"],
    labels:
      owner === "none"
        ? {}
        : {
            "davit.cluster": owner === "ours" ? CLUSTER_ID : "o".repeat(25),
            "davit.task": taskId(number),
            "davit.attempt": String(attempt),
          },
    ...(state === "exited" || state === "dead" ? { exitCode } : {}),
    ...(isExamined ? { examined: { lastOutput: "bye" } } : {}),
    ...(isExitUnobserved ? { isExitUnobserved: true } : {}),
  }));

const anyRun: fc.Arbitrary<TaskRun> = fc
  .record({
    number: fc.constantFrom(...NUMBERS, 8),
    attempt: fc.integer({ min: 1, max: 4 }),
    state: fc.constantFrom("accepted", "preparing", "ready", "starting", "running", "failed", "rejected", "complete"),
    exhausted: fc.boolean(),
    hasContainer: fc.boolean(),
    bootId: fc.constantFrom("boot-1", "boot-0"),
    retryInMs: fc.constantFrom(-5_000, 0, 5_000),
  })
  .map(({ number, attempt, state, exhausted, hasContainer, bootId, retryInMs }) => {
    const run = firstRun(taskId(number), bootId, NOW_MS - 10_000);
    const status = { ...run.status, attempt, state: state as TaskStatus["state"] };
    const isEnded = ["failed", "rejected", "complete"].includes(state);
    return {
      ...run,
      status: {
        ...status,
        exhausted: isEnded && exhausted,
        ...(hasContainer ? { containerId: `ours-${number}` } : {}),
      },
      ...(isEnded && !exhausted ? { retryAtMs: NOW_MS + retryInMs } : {}),
    };
  });

const anyInput: fc.Arbitrary<PlanInput> = fc
  .record({
    desired: fc.array(fc.constantFrom(...DESIRED, "absent"), { minLength: 3, maxLength: 3 }),
    containers: fc.uniqueArray(anyContainer, {
      maxLength: 6,
      selector: (each) => `${each.labels["davit.task"]}/${each.labels["davit.attempt"]}/${each.id.slice(0, 5)}`,
    }),
    runs: fc.uniqueArray(anyRun, { maxLength: 4, selector: (run) => run.status.id }),
    known: fc.uniqueArray(anyRun, { maxLength: 4, selector: (run) => run.status.id }),
    hasImage: fc.boolean(),
    condition: fc.constantFrom("any", "on-failure", "none"),
  })
  .map(({ desired, containers, runs, known, hasImage, condition }) => ({
    clusterId: CLUSTER_ID,
    nodeId: NODE_ID,
    node: NODE,
    tasks: new Map(
      NUMBERS.flatMap((number, index) => {
        const wanted = desired[index];
        if (wanted === undefined || wanted === "absent") return [];
        const restart = { condition, delayMs: 1_000, maxAttempts: 0, windowMs: 0 } as const;
        return [[taskId(number), taskAssignmentOf(number, { desired: wanted, restart })] as const];
      }),
    ),
    runs: new Map(runs.map((run) => [run.status.id, run])),
    knownStatusOf: (id: TaskId) => known.find(({ status }) => status.id === id)?.status,
    containers,
    images: new Map(hasImage ? [[IMAGE, { kind: "present", hasHealthCheck: false } as const]] : []),
    downloads: new Map(),
    volumes: new Map(),
    bridge: { kind: "present", subnet: NODE.subnet, containerCount: 0, atMs: NOW_MS } as const,
    canCountConnections: false,
    connections: new Map(),
    network: { isConfiguredFor: () => true, waitReason: "" },
    storedConfigs: new Set<string>(),
    failedConfigs: new Map(),
    isConnected: true,
    healthResults: new Map(),
    busyResourceKeys: new Set<string>(),
    stoppingContainerIds: new Set<string>(),
    dataWaitReason: () => undefined,
    leaseLeftMs: () => 0,
    watchdog: { problem: () => undefined, hasKilled: () => false },
    undisturbedMs: Infinity,
    isProcessAlive: () => true,
    portScanOf: () => undefined,
    routeAnswerOf: () => undefined,
    ignoresSignal: () => false,
    describePortOwner: () => undefined,
    routesOf: () => undefined,
    readinessOf: () => "ready" as const,
    reboot: undefined,
    bootId: "boot-1",
    nowMs: NOW_MS,
  }));

/** Returns the input with the plan's task records applied, but none of its operations executed. */
function withPlanApplied(input: PlanInput, plan: ReturnType<typeof planAgent>): PlanInput {
  const runs = new Map(input.runs);
  for (const run of plan.runs) runs.set(run.status.id, run);
  for (const id of plan.removedTaskIds) runs.delete(id);
  return { ...input, runs };
}

function expectForward(before: TaskStatus | undefined, after: TaskStatus): void {
  if (before === undefined) return;
  expect(after.attempt).toBeGreaterThanOrEqual(before.attempt);
  if (after.attempt === before.attempt)
    expect(stateRank(after.state), `${before.state} → ${after.state}`).toBeGreaterThanOrEqual(stateRank(before.state));
}

describe("the agent's planner", () => {
  test("when a restored coordinator reassigns a failed task that was already shut down, the agent sets no timer for that task", async () => {
    const [anyState = expect.fail("no input")] = await fc.sample(anyInput, { seed: 1, numRuns: 1 });
    const first = firstRun(taskId(1), "boot-1", NOW_MS - 10_000);
    const run: TaskRun = { ...first, status: { ...first.status, state: "failed" }, retryAtMs: NOW_MS - 5_000 };
    const tasks = (desired: DesiredState): PlanInput["tasks"] =>
      new Map([[taskId(1), taskAssignmentOf(1, { desired })]]);
    const input = { ...anyState, containers: [], runs: new Map([[taskId(1), run]]), tasks: tasks("shutdown") };
    const shutDown = withPlanApplied(input, planAgent(input));
    expect(planAgent({ ...shutDown, tasks: tasks("running") }).replanAtMs).toBeUndefined();
  });

  test("the agent's reconciliation converges: after a few rounds, its plan stays the same and changes no more records", async () => {
    await fc.assert(
      fc.property(anyInput, (first) => {
        let input = first;
        for (let pass = 0; pass < 8; pass++) {
          const plan = planAgent(input);
          if (plan.runs.length === 0 && plan.removedTaskIds.length === 0) {
            expect(planAgent(input)).toEqual(plan);
            return;
          }
          for (const run of plan.runs) expectForward(input.runs.get(run.status.id)?.status, run.status);
          input = withPlanApplied(input, plan);
        }
        expect.fail("it still changes runs after eight passes");
      }),
      { numRuns: 2_000 },
    );
  });

  test("the agent plans operations only on its own cluster's containers, at most one per target, and none while another operation runs on that target", async () => {
    await fc.assert(
      fc.property(anyInput, fc.subarray([...NUMBERS]), (input, busyNumbers) => {
        const busy = new Set(busyNumbers.map((number) => `task/${taskId(number)}`));
        const { operations } = planAgent({ ...input, busyResourceKeys: busy });
        for (const operation of operations) {
          if ("containerId" in operation) expect(operation.containerId).toMatch(/^ours-/);
          expect(busy.has(operation.resourceKey), describeOperation(operation)).toBe(false);
        }
        expect(new Set(operations.map((operation) => operation.resourceKey)).size).toBe(operations.length);
      }),
      { numRuns: 1_000 },
    );
  });

  test("the agent's plan never creates or starts a container for a task that already has a running one or should stop", async () => {
    await fc.assert(
      fc.property(anyInput, (input) => {
        for (const operation of planAgent(input).operations) {
          if (operation.kind !== "create" && operation.kind !== "start") continue;
          expect(input.tasks.get(operation.taskId)?.desired).toBe("running");
          const up = input.containers.filter(
            (container) =>
              container.state === "running" &&
              container.labels["davit.task"] === operation.taskId &&
              container.labels["davit.cluster"] === CLUSTER_ID,
          );
          expect(up).toEqual([]);
        }
      }),
      { numRuns: 1_000 },
    );
  });

  test("until the agent has received its task assignments, it plans no operation, whatever containers exist", async () => {
    await fc.assert(
      fc.property(anyInput, (input) => {
        expect(planAgent({ ...input, node: undefined })).toMatchObject({
          operations: [],
          runs: [],
          removedTaskIds: [],
        });
      }),
    );
  });
});

type Fault =
  | ({ readonly kind: "exit"; readonly code: number } & Pick)
  | ({ readonly kind: "vanish" } & Pick)
  | ({ readonly kind: "desire"; readonly desired: DesiredState } & Pick)
  | { readonly kind: "restart" | "reboot" | "engine" | "loseImage" | "stepWall" }
  | { readonly kind: "wait"; readonly forMs: number };

const anyNumber = fc.constantFrom(...NUMBERS);
const anyFault: fc.Arbitrary<Fault> = fc.oneof(
  fc.record({ kind: fc.constant("exit" as const), number: anyNumber, code: fc.constantFrom(0, 1, 137) }),
  fc.record({ kind: fc.constant("vanish" as const), number: anyNumber }),
  fc.record({ kind: fc.constant("desire" as const), number: anyNumber, desired: fc.constantFrom(...DESIRED) }),
  fc.record({ kind: fc.constantFrom("restart", "reboot", "engine", "loseImage", "stepWall") }),
  fc.record({ kind: fc.constant("wait" as const), forMs: fc.constantFrom(0, 100, 2_000, 70_000) }),
);

class FaultInjector {
  readonly world = new AgentWorld();
  readonly #desired = new Map<number, DesiredState>(NUMBERS.map((number) => [number, "running"]));
  readonly #last = new Map<TaskId, TaskStatus>();

  async begin(): Promise<void> {
    this.world.engine.registryImages.add(IMAGE);
    await this.world.start();
    await this.#assignAll();
  }

  desired(number: number): DesiredState {
    return this.#desired.get(number) ?? "running";
  }

  async inject(fault: Fault): Promise<void> {
    const { world } = this;
    switch (fault.kind) {
      case "exit":
      case "vanish": {
        const up = world.engine.running.find((each) => each.labels["davit.task"] === taskId(fault.number));
        if (up === undefined) return;
        if (fault.kind === "vanish") world.engine.removeOutside(up.id);
        else world.engine.exit(up.id, fault.code);
        break;
      }
      case "desire":
        // like the coordinator, never move a desired state backwards
        if (DESIRED.indexOf(fault.desired) < DESIRED.indexOf(this.desired(fault.number))) return;
        this.#desired.set(fault.number, fault.desired);
        await this.#assignAll();
        break;
      case "restart":
        await world.stop();
        await world.start();
        break;
      case "reboot":
        await world.reboot();
        break;
      case "engine":
        world.engine.disconnect();
        break;
      case "loseImage":
        world.engine.localImages.clear();
        break;
      case "stepWall":
        world.clock.stepWall(-3_600_000);
        break;
      case "wait":
        await world.clock.advance(fault.forMs);
    }
    await world.clock.advance(10);
    this.check();
  }

  check(): void {
    const { world } = this;
    for (const number of NUMBERS) {
      const id = taskId(number);
      expect(world.engine.running.filter((each) => each.labels["davit.task"] === id).length).toBeLessThanOrEqual(1);
      const status = world.core.runs.all.get(id)?.status;
      if (status === undefined) continue;
      expectForward(this.#last.get(id), status);
      this.#last.set(id, status);
    }
  }

  #assignAll(): Promise<void> {
    return this.world.assign(...NUMBERS.map((number) => taskAssignmentOf(number, { desired: this.desired(number) })));
  }
}

describe("the agent under random faults", () => {
  test("under random faults each task has at most one running container, its state only advances, and the agent converges to its assignments", async () => {
    await fc.assert(
      fc.property(fc.array(anyFault, { maxLength: 25 }), async (faults) => {
        const storm = new FaultInjector();
        await storm.begin();
        for (const fault of faults) await storm.inject(fault);
        const { world } = storm;
        await world.clock.advance(200_000);
        storm.check();
        for (const number of NUMBERS) {
          const status = world.status(number);
          const up = world.engine.running.filter((each) => each.labels["davit.task"] === taskId(number)).length;
          if (storm.desired(number) === "running") expect([status?.state, up]).toEqual(["running", 1]);
          else expect(up).toBe(0);
          if (storm.desired(number) === "shutdown") expect(["shutdown", "failed", "complete"]).toContain(status?.state);
          if (storm.desired(number) === "remove") expect(status).toBeUndefined();
        }
        const { calls } = world.engine;
        const before = calls.length;
        await world.clock.advance(200_000);
        expect(calls.slice(before).filter((call) => !/^(listContainers|ping)/.test(call))).toEqual([]);
        await world.stop();
      }),
      { numRuns: 150 },
    );
  }, 60_000);
});
