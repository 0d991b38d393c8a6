// Tests how an agent starts services on a restored backup beside their tasks, and that nothing of a trial remains.

import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { trialName } from "#core/model/volumes/verification.ts";
import type { TrialStart } from "#core/protocol/verify-calls.ts";
import { createSubstitute, findOtherData } from "#workers/agent/trial/substitutes.ts";
import { Trials } from "#workers/agent/trial/trials.ts";
import { AgentWorld, socketsOf, taskAssignmentOf } from "../agent-world.ts";
import { LocalNode } from "../volumes/local-node.ts";

const NAME = trialName("v".repeat(25));
const GIB = 1024 ** 3;
const DATA = { kind: "volume", volume: "data", target: "/data", readOnly: false } as const;
const CHECKED = { health: { ...taskAssignmentOf(1).health, probe: { kind: "tcp", port: 80 } } } as const;

function writer(
  number: number,
  changes: Partial<TaskAssignment> = {},
  more: Partial<ContainerSpec> = {},
): TaskAssignment {
  return taskAssignmentOf(number, {
    container: { ...taskAssignmentOf(1).container, mounts: [DATA], ...more },
    ...changes,
  });
}

function scratchDisk(): LocalNode {
  const disk = new LocalNode("n1");
  onTestFinished(() => disk.remove());
  return disk;
}

class TrialNode {
  readonly disk = scratchDisk();
  readonly abort = new AbortController();
  readonly free = { memoryBytes: 4 * GIB, diskBytes: 4 * GIB };
  readonly world: AgentWorld;
  readonly trials: Trials;
  /** Whether the program of the trial listens, and passes its check. */
  isServing = true;
  liveListeners: readonly string[] = [];
  trialListeners: readonly string[] = ["any:80"];

  constructor(world: AgentWorld) {
    const { core, engine, clock } = world;
    const capacity = (free: number) => ({ free, total: 8 * GIB });
    const containersUsing = async () =>
      [...engine.containersById.values()].filter(({ labels }) => !labels["davit.task"]);
    this.world = world;
    this.trials = new Trials({
      core,
      engine,
      clock,
      clusterId: core.engineView.clusterLabel.replace(/.*=/, ""),
      volumes: { ...this.disk.volumes, containersUsing },
      probes: { probe: async () => ({ ok: this.isServing, output: "refused" }) },
      sockets: {
        listeners: () => socketsOf(this.isServing ? this.trialListeners : []),
        counters: () => undefined,
        connect: () => expect.fail("a trial connects to nothing"),
      },
      readResources: () => ({
        memoryBytes: capacity(this.free.memoryBytes),
        fileSystems: [{ path: "/", bytes: capacity(this.free.diskBytes), inodes: capacity(GIB) }],
      }),
      readOwnListeners: () => socketsOf(this.liveListeners),
      usedMemoryBytes: () => GIB,
    });
  }

  /** Calls `act` each second while a container of the trial runs. */
  async run(
    act?: (id: string, seconds: number) => unknown,
    startedBefore: string[] = [],
  ): Promise<readonly TrialStart[]> {
    const { engine, clock } = this.world;
    const before = [...engine.containersById.values()];
    const result = this.trials.during(NAME, async () => {
      await this.disk.volumes.create(NAME, {});
      return await this.trials.startServices({
        volume: "data",
        restoredVolume: NAME,
        startedBefore,
        signal: this.abort.signal,
      });
    });
    const ended = Promise.allSettled([result]);
    for (let seconds = 0; (await Promise.race([ended, setImmediate()])) === undefined;) {
      const container = engine.running.find(({ name }) => name === NAME);
      if (container !== undefined) act?.(container.id, seconds++);
      await clock.advance(1_000);
    }
    expect([...engine.containersById.values()]).toEqual(before);
    expect(await this.disk.volumes.list()).toEqual([]);
    return await result;
  }
}

async function nodeWith(...tasks: readonly TaskAssignment[]): Promise<TrialNode> {
  const world = await new AgentWorld().start();
  world.listeners = ["any:80"];
  world.engine.onExec = async () => 0;
  await world.assign(...tasks);
  await world.clock.advance(2_000);
  return new TrialNode(world);
}

test("a trial starts each service that writes to the volume once, and no reader, stopped task or one-off task", async () => {
  const node = await nodeWith(
    writer(1),
    writer(2),
    writer(3, { serviceName: "db", ...CHECKED }),
    writer(4, { serviceName: "reader" }, { mounts: [{ ...DATA, readOnly: true }] }),
    writer(5, { serviceName: "stopped", desired: "shutdown" }),
    writer(6, { serviceName: "shell", isOneOff: true }),
    writer(7, { serviceName: "waiting", onlyPrepare: true }),
  );
  expect(await node.run()).toMatchObject([
    { service: "db", kind: "started" },
    { service: "waiting", kind: "skipped", reason: "its own task is not ready" },
    { service: "web", kind: "started" },
  ]);
});

test("a program that ends just after it was ready has failed, and its output is reported", async () => {
  const node = await nodeWith(writer(1, CHECKED));
  const starts = await node.run((id, seconds) => seconds === 3 && node.world.engine.exit(id, 1, { output: "PANIC" }));
  expect(starts).toMatchObject([{ kind: "failed", reason: "it ended with exit code 1", lastOutput: "PANIC" }]);
});

test.each([
  ["refused", CHECKED],
  ["nothing listens on port 80", { awaits: { called: [80], declared: [] } }],
])(
  "a slow program fails a first trial with '%s', and gets more time once it has started before",
  async (text, rule) => {
    const node = await nodeWith(writer(1, rule));
    const serveLate = (_id: string, seconds: number): boolean => (node.isServing = seconds > 200);
    expect(await node.run(serveLate)).toMatchObject([
      { kind: "failed", reason: expect.stringContaining(text) as unknown },
    ]);
    expect(await node.run(serveLate, ["web"])).toMatchObject([{ kind: "started" }]);
  },
);

test.each([
  ["failed", "nowhere", ["any:3306"], []],
  ["failed", "only for SSH", ["any:22", "any:3306"], ["any:22"]],
  ["failed", "only with a temporary server", ["any:3306"], ["127.0.0.1:3306"]],
  ["started", "on the same ports", ["any:22", "any:3306"], ["any:22", "any:3306"]],
  ["started", "on its own address", ["10.210.1.10:3306"], ["127.0.0.1:3306"]],
  ["started", "on other random and local ports", ["any:41234", "127.0.0.1:9000"], ["any:50001"]],
])("a trial without a check has %s if its program listens %s", async (kind, _, live, trial) => {
  const node = await nodeWith(writer(1));
  node.liveListeners = live;
  node.trialListeners = trial;
  const reason: unknown = expect.stringContaining("it does not listen on port 3306, as the running service does");
  expect(await node.run()).toMatchObject([{ kind, ...(kind === "failed" && { reason }) }]);
});

test("a post_start hook that fails makes the start of a trial fail", async () => {
  const node = await nodeWith(writer(1, {}, { postStart: [{ argv: ["migrate"], env: {} }] }));
  node.world.engine.onExec = async () => 3;
  expect(await node.run()).toMatchObject([{ kind: "failed", reason: "post_start hook migrate: exit code 3" }]);
});

test.each<[string, (node: TrialNode, id: string) => unknown]>([
  ["almost no memory", ({ free }) => (free.memoryBytes = 1)],
  ["little or no space", ({ free }) => (free.diskBytes = 1)],
  ["more memory than the node can spare", ({ world }, id) => world.engine.exit(id, 137, { oomKilled: true })],
  ["its container was removed", ({ world }, id) => world.engine.removeOutside(id)],
])("a trial that ends with '%s' says nothing against the backup", async (text, act) => {
  const node = await nodeWith(writer(1));
  const starts = await node.run((id) => act(node, id));
  expect(starts).toMatchObject([{ kind: "skipped", reason: expect.stringContaining(text) as unknown }]);
});

test("a trial ends and leaves nothing when the coordinator's connection ends", async () => {
  const node = await nodeWith(writer(1, {}, { mounts: [DATA, { ...DATA, volume: "dumps", target: "/dumps" }] }));
  await expect(node.run(() => node.abort.abort(new Error("closed")))).rejects.toThrow("closed");
});

test("the removal of leftovers spares a trial that is under way", async () => {
  const node = await nodeWith(writer(1));
  expect(await node.run(() => node.trials.removeLeftovers())).toMatchObject([{ kind: "started" }]);
});

test("the leftovers of a trial are removed once Docker answers, and a stack's volume of a similar name stays", async () => {
  const { world, disk, trials } = await nodeWith();
  for (const name of [NAME, `${NAME}-0`, "davit-trial-shop_data"]) await disk.volumes.create(name, {});
  world.engine.addContainer({ id: "left", name: NAME, labels: {}, state: "running", imageId: "" });
  world.engine.fail("removeContainer", "unreachable", "Docker is starting");
  await trials.removeLeftovers();
  world.engine.heal("removeContainer");
  await world.clock.advance(10_000);
  expect([disk.sh("ls volumes"), world.engine.running]).toEqual(["davit-trial-shop_data", []]);
});

test("the removal of leftovers spares somebody else's container on the volume of a trial", async () => {
  const { world, disk, trials } = await nodeWith();
  await disk.volumes.create(NAME, {});
  world.engine.addContainer({ id: "own", name: "own", labels: {}, state: "running", imageId: "" });
  await trials.removeLeftovers();
  expect(world.engine.running).toHaveLength(1);
});

test("with other data, a start counts only if the program has written to the restored files and nowhere else", async () => {
  const disk = scratchDisk();
  disk.sh("mkdir -p volumes/{restored,other}/_data; touch -d @1 volumes/{restored,other}/_data/old");
  const find = () => findOtherData(disk.volumes, "restored", [{ kind: "empty", name: "other", target: "/db" }], 5_000);
  expect(await findOtherData(disk.volumes, "restored", [], 5_000)).toBeUndefined();
  expect(await find()).toBe("it wrote to none of the restored files, and may keep its data in /db");
  disk.sh("touch volumes/restored/_data/pid");
  expect(await find()).toBeUndefined();
  disk.sh("touch volumes/other/_data/table");
  expect(await find()).toBe("it also keeps data in /db, which this backup does not hold");
});

test("the substitute for a volume with configuration has its files", async () => {
  const disk = scratchDisk();
  disk.sh("mkdir -p volumes/conf/_data; echo on > volumes/conf/_data/.settings");
  const substitute = { kind: "copy", name: "copy", source: "conf" } as const;
  await createSubstitute({ volumes: disk.volumes, clusterId: "c" }, substitute, new AbortController().signal);
  expect(disk.sh("cat volumes/copy/_data/.settings")).toBe("on");
});
