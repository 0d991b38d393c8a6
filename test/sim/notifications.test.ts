// Simulates failures of nodes and of the coordinator, and counts the messages that a notification channel receives. The
// problems come from the same views as those of `davit status`.

import { expect, test } from "vitest";
import { clusterViews } from "#api/handlers/monitoring/status.ts";
import type { ViewDependencies } from "#api/server/dependencies.ts";
import { NotificationController } from "#coordinator/notifications/notification-controller.ts";
import { addNotificationChannel } from "#core/commands/cluster/notification-channels.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Message } from "#core/notifications/message.ts";
import { findProblems } from "#core/problems/find-problems.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { SimStore } from "./fakes/sim-store.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const MINUTE_MS = 60_000;

type Scene = {
  readonly cluster: Cluster;
  /** The node that has all tasks at first. */
  readonly host: Host;
  readonly received: Message[];
  readonly channel: { isDown: boolean };
};

/** Starts three nodes. The first one runs a service with 30 tasks, and `pinned` services that have their data on it. */
function start(pinned: number): Scene {
  const cluster = new Cluster({ seed: "notifications", nodes: 3, hasOldAgents: false });
  const [host = expect.fail("there is a node"), ...others] = cluster.nodes;
  const scene: Scene = { cluster, host, received: [], channel: { isDown: false } };
  addNotifications(scene);
  cluster.start();
  cluster.run(10_000);
  const { machine } = cluster;
  const setOthers = (availability: "pause" | "active"): void => {
    for (const { id } of others) void machine.command(updateNode({ ref: id, patch: { availability } }));
  };
  setOthers("pause");
  const stores = Array.from({ length: pinned }, (_, index) =>
    serviceOf("shop", `store${index}`, { replicas: 1, volume: `shop_data${index}` }),
  );
  void machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 30 }), ...stores])));
  void machine.command(addNotificationChannel({ name: "ops", kind: "ntfy", encryptedAddress: "" }, false));
  cluster.run(MINUTE_MS);
  setOthers("active");
  cluster.run(5_000);
  expect(host.engine.running).toHaveLength(30 + pinned);
  return scene;
}

function addNotifications({ cluster: { machine, simulation }, received, channel }: Scene): void {
  machine.moreControllers = (context, lifetime) => {
    const chance = machine.chance.fork(`notifications ${simulation.scheduler.count}`);
    const controllers = () => machine.running?.runner.statuses() ?? [];
    const notifications: NotificationController = new NotificationController(context, {
      store: new SimStore(machine.file, simulation.scheduler, chance.fork("store"), lifetime),
      settings: machine.file.settings,
      epoch: machine.file.chain.at(-1)?.epoch ?? 0,
      random: chance.port,
      problems: () => findProblems(clusterViews({ backend }), context.clock.nowMs()),
      controllers,
      hostName: "manager",
      canCommit: () => true,
      send: async (_channel, message) => {
        if (channel.isDown) return { reason: "connection refused" };
        if (message !== undefined) received.push(message);
        return undefined;
      },
    });
    const backend: ViewDependencies["backend"] = {
      world: () => context.worldOf(context.queue.state),
      nowMs: () => context.clock.nowMs(),
      nodeSessionStatus: (id) => ({
        message: machine.running?.coordinator.statusMessageOf(id) ?? "",
        needsUpgrade: false,
        routesLagMs: 0,
      }),
      renewalJitterOf: () => 0,
      storageStatus: () => ({ hostName: "manager", dataDir: "/data", disk: undefined, writeError: undefined }),
      controllers,
      notifications,
    };
    return [notifications];
  };
}

function titlesOf({ received }: Scene): readonly string[] {
  return received.map(({ title }) => title.replace("davit on manager: ", ""));
}

test("no notification is sent for a failover that completes within a minute", () => {
  const scene = start(1);
  scene.host.powerOff();
  scene.cluster.run(45_000);
  expect(scene.cluster.nodes.flatMap(({ engine }) => engine.running)).toHaveLength(30);
  scene.host.powerOn();
  scene.cluster.run(5 * MINUTE_MS);
  expect(titlesOf(scene)).toEqual([]);
});

test("a lost node with more than 30 tasks causes one message that lists the waiting services, and its return causes one more", () => {
  const scene = start(5);
  scene.host.powerOff();
  scene.cluster.run(10 * MINUTE_MS);
  expect(titlesOf(scene)).toEqual(["node n1 is lost"]);
  expect(scene.received[0]?.text).toMatch(/Reason: .+\nRemedy: .+\nAs a result.*:(\n- service shop_store\d .+){5}$/);
  scene.host.powerOn();
  scene.cluster.run(5 * MINUTE_MS);
  expect(titlesOf(scene)).toEqual(["node n1 is lost", "Resolved: node n1 is lost"]);
  expect(scene.received[1]?.problems).toHaveLength(6);
});

test("a node that goes off and on every three minutes causes three notifications in an hour", () => {
  const scene = start(1);
  for (let round = 0; round < 10; round++) {
    scene.host.powerOff();
    scene.cluster.run(3 * MINUTE_MS);
    scene.host.powerOn();
    scene.cluster.run(3 * MINUTE_MS);
  }
  expect(titlesOf(scene)).toEqual(["", "Resolved: ", "Flapping: "].map((prefix) => `${prefix}node n1 is lost`));
});

test("a drained node that is switched off causes no notification", () => {
  const scene = start(0);
  void scene.cluster.machine.command(updateNode({ ref: "n1", patch: { availability: "drain" } }));
  scene.cluster.run(3 * MINUTE_MS);
  scene.host.powerOff();
  scene.cluster.run(5 * MINUTE_MS);
  expect(titlesOf(scene)).toEqual([]);
});

test("a notification for a channel that is down is delivered exactly once, even if the coordinator loses power before and after the delivery", () => {
  const scene = start(1);
  const { cluster, host, channel } = scene;
  const cutPower = (): void => {
    cluster.machine.powerOff();
    cluster.run(2 * MINUTE_MS);
    cluster.machine.powerOn();
  };
  cutPower();
  cluster.run(2 * MINUTE_MS);
  channel.isDown = true;
  host.powerOff();
  cluster.run(100_000);
  cutPower();
  channel.isDown = false;
  cluster.run(MINUTE_MS);
  expect(titlesOf(scene)).toEqual(["node n1 is lost"]);
  cutPower();
  cluster.run(3 * MINUTE_MS);
  expect(titlesOf(scene)).toEqual(["node n1 is lost"]);
});

function deploySlowService({ cluster }: Scene, settleMs: number): void {
  const service = serviceOf("slow", "db", { replicas: 1, volume: "slow_data", template: { settleMs } });
  void cluster.machine.command(deployStack(stackOf("slow", [service])));
}

test("starts of two minutes cause no notification, however often they happen, but one that never ends does", () => {
  const scene = start(0);
  for (let round = 0; round < 4; round++) {
    deploySlowService(scene, 2 * MINUTE_MS + round);
    scene.cluster.run(3 * MINUTE_MS);
  }
  expect(titlesOf(scene)).toEqual([]);
  deploySlowService(scene, 60 * MINUTE_MS);
  scene.cluster.run(13 * MINUTE_MS);
  expect(titlesOf(scene).join()).toContain("service slow_db");
});

test("an outage is not reported as resolved while its service is still starting", () => {
  const scene = start(0);
  deploySlowService(scene, 4 * MINUTE_MS);
  scene.cluster.run(5 * MINUTE_MS);
  const hasIt = ({ engine }: Host): boolean => engine.running.some(({ name }) => name.includes("slow_db"));
  const host = scene.cluster.nodes.find(hasIt) ?? expect.fail("it runs nowhere");
  const resolved = (): readonly string[] =>
    scene.received.flatMap(({ title, text }) =>
      title.includes("Resolved") && `${title}${text}`.includes("slow_db") ? title : [],
    );
  host.powerOff();
  scene.cluster.run(3 * MINUTE_MS);
  host.powerOn();
  scene.cluster.run(4 * MINUTE_MS);
  expect(resolved()).toEqual([]);
  scene.cluster.run(3 * MINUTE_MS);
  expect(resolved()).toHaveLength(1);
});
