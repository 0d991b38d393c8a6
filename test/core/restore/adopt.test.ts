// Tests a coordinator that starts from a backup while the nodes run a newer state. Running tasks must keep running, and
// the planner must reach a steady state.

import { describe, expect, test } from "vitest";
import { mergeStatus } from "#core/assignments/merge-status.ts";
import { asId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { addNode } from "#core/commands/nodes/add-node.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { removeService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { previewExpiries, removeExpiredPreview, withLifetime } from "#core/commands/stacks/previews.ts";
import { applyChanges, copyState, type State } from "#core/model/world.ts";
import { adoptRunningTasks } from "#core/restore/adopt.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template, type WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";
import { clusterOf, reportsOf, restored, runningIds, startedWith } from "./restored-world.ts";

/** Set RESTORE_SEEDS=60 for a more thorough run. */
const SEEDS = Number(process.env["RESTORE_SEEDS"] ?? 5);
const REPLICATED = (replicas: number) => ({ kind: "replicated", replicas }) as const;

/** Advances time and asserts that every task that was running still runs. */
function expectUntouched(now: WorldModel, { world, notes }: ReturnType<typeof restored>): void {
  const before = runningIds(now);
  world.run(60_000);
  const after = new Set(runningIds(world));
  expect(
    before.filter((id) => !after.has(id)),
    [...notes, ...world.told].join("\n"),
  ).toEqual([]);
}

describe("a coordinator that starts from a backup", () => {
  test("a restored coordinator changes nothing if the nodes run what the backup describes", () => {
    const now = clusterOf(3);
    now.deploy("web", REPLICATED(4), template());
    now.run(20_000);
    const { changes, notes } = restored(now, copyState(now.state));
    expect({ changes, notes }).toEqual({ changes: [], notes: [] });
  });

  test("a restored coordinator keeps a newer task until the node of the older one has said whether that still runs", () => {
    const now = clusterOf(2);
    now.deploy("db", REPLICATED(1), template());
    now.run(20_000);
    const { id, nodeId = asId<"node">("") } = now.running("db")[0] ?? expect.fail("no task");
    const backup = copyState(now.state);
    now.lose(nodeId);
    now.run(120_000);
    const { world } = restored(now, backup, [nodeId]);
    world.presence.set(nodeId, "silent");
    world.planUntilIdle();
    expect(world.live("db")).toHaveLength(2);
    world.state.taskStatus.set(id, { id, state: "ready", stateAtMs: 0, attempt: 2, reason: "", exhausted: false });
    world.presence.set(nodeId, "ready");
    world.planUntilIdle();
    expect(world.live("db").map((task) => task.nodeId === nodeId)).toEqual([false]);
    expect(world.plan()).toEqual([]);
  });

  test("a restored coordinator takes the routes from the main site, even if most nodes are edge nodes", () => {
    const now = clusterOf(1);
    for (const name of ["pi1", "pi2"]) now.edgeNode(name, name);
    const backup = copyState(now.state);
    const constraints = [{ attribute: "node.edge", operator: "==", value: "true" }] as const;
    now.deploy("till", { kind: "global" }, template({ placement: { ...template().placement, constraints } }));
    now.deploy("web", REPLICATED(1), template({ networks: [{ network: "front", aliases: [] }] }));
    now.run(20_000);
    now.edgeNode("pi3", "shop");
    const reports = new Map([...reportsOf(now.state)].filter(([id]) => id !== "pi3"));
    const adoption = startedWith(now, backup, adoptRunningTasks(backup, reports, commandContext(now.nowMs, "restore")));
    const versions = [...adoption.world.state.serviceVersion.values()];
    expect(versions.find(({ spec }) => spec.name === "web")?.spec.template.networks).toHaveLength(1);
    expect(adoption.notes.join("\n")).toContain("`davit node invite pi3 --site shop`. That replaces its containers");
    expectUntouched(now, adoption);
  });

  test("a restored coordinator stores an adopted task's fencing token on the task, not in its service, and warns if a node that may run such a task is silent", () => {
    const now = clusterOf(3);
    const backup = copyState(now.state);
    now.deploy("db", REPLICATED(1), template({ onLeaseLost: "stop" }));
    now.run(20_000);
    const [task] = now.running("db");
    const { world, notes } = restored(now, backup);
    expect(world.tasks("db")).toMatchObject([{ fencingToken: "1000000000000" }]);
    expect([...world.state.serviceVersion.values()].map(({ spec }) => spec.template.container.env)).toEqual([{}]);
    expect(notes.join()).not.toContain("twice");
    const silent = task?.nodeId === "n3" ? "n2" : "n3";
    expect(restored(now, backup, [silent]).notes).toContain(
      `make sure that the previous coordinator is off. Otherwise db can run twice despite on_lease_lost: stop, because ${silent} did not answer`,
    );
  });

  test("when a node did not answer during a restore, the coordinator later accepts its report of a task's first attempt, although the backup has a later attempt", () => {
    const now = clusterOf(1);
    now.deploy("web", REPLICATED(1), template());
    now.run(20_000);
    const [{ id } = expect.fail("no task")] = now.running("web");
    const report = now.state.taskStatus.get(id) ?? expect.fail("no status");
    now.status(id, { attempt: 3, state: "failed" });
    const backup = copyState(now.state);
    applyChanges(backup, restored(now, backup, ["n1"]).changes);
    expect(mergeStatus(backup.taskStatus.get(id), report)).toEqual(report);
  });

  test.each([
    ["attempt", { attempt: 3, state: "ready" }],
    ["state", { state: "failed" }],
  ] as const)(
    "a restored coordinator accepts the reports of a node that has answered, although the backup has a later %s of the task",
    (_, later) => {
      const now = clusterOf(1);
      now.deploy("web", REPLICATED(1), template());
      now.run(20_000);
      const [{ id } = expect.fail("no task")] = now.running("web");
      const report = now.state.taskStatus.get(id) ?? expect.fail("no status");
      const backup = copyState(now.state);
      backup.taskStatus.set(id, { ...report, ...later });
      applyChanges(backup, restored(now, backup).changes);
      expect(mergeStatus(backup.taskStatus.get(id), report)).toEqual(report);
    },
  );

  test.each([
    ["was still waiting for a node", { nodeId: undefined, address: undefined }],
    ["had another address", { address: "10.210.1.99" }],
  ])("a restored coordinator keeps a running task and its address if in the backup the task %s", (_, fields) => {
    const now = clusterOf(1);
    now.deploy("web", REPLICATED(1), template());
    now.run(20_000);
    const [task = expect.fail("no task")] = now.running("web");
    const backup = copyState(now.state);
    backup.task.set(task.id, { ...task, ...fields } as typeof task);
    const result = restored(now, backup);
    expectUntouched(now, result);
    expect(result.world.running("web")).toMatchObject([{ id: task.id, address: task.address }]);
  });

  test("a restored coordinator adopts replicas that were added after the backup, and updates the replica count", () => {
    const now = clusterOf(3);
    now.deploy("web", REPLICATED(2), template());
    now.run(20_000);
    const backup = copyState(now.state);
    now.scale("web", 5);
    now.run(20_000);
    const result = restored(now, backup);
    expect(result.notes).toEqual([
      expect.stringMatching(/^web: 3 tasks .* it has 5 replicas, as on the nodes, and not 2$/),
    ]);
    expectUntouched(now, result);
    expect(result.world.running("web")).toHaveLength(5);
  });

  test("a restored coordinator adopts a newer service version that it finds on the nodes, so redeploying that version's Compose file replaces no task", () => {
    const now = clusterOf(3);
    now.deploy("web", REPLICATED(3), template());
    now.run(20_000);
    const backup = copyState(now.state);
    now.deploy("web", REPLICATED(3), template({ image: "web:v2" }));
    now.run(60_000);
    const result = restored(now, backup);
    expectUntouched(now, result);
    const { state } = result.world;
    const version = state.serviceVersion.get(`web/${state.service.get("web")?.version}`);
    expect(version?.spec.template.container.image).toBe("web:v2");
    expect(version?.templateHash).toBe(now.state.serviceVersion.get("web/2")?.templateHash);
  });

  test("a restored coordinator replaces no task of a service whose update was half finished", () => {
    const now = clusterOf(3);
    now.deploy("web", REPLICATED(4), template());
    now.run(20_000);
    const backup = copyState(now.state);
    now.deploy("web", REPLICATED(4), template({ image: "web:v2" }), { delayMs: 600_000 });
    now.run(10_000);
    const images = new Set(now.running("web").map(({ specVersion }) => specVersion));
    expect(images.size).toBe(2);
    expectUntouched(now, restored(now, backup));
  });

  test("a restored coordinator adopts an unknown service with its tasks and address, and says how to remove it", () => {
    const now = clusterOf(3);
    const backup = copyState(now.state);
    now.deploy("web", REPLICATED(2), template());
    now.deploy("agent", { kind: "global" }, template());
    const web = now.state.service.get("web");
    if (web !== undefined) now.state.service.set("web", { ...web, address: "10.210.224.7" });
    now.run(20_000);
    const result = restored(now, backup);
    expect(result.notes.join("\n")).toContain("davit service rm web");
    expectUntouched(now, result);
    expect(result.world.running("agent")).toHaveLength(3);
    expect(result.world.state.service.get("web")?.address).toBe("10.210.224.7");
  });

  test("a restored coordinator does not start a service on a volume that the service's newer version has left", () => {
    const now = clusterOf(1);
    for (const name of ["data", "data2"]) now.volume(name);
    now.deploy("db", REPLICATED(1), template({ volume: "data" }));
    now.run(20_000);
    const backup = copyState(now.state);
    now.deploy("db", REPLICATED(1), template({ volume: "data2" }));
    now.run(60_000);
    for (const task of now.running("db")) now.state.task.set(task.id, { ...task, desired: "shutdown" });
    const { world, notes } = restored(now, backup);
    expect(notes).toEqual(["db is stopped, because its newest version does not mount data. Deploy the stack again"]);
    world.run(60_000);
    expect(world.running("db")).toEqual([]);
  });

  test("when a volume moved after the backup was taken, a restored coordinator does not start a task on the outdated data on the old node", () => {
    const now = clusterOf(2);
    now.volume("data");
    now.deploy("db", REPLICATED(1), template({ volume: "data" }));
    now.run(20_000);
    const backup = copyState(now.state);
    const [task] = now.running("db");
    const [from, to] = task?.nodeId === "n1" ? ["n1", "n2"] : ["n2", "n1"];
    now.state.volumePin.set(
      "data",
      pinFrom({
        id: asId("data"),
        nodeIds: [asId(to)],
        createdOnNodeIds: [asId(to)],
        staleNodeIds: [asId(from)],
      }),
    );
    now.state.task.delete(task?.id ?? "");
    now.run(20_000);
    expect(now.running("db")[0]?.nodeId).toBe(to);
    const result = restored(now, backup);
    expect(listsOf(result.world.state.volumePin.get("data"))).toMatchObject({ nodeIds: [to], staleNodeIds: [from] });
    expectUntouched(now, result);
    // If the old node has not answered, its task from the backup must not start again when the node returns.
    const { state } = restored(now, backup, [from]).world;
    expect([...state.task.values()].filter(({ desired }) => desired === "running")).toMatchObject([{ nodeId: to }]);
  });

  test("a restored coordinator learns from an adopted task which generation its volume has, and that the node has its history", () => {
    const now = clusterOf(1);
    const backup = copyState(now.state);
    now.volume("data");
    now.deploy("db", REPLICATED(1), template({ volume: "data" }));
    now.run(20_000);
    const nodeIds = [asId<"node">("n1")];
    const known = { historyNodeIds: nodeIds, lineage: { generation: "g2", supersedes: ["g1"] } };
    now.state.volumePin.set("data", pinFrom({ id: asId("data"), nodeIds, createdOnNodeIds: nodeIds, ...known }));
    expect([...restored(now, backup).world.state.volumePin.values()].map((pin) => listsOf(pin))).toMatchObject([known]);
  });

  test("when a restored coordinator adopts a service, it recovers the service's template placeholders and per-replica volumes instead of copying one replica's values", () => {
    const now = clusterOf(2);
    const written = template();
    const { container } = written;
    const backup = copyState(now.state);
    now.volume("data");
    const data = now.state.volume.get("data");
    if (data !== undefined) now.state.volume.set("data", { ...data, perReplica: true });
    const mount = { kind: "volume", volume: "data", target: "/data", readOnly: false, perReplica: true } as const;
    const env = { ID: "broker-{{.Task.Slot}}", NODE: "{{.Node.Hostname}}", PLAIN: "1" };
    now.deploy("db", REPLICATED(2), { ...written, container: { ...container, env, mounts: [mount] } });
    now.run(20_000);
    const result = restored(now, backup);
    expectUntouched(now, result);
    const { state } = result.world;
    const version = state.serviceVersion.get(`db/${state.service.get("db")?.version}`);
    expect(version?.spec.template.container).toMatchObject({ env, mounts: [mount] });
    expect([...state.volume.values()].map(({ name }) => name).toSorted()).toEqual(["data", "data.1", "data.2"]);
  });

  test("a restored coordinator lets a running job continue and does not start its run twice", () => {
    const now = clusterOf(2);
    const until = { restart: { condition: "on-failure", delayMs: 1_000, maxAttempts: 0, windowMs: 0 } } as const;
    now.deploy(
      "job",
      { kind: "replicated-job", completions: 1, concurrency: 1 },
      template({ ...until, image: "long" }),
    );
    const backup = copyState(now.state);
    now.run(3_000);
    const result = restored(now, backup);
    expectUntouched(now, result);
    expect([...result.world.state.run.values()]).toHaveLength(1);
  });

  test("a restored coordinator reports the nodes that joined or were removed after the backup", () => {
    const now = clusterOf(2);
    const backup = copyState(now.state);
    now.node("n3");
    now.state.node.delete("n1");
    const { notes } = restored(now, backup);
    expect(notes).toEqual([
      expect.stringMatching(/^n1 was removed after the backup was made. Remove it again: `davit node rm --force n1`$/),
      expect.stringMatching(/^n3 .* joined after the backup was made\. Add it again: `davit node add root@/),
    ]);
  });
});

test("a restored coordinator ignores one node's network configuration if it contradicts that of the other nodes", () => {
  const now = clusterOf(3);
  now.deploy("web", REPLICATED(3), template());
  now.run(20_000);
  const backup = copyState(now.state);
  const reports = new Map(reportsOf(now.state));
  const hostile = reports.get(asId("n3"));
  if (hostile === undefined) expect.fail("n3 tells nothing");
  const routes = hostile.routes.map((one) => (one.kind === "mesh" ? { ...one, nodes: [] } : one));
  reports.set(asId("n3"), { ...hostile, routes });
  expect(adoptRunningTasks(backup, reports, commandContext(now.nowMs, "restore")).notes).toEqual([]);
});

test("a restored coordinator stops no running task, whatever random changes happened after the backup", () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const chance = new SeededRandom(`restore-${seed}`);
    const now = clusterOf(4);
    const act = (): void => {
      const name = `s${1 + Math.floor(chance.fraction() * 4)}`;
      const image = `web:v${1 + Math.floor(chance.fraction() * 3)}`;
      const replicas = 1 + Math.floor(chance.fraction() * 5);
      const dice = chance.fraction();
      if (dice < 0.5) now.deploy(name, REPLICATED(replicas), template({ image }));
      else if (dice < 0.75) now.scale(name, replicas);
      else if (dice < 0.85) now.state.service.delete(name);
      else now.availability(asId(`n${replicas}`), chance.happens(0.5) ? "drain" : "active");
      now.run(1_000 + chance.fraction() * 20_000);
    };
    for (let step = 0; step < 3; step++) act();
    const backup = copyState(now.state);
    for (let step = 0; step < 4; step++) act();
    for (const id of now.state.node.keys()) now.availability(asId(id), "active");
    now.run(60_000);
    for (const node of backup.node.values()) backup.node.set(node.id, { ...node, availability: "active" });
    expectUntouched(now, restored(now, backup));
  }
});

test("a restored coordinator cancels the deletions of volume data that were pending when the backup was taken, and reports this", () => {
  const now = clusterOf(2);
  const backup = copyState(now.state);
  backup.volumeDeletion.set("data", {
    id: "data",
    requestedAtMs: 0,
    targets: [{ nodeId: asId("n2"), isKnownToHaveData: true }],
  });
  const { world, notes } = restored(now, backup);
  expect(world.state.volumeDeletion.size).toBe(0);
  expect(notes).toEqual([expect.stringContaining("the deletion of volume data on n2 is cancelled")]);
});

test("after a coordinator restore, a preview stack no longer expires, because the user may have decided to keep that stack", () => {
  const now = clusterOf(2);
  const data = { name: "shop_data", driver: "local", driverOpts: {}, labels: {}, external: false };
  const spec = { ...stackOf("shop", [serviceOf("shop", "web")]), volumes: [data] };
  applyChanges(now.state, withLifetime(spec, 1_000, deployStack(spec))(now.state, commandContext(now.nowMs)).changes);
  now.run(30_000);
  const expire = (state: State) => removeExpiredPreview("shop")(state, commandContext(now.nowMs)).changes;
  expect(expire(now.state)).not.toEqual([]);
  const { world, notes } = restored(now, copyState(now.state));
  expect(previewExpiries(world.state).size).toBe(0);
  expect(expire(world.state)).toEqual([]);
  expect(notes).toEqual([expect.stringContaining("the preview shop no longer expires")]);
});

describe("images after a restore", () => {
  const specOf = (image: string) => stackOf("shop", [serviceOf("shop", "web", { image })]);

  function apply<Result>(world: WorldModel, command: Command<Result>, digest?: string): Result {
    const digests = { pull: digest !== undefined, digestOf: () => digest };
    const { changes, result } = command(world.state, { ...commandContext(world.nowMs, `${world.nowMs}`), digests });
    applyChanges(world.state, changes);
    world.run(30_000);
    return result;
  }

  function expectRedeployKeepsTasks(now: WorldModel, backup: State, image: string): WorldModel {
    const { world } = restored(now, backup);
    apply(world, deployStack(specOf(image)));
    expect(runningIds(world)).toEqual(runningIds(now));
    return world;
  }

  test("after a coordinator restore, a service whose node is drained starts on another node once its Compose file is deployed again", () => {
    const now = clusterOf(2);
    const backup = copyState(now.state);
    const stack = stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]);
    apply(now, deployStack(stack));
    const { world } = restored(now, backup);
    const [{ nodeId = expect.fail("no node") } = expect.fail("no task")] = world.state.task.values();
    apply(world, updateNode({ ref: nodeId, patch: { availability: "drain", drainDeadlineMs: 1_000 } }));
    expect(runningIds(world)).toEqual([]);
    apply(world, deployStack(stack));
    expect(runningIds(world)).toHaveLength(1);
  });

  test("after a coordinator restore, redeploying the same Compose file keeps an image digest that was pulled after the backup", () => {
    const now = clusterOf(2);
    apply(now, deployStack(specOf("web:1")), "sha256:a");
    const backup = copyState(now.state);
    apply(now, deployStack(specOf("web:1")), "sha256:b");
    const { state } = expectRedeployKeepsTasks(now, backup, "web:1");
    expect([...state.serviceVersion.values()].at(-1)?.imageDigest).toBe("sha256:b");
  });
});

test("when a service was removed and redeployed after the backup, a restored coordinator starts no second task that writes to the service's volume", () => {
  const now = clusterOf(1);
  const deploy = deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })]));
  const apply = (command: Command<unknown>): void => {
    applyChanges(now.state, command(now.state, commandContext(now.nowMs, `${now.nowMs}`)).changes);
    now.run(60_000);
  };
  apply(deploy);
  const backup = copyState(now.state);
  apply(removeService({ ref: "shop_db" }));
  apply(deploy);
  const { world, notes } = restored(now, backup);
  world.run(60_000);
  expect(runningIds(now)).toHaveLength(1);
  expect(runningIds(world)).toEqual(runningIds(now));
  expect(notes.join()).toContain("shop_db is stopped");
});

test.each([
  ["shop_data", { stack: "shop", isReconstructed: true }],
  ["wiki_data", { isUnclaimed: true }],
  ["shop_test_data", { isUnclaimed: true }],
])(
  "a restored coordinator gives the volume %s to the stack that mounts it only if no other stack can own that name",
  (volume, owner) => {
    const now = clusterOf(1);
    const backup = copyState(now.state);
    const deploy = deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume })]));
    applyChanges(now.state, deploy(now.state, commandContext(now.nowMs)).changes);
    now.run(20_000);
    const { state } = restored(now, backup).world;
    expect([...state.volume.values()]).toMatchObject([owner]);
    applyChanges(state, removeStack({ name: "shop", volumes: true })(state, commandContext(now.nowMs)).changes);
    expect(state.volume.size).toBe("stack" in owner ? 0 : 1);
  },
);

test("adding a host that joined again after the backup names the removal that must come first", () => {
  const { state, nowMs } = clusterOf(1);
  const node = state.node.get("n1") ?? expect.fail("no node");
  const unreportedHosts = [{ name: "n1", host: node.address.host, hasJoinedAfterBackup: true }] as const;
  setList(state, "unreportedHost", unreportedHosts);
  const command = addNode(node, { volumeExistsByName: new Map(), hasVolumesOfOtherCluster: false });
  expect(() => command(state, commandContext(nowMs))).toThrow(
    expect.objectContaining({ hint: expect.stringContaining("davit node rm --force n1") }),
  );
});
