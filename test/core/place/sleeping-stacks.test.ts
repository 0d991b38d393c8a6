// Tests that all tasks of a stack that sleeps run on one node, and that it leaves a node without a deadlock. `settle`
// checks that planning again changes nothing.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createOneOff } from "#core/commands/stacks/one-off.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { planRebalance } from "#core/place/rebalance.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { nodeId } from "./placing.ts";
import { ALWAYS_AWAKE, DB, on, type Services, Site } from "./sleeping-site.ts";

const STATELESS = { api: { deploy: { replicas: 2 } }, web: { depends_on: ["api"] }, worker: {} };
const ON_N3 = on("node.hostname == n3");

function reserving(cpus: number): object {
  return { deploy: { resources: { reservations: { cpus: String(cpus) } } } };
}

function deployed(services: Services, idle?: string): Site {
  const site = new Site();
  site.deployFile(services, idle);
  return site;
}

test("the first task goes where a service that starts later can run too", () => {
  expect(deployed({ api: {}, web: { ...ON_N3, depends_on: ["api"] } }).onlyNode).toBe("n3");
});

test("the first task goes where the whole stack has room", () => {
  const site = new Site();
  for (const name of ["n1", "n2"]) site.report(name, { resources: { cpus: 2, memoryBytes: 8e9, generic: {} } });
  site.deployFile({ api: reserving(1.5), web: { ...reserving(1.5), depends_on: ["api"] } });
  expect(site.onlyNode).toBe("n3");
});

test("the first task avoids a node on which the host port of a later one is taken", () => {
  const site = new Site();
  for (const name of ["n1", "n2"]) site.report(name, { listeners: [{ protocol: "tcp", port: 81 }] });
  site.deployFile({ api: {}, web: { ports: [{ target: 80, published: 81, mode: "host" }], depends_on: ["api"] } });
  expect(site.onlyNode).toBe("n3");
});

test("a node whose agent cannot freeze a stack gets none", () => {
  const site = new Site();
  for (const name of ["n1", "n3"]) site.useOldAgent(nodeId(name), PREVIOUS_RELEASE.protocol);
  site.deployFile(STATELESS);
  expect(site.onlyNode).toBe("n2");
});

test("scheduled runs and one-off containers go to the stack's node", () => {
  const site = deployed({ ...STATELESS, report: { "x-davit": { schedule: "* * * * *" } } });
  site.apply(createOneOff("shop_web", { env: {}, tty: false }));
  expect(site.tasks(site.idOf("report"))).not.toEqual([]);
  expect(new Set(site.state.task.values().map((task) => task.nodeId))).toEqual(new Set([site.onlyNode]));
});

test("with the key added, the services without data gather at the data", () => {
  const services = { ...STATELESS, zdb: DB };
  const site = deployed(services, ALWAYS_AWAKE);
  const [db] = site.running(site.idOf("zdb"));
  expect(site.places).toHaveLength(3);
  site.deployFile(services);
  expect(site.onlyNode).toBe(db?.nodeId);
});

test("a new constraint of one service moves the whole stack", () => {
  const site = deployed(STATELESS);
  expect(site.onlyNode).toBe("n1");
  site.deployFile({ ...STATELESS, worker: ON_N3 });
  expect(site.onlyNode).toBe("n3");
});

test("a rebalance leaves the stack together, and says why", () => {
  const site = deployed(STATELESS);
  const { moves, skippedServices } = planRebalance(site.world(), site.nowMs);
  expect(moves).toEqual([]);
  expect(skippedServices[0]?.reason).toBe("its whole stack runs on one node (x-davit.idle)");
});

test("a drain moves a stack without data to one other node, and every service keeps a running task", () => {
  const site = deployed({ ...STATELESS, helper: { "x-davit": { with: "web" } } });
  site.availability(site.onlyNode, "drain");
  site.run(15_000, () => {
    for (const name of Object.keys(STATELESS)) expect(site.running(site.idOf(name))).not.toEqual([]);
  });
  site.settle();
  expect(site.onlyNode).toBe("n2");
});

test("a stack without data fails over together, and stays together when its node is back at once", () => {
  const site = deployed(STATELESS);
  const lost = site.onlyNode;
  site.lose(lost);
  site.run(500);
  site.reconnect(lost);
  site.settle();
  expect(site.onlyNode).toBe("n2");
});

test("a stack with data waits for its lost node as a whole, and keeps its tasks", () => {
  const site = deployed({ ...STATELESS, db: DB });
  const [node, taskIds] = [site.onlyNode, [...site.state.task.keys()]];
  site.lose(node);
  site.settle();
  expect(site.live(site.idOf("web"))).toMatchObject([
    { waitReason: `stack shop runs on one node (x-davit.idle): its data is on ${node}, which is down` },
  ]);
  site.reconnect(node);
  site.settle();
  expect([...site.state.task.keys()]).toEqual(taskIds);
});

test("a stack with data stops as a whole on a drained node, and starts there again", () => {
  const site = deployed({ ...STATELESS, db: DB });
  const node = site.onlyNode;
  site.availability(node, "drain");
  site.settle();
  expect(site.places).toEqual(["waiting"]);
  site.availability(node, "active");
  site.settle();
  expect(site.onlyNode).toBe(node);
});

test("the volumes of the stack move together, only to a node that suits all its services", () => {
  const site = new Site();
  for (const name of ["n1", "n2"]) site.label(name, { web: "yes" });
  site.deployFile({ db: DB, files: { volumes: ["files:/files"] }, web: on("node.labels.web == yes") });
  const moveTo = (node: string) =>
    moveVolume({ ref: "shop_db", node, worldOf: (state) => ({ ...site.world(), state }) })(
      site.state,
      commandContext(site.nowMs),
    );
  expect(() => moveTo("n3")).toThrow("all of stack shop must run there (x-davit.idle), which needs node.labels.web");
  expect(moveTo("n2").events[0]?.message).toBe("shop_db, shop_files: the data is copied from n1 to n2");
});

test("a folder of the host keeps the stack on its node, also the volume of another service", () => {
  const site = deployed({ db: DB, web: { volumes: ["/srv/uploads:/uploads"] } });
  const move = moveVolume({ ref: "shop_db", node: "n2", worldOf: (state) => ({ ...site.world(), state }) });
  expect(() => site.apply(move)).toThrow(
    "davit does not move the data in /srv/uploads of shop_web: give shop_web a named volume, or x-davit.unpinned: [",
  );
});

test("the services without data follow the data, and data on two nodes does not stop the stack", () => {
  const site = deployed({ db: DB, files: { volumes: ["files:/files"] }, web: {} });
  const putOn = (name: string, node: string): void => {
    const { id } = site.state.volume.values().find((volume) => volume.name === name) ?? expect.fail(name);
    site.state.volumePin.set(id, pinFrom({ id, nodeIds: [nodeId(node)], createdOnNodeIds: [nodeId(node)] }));
    for (const task of site.state.task.values()) if (task.volumes.includes(name)) site.state.task.delete(task.id);
    site.settle();
  };
  putOn("shop_db", "n2");
  expect(site.places).toEqual(["n1", "n2"]);
  putOn("shop_files", "n2");
  expect(site.onlyNode).toBe("n2");
});

test("after any drains, pauses, losses and updates, the stack ends on one node with all its tasks", async () => {
  const events = ["drain", "pause", "active", "lose", "reconnect", "update"] as const;
  const anyEvent = fc.tuple(
    fc.constantFrom(...events),
    fc.constantFrom("n1", "n2", "n3"),
    fc.constantFrom(0, 1_000, 90_000),
  );
  await fc.assert(
    fc.asyncProperty(fc.boolean(), fc.array(anyEvent, { maxLength: 8 }), async (hasData, story) => {
      const services = { ...STATELESS, db: hasData ? DB : {} };
      const site = deployed(services);
      for (const [index, [event, name, forMs]] of story.entries()) {
        if (event === "update") site.deployFile({ ...services, worker: { image: `worker:u${index}` } });
        else if (event === "lose" || event === "reconnect") site[event](nodeId(name));
        else site.availability(nodeId(name), event);
        site.run(Math.min(forMs, 2_000));
        site.nowMs += forMs;
      }
      for (const { id } of site.state.node.values()) {
        site.reconnect(id);
        site.availability(id, "active");
      }
      site.settle();
      expect(site.onlyNode).toBeDefined();
      expect(Object.keys(services).map((name) => site.running(site.idOf(name)).length)).toEqual([2, 1, 1, 1]);
    }),
    { numRuns: 15 },
  );
});
