// Tests `network_mode: service:NAME` from the Compose file to the planner: replicas, placement, and what is refused.

import { expect, test } from "vitest";
import { SidecarController } from "#coordinator/scheduler/sidecar-controller.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { scaleDownIdle, wakeServices } from "#core/commands/services/idle-scaling.ts";
import { removeService, scaleService, updateService } from "#core/commands/services/services.ts";
import { startService, stopService } from "#core/commands/services/stop-start.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { createOneOff } from "#core/commands/stacks/one-off.ts";
import { measureStacks } from "#core/facts/stacks/stack-size.ts";
import { volumeGroupOf } from "#core/volumes/volume-groups.ts";
import { load } from "#test/compose/harness.ts";
import { expectSteadyState, nodeId, nodes, placeOf, waitReasons } from "#test/core/place/placing.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";

function podFile(main: object = {}, sidecar: object = {}): string {
  const services = {
    main: { image: "web:v1", ...main },
    side: { image: "web:v1", network_mode: "service:main", ...sidecar },
  };
  return JSON.stringify({ name: "shop", services, volumes: { data: {}, logs: {} } });
}

/** Only n3 has the label `disk`. */
function cluster() {
  const model = nodes(3, (at) => (at === 3 ? { disk: "ssd" } : {}));
  const clock = new FakeClock();
  const context = controllerContext(clock, model);
  new SidecarController(context).start();
  const commit = async <Result>(command: Command<Result>): Promise<Result> => {
    const { result } = await context.queue.commit((state) => command(state, commandContext(model.nowMs)));
    await clock.advance(100);
    model.run(20_000);
    return result;
  };
  const deploy = (main?: object, sidecar?: object) => {
    const { stack, problems } = load(podFile(main, sidecar));
    if (stack === undefined) throw new Error(problems.map(({ path, message }) => `${path}: ${message}`).join("\n"));
    return commit(deployStack(stack));
  };
  const idOf = (key: string) => resolveService(model.state, `shop_${key}`).id;
  /** Returns the node of each slot, after checking that it has one task of each service. */
  const pods = (): readonly string[] => {
    const places = (key: string) =>
      model
        .running(idOf(key))
        .map(({ slot, nodeId: node }) => `${slot} ${node}`)
        .toSorted();
    expect(places("side")).toEqual(places("main"));
    expectSteadyState(model);
    return places("main").map((place) => place.slice(2));
  };
  return { model, commit, deploy, idOf, pods };
}

const ON_SSD = { deploy: { placement: { constraints: ["node.labels.disk == ssd"] } } };

test("each replica of the main service has a sidecar on its node, also after scaling, a stop and updates", async () => {
  const { model, commit, deploy, idOf, pods } = cluster();
  await deploy({ deploy: { replicas: 2 } });
  expect(pods()).toHaveLength(2);
  expect(model.live(idOf("side")).map((task) => taskAssignment(model.state, task).mainService)).toEqual([
    "shop_main",
    "shop_main",
  ]);
  await commit(scaleService({ ref: "shop_main", replicas: 3 }));
  expect(pods()).toHaveLength(3);
  await commit(stopService({ ref: "shop_main" }));
  expect(pods()).toEqual([]);
  await commit(startService({ ref: "shop_main" }));
  await deploy({ image: "web:v2", deploy: { replicas: 2 } }, { image: "web:v2" });
  model.run(30_000);
  expect(pods()).toHaveLength(2);
  expect(["main", "side"].map((key) => model.state.rollout.get(idOf(key))?.state)).toEqual(["completed", "completed"]);
});

test("a sidecar sleeps and wakes with its main service, and an unchanged deployment does not wake it", async () => {
  const { model, commit, deploy, idOf, pods } = cluster();
  const sleeping = { expose: [80], "x-davit": { scale: { min: 0, idle: "1m" } } };
  await deploy(sleeping);
  await commit((state) => scaleDownIdle(state, [idOf("main")]));
  expect(pods()).toEqual([]);
  const before = model.state.service.get(idOf("side"));
  await deploy(sleeping);
  expect(model.state.service.get(idOf("side"))).toBe(before);
  await commit((state) => wakeServices(state, [idOf("main")], "n1"));
  expect(pods()).toHaveLength(1);
});

test.each(["drain", "loss"])("both tasks leave their node together after its %s", async (event) => {
  const { model, deploy, idOf, pods } = cluster();
  await deploy();
  const [node = ""] = pods();
  if (event === "drain") model.availability(nodeId(node), "drain");
  else model.lose(nodeId(node));
  model.run(30_000);
  expect(pods()).toEqual([placeOf(model, idOf("main"), 1)]);
  expect(pods()).not.toContain(node);
});

test("the main task moves to a node that meets its sidecar's constraints, but stays if there is none", async () => {
  const { model, deploy, idOf, pods } = cluster();
  await deploy();
  expect(pods()).toEqual(["n1"]);
  await deploy({}, { deploy: { placement: { constraints: ["node.labels.disk == typo"] } } });
  expect(model.live(idOf("main")).map(({ nodeId: node }) => node)).toEqual(["n1"]);
  await deploy({}, ON_SSD);
  model.run(30_000);
  expect(pods()).toEqual(["n3"]);
});

test("the main task waits for the node with its sidecar's volume, and follows that volume", async () => {
  const { model, deploy, idOf, pods } = cluster();
  await deploy({}, { volumes: ["data:/data"] });
  const [node = ""] = pods();
  model.lose(nodeId(node));
  model.run(30_000);
  expect(waitReasons(model, idOf("main")).join()).toContain(
    "cannot run the sidecar shop_side, which needs volume shop_data",
  );
  model.reconnect(nodeId(node));
  model.run(30_000);
  expect(pods()).toEqual([node]);
  for (const { id } of allLists(model.state.volumePin))
    model.state.volumePin.set(id, pinFrom({ id, nodeIds: [nodeId("n3")] }));
  model.run(30_000);
  expect(model.running(idOf("main")).map(({ nodeId: place }) => place)).toEqual(["n3"]);
});

test("the volumes of a main service and of its sidecar move together", async () => {
  const { model, deploy, pods } = cluster();
  await deploy({ volumes: ["logs:/logs"] }, { volumes: ["data:/data"] });
  for (const volume of model.state.volume.values())
    expect(volumeGroupOf(model.state, volume, asId(pods()[0] ?? "")).map(({ name }) => name)).toEqual([
      "shop_data",
      "shop_logs",
    ]);
});

test("neither task is placed on a node whose agent does not know sidecars", async () => {
  const { model, deploy, pods } = cluster();
  for (const name of ["n1", "n3"]) model.useOldAgent(nodeId(name), 5);
  await deploy({ deploy: { replicas: 2 } });
  expect(pods()).toEqual(["n2", "n2"]);
});

test("the limit of a stack's tasks counts the sidecars that scaling the main service will add", async () => {
  const { model, deploy } = cluster();
  await deploy();
  const main = resolveService(model.state, "shop_main");
  model.state.service.set(main.id, { ...main, mode: { kind: "replicated", replicas: 50 } });
  expect(measureStacks(model.state, () => true).tasks).toBe(100);
});

test.each<[string, object, object]>([
  ["there is no service 'mian'; did you mean main", {}, { network_mode: "service:mian" }],
  ["names the service itself", {}, { network_mode: "service:side" }],
  ["'main' is not in an active profile", { profiles: ["debug"] }, {}],
  ["side.ports: cannot be combined with network_mode: service:main. Move it to main", {}, { ports: ["80:80"] }],
  ["side.networks: cannot be combined", {}, { networks: ["default"] }],
  ["x-davit.with: cannot be combined", {}, { "x-davit": { with: "main" } }],
  ["has as many replicas as main", {}, { deploy: { replicas: 2 } }],
  ["so set 'hostname' there", {}, { hostname: "app" }],
  ["so set 'dns' there", {}, { dns: ["10.0.0.2"] }],
  ["so it must be replicated, not global", {}, { deploy: { mode: "global" } }],
  ["its old and new tasks cannot run at once", {}, { deploy: { update_config: { order: "start-first" } } }],
  ["which would start new tasks without their sidecars", { deploy: { update_config: { order: "start-first" } } }, {}],
  ["which has network mode 'host'", { network_mode: "host" }, {}],
  ["which mounts /etc/hosts", { volumes: ["/etc/hosts:/etc/hosts:ro"] }, {}],
  ["cannot scale with its own load", {}, { "x-davit": { scale: { min: 1, max: 3, cpu: 0.5 } } }],
  ["which is global", { deploy: { mode: "global" } }, {}],
  ["which depends on it", { depends_on: ["side"] }, {}],
  ["calls with the address of shop_main", { "x-davit": { policy: [{ from: "side", ports: [80] }] } }, {}],
])("a deployment is refused with: %s", async (expected, main, sidecar) => {
  const error: unknown = await (async () => await cluster().deploy(main, sidecar))().catch((thrown: unknown) => thrown);
  expect(`${String(error)} ${JSON.stringify(error)}`).toContain(expected);
});

test("a sidecar cannot be scaled or run alone, and its main service cannot be changed to start-first", async () => {
  const { commit, deploy } = cluster();
  await deploy();
  await expect(commit(scaleService({ ref: "shop_side", replicas: 2 }))).rejects.toThrow("has as many replicas");
  await expect(commit(updateService({ ref: "shop_side", patch: { replicas: 2 } }))).rejects.toThrow(
    "has as many replicas",
  );
  await expect(commit(createOneOff("shop_side", { env: {}, tty: false }))).rejects.toThrow(
    "uses the network of shop_main",
  );
  const startFirst = updateService({ ref: "shop_main", patch: { update: { order: "start-first" } } });
  await expect(commit(startFirst)).rejects.toThrow("without their sidecars");
});

test("a sidecar cannot use the network of another stack's service", async () => {
  const { commit, deploy } = cluster();
  await deploy();
  const [, side] = load(podFile(), { name: "blog" }).stack?.services ?? [];
  if (side === undefined) expect.fail("no sidecar");
  const template = { ...side.template, placement: { ...side.template.placement, with: "shop_main" } };
  const stack = { name: "blog", services: [{ ...side, template }], volumes: [], networks: [] };
  await expect(commit(deployStack(stack))).rejects.toThrow("belongs to another stack");
});

test("a main service cannot be removed before its sidecar", async () => {
  const { deploy, commit } = cluster();
  await deploy();
  await expect(commit(removeService({ ref: "shop_main" }))).rejects.toThrow("its network is used by shop_side");
  await commit(removeService({ ref: "shop_side" }));
  expect((await commit(removeService({ ref: "shop_main" }))).name).toBe("shop_main");
});

test("when a lost node returns soon, both the main task and the sidecar on that node keep running", async () => {
  const { model, commit, idOf } = cluster();
  // With these names, the sidecar is planned before its main service.
  const services = { app: { image: "web:v1", network_mode: "service:web" }, web: { image: "web:v1" } };
  await commit(deployStack(load(JSON.stringify({ name: "shop", services })).stack ?? expect.fail("no stack")));
  const tasks = () => ["web", "app"].flatMap((key) => model.running(idOf(key)));
  const before = tasks().map(({ id }) => id);
  const node = tasks()[0]?.nodeId ?? expect.fail("no task");
  model.lose(node);
  model.run(10_000);
  model.reconnect(node);
  model.run(10_000);
  expect(tasks().map(({ id }) => id)).toEqual(before);
});
