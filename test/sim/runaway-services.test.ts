// Simulates services that use up the disk or the memory of their host, beside others that must not notice.

import { describe, expect, test } from "vitest";
import { restartService } from "#core/commands/services/services.ts";
import { startService, stopService } from "#core/commands/services/stop-start.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { memoryProblems } from "#core/problems/growth.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { type Appetite, DISK_MIB, MIB, SimUsage } from "./fakes/sim-usage.ts";
import { Cluster } from "./world/cluster.ts";

const MINUTE = 60_000;
const { container, resources, restart } = template();

/** Returns the growth by `perSecond`, which begins after `afterSeconds`. */
const growing =
  (first: number, perSecond: number, afterSeconds = 90, most = Infinity) =>
  (seconds: number) =>
    Math.min(most, first + Math.max(0, seconds - afterSeconds) * perSecond);

/** The host has 2,000 MiB of disk and 1,000 MiB of memory. */
function start(services: Readonly<Record<string, Appetite & ServiceChanges>>, nodes = 1) {
  const cluster = new Cluster({ seed: "runaway", nodes });
  const host = cluster.nodes[0] ?? expect.fail("there is a node");
  const usage = (host.usage = new SimUsage(host.engine));
  cluster.start();
  cluster.run(20_000);
  for (const [name, appetite] of Object.entries(services)) usage.appetites.set(`shop_${name}`, appetite);
  const specs = Object.entries(services).map(([name, changes]) => serviceOf("shop", name, { replicas: 1, ...changes }));
  void cluster.machine.command(deployStack(stackOf("shop", specs)));
  cluster.run(20_000);
  const tasksOf = (name: string) =>
    [...cluster.state.task.values()].filter(
      ({ serviceId }) => cluster.state.service.get(serviceId)?.name === `shop_${name}`,
    );
  const statusOf = (name: string) => cluster.state.taskStatus.get(tasksOf(name).at(-1)?.id ?? "");
  const lowest = { disk: Infinity, memory: Infinity };
  const run = (ms: number, each = () => {}) => {
    for (let doneMs = 0; doneMs < ms; doneMs += 100) {
      each();
      cluster.run(100);
      lowest.disk = Math.min(lowest.disk, usage.freeDisk);
      lowest.memory = Math.min(lowest.memory, usage.freeMemory);
    }
  };
  const ended = () =>
    Object.keys(services).filter((name) => statusOf(name)?.attempt !== 1 || statusOf(name)?.state !== "running");
  return {
    cluster,
    host,
    usage,
    run,
    lowest,
    tasksOf,
    statusOf,
    ended,
    growth: () => cluster.state.nodeStatus.get(host.id)?.growth,
  };
}

describe("the disk", () => {
  const LOG = { files: growing(0, 14), template: { restart: { ...restart, maxAttempts: 1 } } };

  test("a task whose own files fill the disk is stopped, keeps them also over a reboot, and a restart deletes them", () => {
    const { cluster, host, usage, run, lowest, tasksOf, statusOf, ended, growth } = start({
      log: LOG,
      old: { files: () => 900 },
    });
    run(4 * MINUTE);
    expect([ended(), lowest.disk > 20, usage.freeDisk < 160]).toEqual([["log"], true, true]);
    expect(statusOf("log")).toMatchObject({
      state: "failed",
      failureCause: "disk_full",
      reason: expect.stringContaining("/var/app.log"),
    });
    expect(growth()?.disk).toMatchObject({ service: "shop_log", kind: "container" });
    host.powerOff();
    host.powerOn();
    usage.appetites.set("shop_old", {});
    usage.appetites.set("shop_log", {});
    run(2 * MINUTE);
    expect([tasksOf("log").length, statusOf("log")?.state, usage.freeDisk < 160]).toEqual([1, "failed", true]);
    void cluster.machine.command(restartService({ ref: "shop_log" }));
    run(20_000);
    expect([statusOf("log")?.healthy, usage.freeDisk, growth()]).toEqual([true, 900, undefined]);
  });

  test("a task that was stopped for the disk starts again with its files once there is room", () => {
    const { usage, run, tasksOf, statusOf } = start({ log: LOG });
    usage.otherFiles = 1_000;
    run(4 * MINUTE);
    expect(statusOf("log")?.state).toBe("failed");
    usage.otherFiles = 0;
    run(20_000);
    expect([tasksOf("log").length, statusOf("log")?.healthy, usage.freeDisk < 1_200]).toEqual([1, true, true]);
  });

  test("a task that was stopped for the disk does not go on to another node", () => {
    const { cluster, run, tasksOf, statusOf } = start({ log: LOG }, 2);
    run(20 * MINUTE);
    expect([tasksOf("log").length, statusOf("log")?.state]).toEqual([1, "failed"]);
    expect(cluster.nodes.flatMap(({ engine }) => engine.running)).toEqual([]);
  });

  test("a stopped service keeps its large files, until it runs on another node", () => {
    const { cluster, host, usage, run, tasksOf } = start({ log: LOG }, 2);
    run(4 * MINUTE);
    void cluster.machine.command(stopService({ ref: "shop_log" }));
    run(MINUTE);
    expect(usage.freeDisk).toBeLessThan(160);
    void cluster.machine.command(startService({ ref: "shop_log" }));
    run(8_000);
    expect([tasksOf("log").map(({ nodeId }) => nodeId === host.id), usage.freeDisk]).toEqual([[true, false], 1_800]);
  });

  test("a volume that has filled the disk stays named while its service is stopped", () => {
    const { cluster, usage, run, growth } = start({ db: { volume: "data" } });
    run(4 * MINUTE, () => void (usage.volume += Math.min(1, usage.freeDisk)));
    void cluster.machine.command(stopService({ ref: "shop_db" }));
    run(MINUTE);
    expect(growth()?.disk).toMatchObject({ service: "shop_db", kind: "volume" });
  });

  test.each([14, 300])("an import of 80 percent of the disk at %d MiB a second is not touched", (perSecond) => {
    const { run, ended, growth } = start({ import: { files: growing(0, perSecond, 30, 0.8 * DISK_MIB) } });
    run(3 * MINUTE);
    expect([ended(), growth()?.disk?.service]).toEqual([[], "shop_import"]);
  });

  test.each([
    ["volume", { service: "shop_db", kind: "volume", name: "data" }],
    ["otherFiles", undefined],
  ] as const)(
    "no task is stopped, not even one with large old files, if the disk is filled by: %s",
    (filler, named) => {
      const { usage, run, ended, growth } = start({ old: { files: () => 1_100 }, db: { volume: "data" } });
      run(2 * MINUTE, () => void (usage[filler] += Math.min(1, usage.freeDisk)));
      expect([usage.freeDisk, ended()]).toEqual([0, []]);
      expect(growth()?.disk).toEqual(named && expect.objectContaining(named));
    },
  );

  test("a disk that does not change is not measured again", () => {
    const { usage, run } = start({ old: { files: () => 1_700 } });
    const before = usage.measurements;
    run(5 * MINUTE);
    expect(usage.measurements).toBe(before);
  });
});

describe("the memory", () => {
  const DATABASE = { program: "postgres", memory: () => 450 };

  test.each([0.5, 40, 150])(
    "a leak of %d MiB a second is ended before the memory runs out, and not the larger tasks",
    (perSecond) => {
      const { cluster, run, lowest, statusOf, ended } = start({
        db: DATABASE,
        large: { memory: () => 200 },
        leak: { memory: growing(10, perSecond) },
      });
      run(6 * MINUTE);
      expect([ended(), lowest.memory > 0]).toEqual([["leak"], true]);
      expect(statusOf("leak")?.failureCause).toBe("host_memory");
      const problems = () => memoryProblems(cluster.state, cluster.machine.clock.nowMs());
      expect(problems()).toMatchObject([{ subject: { name: "shop_leak" } }]);
      void cluster.machine.command(restartService({ ref: "shop_leak" }));
      run(10_000);
      expect(problems()).toEqual([]);
    },
  );

  test("a leak from a task's first moment is ended each time", () => {
    const { run, lowest, ended } = start({ db: DATABASE, leak: { memory: growing(10, 5, 0) } });
    run(10 * MINUTE);
    expect([ended(), lowest.memory > 0]).toEqual([["leak"], true]);
  });

  test("a database that has grown more is ended only when no other task has grown", () => {
    const db = { program: "postgres", memory: growing(100, 2) };
    const beside = start({ db: { ...db, memory: growing(100, 2, 90, 640) }, leak: { memory: growing(10, 0.4) } });
    beside.run(7 * MINUTE);
    const alone = start({ db, web: { memory: () => 100 } });
    alone.run(7 * MINUTE);
    expect([beside.ended(), alone.ended(), alone.lowest.memory > 0]).toEqual([["leak"], ["db"], true]);
  });

  test.each<[string, Appetite & ServiceChanges, number]>([
    ["an import takes 80 percent", { memory: growing(0, 300, 60, 800) }, 120],
    ["a database warms up to 96 percent", { program: "mysqld", memory: growing(100, 5, 60, 760) }, 200],
    ["a task has had its size from the start, and the host is at 97 percent", { memory: () => 770 }, 200],
    [
      "a task stays within its reservation",
      {
        memory: growing(100, 5, 60, 780),
        template: { resources: { ...resources, reservations: { ...resources.reservations, memoryBytes: 800 * MIB } } },
      },
      200,
    ],
    [
      "a task is exempt from the kernel's kills",
      { memory: growing(100, 5, 60, 780), template: { container: { ...container, runtime: { oomScoreAdj: -1_000 } } } },
      200,
    ],
  ])("nothing is ended if %s", (_, app, otherMemory) => {
    const { usage, run, ended } = start({ app });
    usage.otherMemory = otherMemory;
    run(12 * MINUTE);
    expect(ended()).toEqual([]);
  });

  test("only a database is spared from the kernel's kills, unless its file has a score", () => {
    const own = { container: { ...container, runtime: { oomScoreAdj: 100 } } };
    const { usage, run } = start({ db: DATABASE, web: {}, cache: { program: "redis-server", template: own } });
    run(MINUTE);
    expect([...usage.scores]).toEqual([["shop_db", -500]]);
  });

  test("no task is ended for the growth of a program outside davit", () => {
    const { usage, run, ended } = start({ app: { memory: growing(50, 1, 60, 120) } });
    run(3 * MINUTE);
    run(MINUTE, () => void (usage.otherMemory += Math.min(2, usage.freeMemory)));
    expect([usage.freeMemory, ended()]).toEqual([0, []]);
  });

  test.each([
    [700, ["app"]],
    [500, []],
  ])("a host that stalls with a task of %d MiB ends it only if memory is scarce", (most, expected) => {
    const { usage, run, ended, growth } = start({ app: { memory: growing(100, 10, 60, most) } });
    run(3 * MINUTE);
    expect([ended(), growth()?.memory?.service]).toEqual([[], expected.length === 0 ? undefined : "shop_app"]);
    run(10_000, () => void (usage.stalledMs += 30));
    expect(ended()).toEqual([]);
    run(4_000, () => void (usage.stalledMs += 80));
    expect(ended()).toEqual(expected);
  });
});
