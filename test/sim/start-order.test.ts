// Tests when a task starts after a power failure, if a service of its `depends_on` is not ready.

import { describe, expect, test } from "vitest";
import { serviceViews } from "#api/views/services/service-views.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { stopService } from "#core/commands/services/stop-start.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ServiceSpec, TaskTemplate } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import type { Program } from "./fakes/machine-engine.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

/** Enough for a boot and the start of a container. */
const AT_ONCE_MS = 14_000;
const DB_START_MS = 25_000;
const HEALTH = { ...template().health, probe: { kind: "tcp", port: 80 }, startPeriodMs: 3_600_000 } as const;

type Setup = {
  readonly nodes?: number;
  readonly isTogether?: boolean;
  readonly program?: Partial<Program>;
  readonly db?: Partial<TaskTemplate>;
};

function serviceNamed(name: string, needs?: string, changes: Partial<TaskTemplate> = {}): ServiceSpec {
  const spec = serviceOf("shop", name, { replicas: 1, image: `${name}:1`, volume: `shop_${name}`, template: changes });
  const dependency = {
    service: `shop_${needs}`,
    condition: "service_started",
    required: true,
    restart: false,
  } as const;
  return needs === undefined ? spec : { ...spec, dependsOn: [dependency] };
}

/** `proxy` needs `web`, which needs `db`. Their volumes keep the first two on n1, and `db` on n3 or also on n1. */
function runShop({ nodes = 3, isTogether = false, program, db }: Setup = {}) {
  const cluster = new Cluster({ seed: "start-order", nodes, hasOldAgents: false });
  const [n1, n2, n3] = cluster.nodes as [Host, Host, Host];
  const { machine, simulation } = cluster;
  const setProgram = (image: string, changes: Partial<Program> = {}): void =>
    void simulation.programs.set(image, { pullMs: 500, readyMs: DB_START_MS, ...changes });
  const deployOn = (host: Host, services: readonly ServiceSpec[]): void => {
    for (const { id } of cluster.nodes)
      void machine.command(updateNode({ ref: id, patch: { availability: id === host.id ? "active" : "pause" } }));
    void machine.command(deployStack(stackOf("shop", services)));
    cluster.run(60_000);
  };
  setProgram("db:1", program);
  cluster.start();
  cluster.run(8_000);
  const database = serviceNamed("db", undefined, { health: HEALTH, ...db });
  deployOn(isTogether ? n1 : n3, [database]);
  deployOn(n1, [database, serviceNamed("web", "db"), serviceNamed("proxy", "web")]);
  for (const { id } of cluster.nodes) void machine.command(updateNode({ ref: id, patch: { availability: "active" } }));
  cluster.run(1_000);
  const startOf = (name: string): number | undefined =>
    cluster.nodes
      .flatMap(({ engine }) => engine.running)
      .find(({ labels }) => labels["davit.service"] === `shop_${name}`)?.startedMs;
  expect(startOf("proxy")).toBeDefined();
  const bootOnly = (machines: readonly Pick<Host, "powerOn">[]): void => {
    for (const one of [machine, ...cluster.nodes]) one.powerOff();
    for (const one of machines) one.powerOn();
  };
  /** Returns how long it takes until the service has a running container. */
  const timeUntil = (name: string): number => {
    const fromMs = simulation.nowMs;
    cluster.run(300_000, () => startOf(name) !== undefined);
    expect(startOf(name)).toBeDefined();
    return simulation.nowMs - fromMs;
  };
  const rebootN1 = (): void => (n1.powerOff(), n1.powerOn());
  return { cluster, machine, n1, n2, n3, setProgram, startOf, bootOnly, timeUntil, rebootN1 };
}

function expectOrder({ timeUntil, startOf }: ReturnType<typeof runShop>): void {
  timeUntil("proxy");
  const [db = NaN, web = NaN, proxy = NaN] = ["db", "web", "proxy"].map(startOf);
  expect(web - db).toBeGreaterThanOrEqual(DB_START_MS);
  expect(web - db).toBeLessThan(DB_START_MS + 5_000);
  expect(proxy).toBeGreaterThan(web);
}

describe("after a power failure", () => {
  test.each([
    { isTogether: true, hasCoordinator: true },
    { isTogether: true, hasCoordinator: false },
    { isTogether: false, hasCoordinator: true },
    { isTogether: false, hasCoordinator: false },
  ])("services start in the order of their dependencies: %j", ({ isTogether, hasCoordinator }) => {
    const shop = runShop({ isTogether });
    shop.bootOnly([...shop.cluster.nodes, ...(hasCoordinator ? [shop.machine] : [])]);
    expectOrder(shop);
  });

  test.each([true, false])("a task waits for a host that boots 40 s later (with a coordinator: %s)", (hasOne) => {
    const shop = runShop();
    shop.bootOnly([shop.n1, shop.n2, ...(hasOne ? [shop.machine] : [])]);
    shop.cluster.run(40_000);
    expect(shop.n1.core?.runs.statuses.map(({ reason }) => reason)).toContain(
      "waits for its dependency shop_db, whose host may still be booting",
    );
    shop.n3.powerOn();
    expectOrder(shop);
  });

  test.each([
    [60, true],
    [120, false],
  ])("a host that stays off is awaited for %i s (with a coordinator: %s)", (seconds, hasOne) => {
    const { bootOnly, timeUntil, machine, n1, n2 } = runShop();
    bootOnly([n1, n2, ...(hasOne ? [machine] : [])]);
    expect(timeUntil("web")).toBeLessThan(seconds * 1_000 + AT_ONCE_MS);
  });

  test("a chain of tasks waits two minutes in all for a dependency that hangs, even if the agent is killed", () => {
    const { cluster, bootOnly, setProgram, startOf, timeUntil, n1 } = runShop();
    setProgram("db:1", { readyMs: undefined });
    bootOnly(cluster.nodes);
    cluster.run(70_000);
    n1.killAgent();
    cluster.run(45_000);
    expect([startOf("web"), startOf("proxy")]).toEqual([undefined, undefined]);
    expect(timeUntil("proxy")).toBeLessThan(5_000 + AT_ONCE_MS);
  });
});

describe("a rebooted node does not wait for a dependency", () => {
  test("that is ready", () => {
    const { rebootN1, timeUntil } = runShop();
    rebootN1();
    expect(timeUntil("web")).toBeLessThan(AT_ONCE_MS);
  });

  test.each([true, false])("that was lost before (with a coordinator: %s)", (hasOne) => {
    const { cluster, bootOnly, timeUntil, machine, n1, n2, n3 } = runShop();
    n3.powerOff();
    cluster.run(20_000);
    bootOnly([n1, n2, ...(hasOne ? [machine] : [])]);
    expect(timeUntil("web")).toBeLessThan(AT_ONCE_MS);
  });

  test("that was lost while the node was off", () => {
    const { cluster, timeUntil, n1, n3 } = runShop({ nodes: 5 });
    for (const host of [n1, n3]) host.powerOff();
    cluster.run(30_000);
    n1.powerOn();
    expect(timeUntil("web")).toBeLessThan(2 * AT_ONCE_MS);
  });

  test("that is stopped", () => {
    const { cluster, machine, bootOnly, timeUntil } = runShop();
    void machine.command(stopService({ ref: "shop_db" }));
    cluster.run(30_000);
    bootOnly(cluster.nodes);
    expect(timeUntil("web")).toBeLessThan(AT_ONCE_MS);
  });

  test.each([true, false])("that has completed (on the same node: %s)", (isTogether) => {
    const restart = { ...template().restart, condition: "on-failure" } as const;
    const program = { readyMs: 0, ends: { afterMs: 3_000, exitCode: 0, atMostMs: 10_000 } };
    const { cluster, bootOnly, timeUntil } = runShop({ isTogether, program, db: { restart } });
    bootOnly(cluster.nodes);
    expect(timeUntil("web")).toBeLessThan(AT_ONCE_MS);
  });
});

test("without a reboot, a task restarts at once although its dependency is starting", () => {
  const { cluster, setProgram, timeUntil, n1, n3 } = runShop();
  setProgram("db:1", { readyMs: undefined });
  n3.powerOff();
  n3.powerOn();
  n1.killAgent();
  cluster.run(AT_ONCE_MS);
  for (const container of n1.engine.running) n1.engine.exit(container, 1);
  expect(timeUntil("web")).toBeLessThan(AT_ONCE_MS);
});

test("crashes name the dependency that is down, also after it has returned, and other crashes do not", () => {
  const { cluster, n1, n3 } = runShop();
  const crashWeb = (): void => {
    for (const container of n1.engine.running)
      if (container.labels["davit.service"] === "shop_web") n1.engine.exit(container, 1);
    cluster.run(10_000);
  };
  const problem = () => {
    const { context } = (cluster.running ?? expect.fail()).coordinator;
    const views = serviceViews(context.worldOf(context.queue.state), context.clock.nowMs());
    return views.find(({ name }) => name === "shop_web")?.problem;
  };
  n3.powerOff();
  cluster.run(20_000);
  for (let count = 0; count < 3; count++) crashWeb();
  expect(problem()).toMatchObject({
    reason: expect.stringMatching(/exit code 1\. Its dependency shop_db is down$/),
    hint: expect.stringMatching(/^look at shop_db first/),
  });
  n3.powerOn();
  cluster.run(60_000);
  expect(problem()?.reason).toContain("Its dependency shop_db was down then");
  crashWeb();
  expect(problem()?.reason).toMatch(/exit code 1$/);
});
