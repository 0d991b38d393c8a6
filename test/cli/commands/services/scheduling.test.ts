// Tests the CLI commands that explain task placement or move tasks.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deploy, serve, type Serving, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const SHOP = stackOf("shop", [
  serviceOf("shop", "web"),
  serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }),
]);

/** Starts a cluster in which the stack "shop" runs on n1. */
async function shop(options: HarnessOptions = {}): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  serving.backend.model.node("n1");
  await deploy(serving.client, SHOP);
  serving.backend.run(20_000);
  return { ...serving, cli: new Harness({ client: serving.client, nowMs: serving.backend.nowMs(), ...options }) };
}

/** Deploys ml_train with three tasks that each reserve one GPU. Returns the tasks as they are three seconds later. */
async function trainOnGpus({ backend, client }: Pick<Serving, "backend" | "client">) {
  const reservations = { cpus: 0, memoryBytes: 0, generic: { gpu: 1 } };
  const limits = { cpus: 0, memoryBytes: 0, pids: 0 };
  const ml = serviceOf("ml", "train", { replicas: 3, template: { resources: { limits, reservations } } });
  await deploy(client, stackOf("ml", [ml]));
  backend.run(3_000);
  return await client("GET /v1/services/{ref}/tasks", { ref: "ml_train" });
}

describe("scheduling", () => {
  test("`service explain` shows where the next task would run, and why each node rejects a waiting task", async () => {
    const { cli, backend, client } = await shop();
    backend.model.node("n2", { disk: "ssd" });
    expect(await cli.run("service", "explain", "shop_web")).toBe(0);
    expect(cli.stdout).toMatch(/^the next task of shop_web would run on n2$/m);
    expect(cli.stdout).toMatch(/^n2 +0 +eligible, rank 1 +failed there 0, tasks of the same version 0, /m);
    expect(cli.stdout).toMatch(/^n1 +2 +eligible, rank 2 +failed there 0, tasks of the same version 2, /m);
    backend.model.availability(asId("n1"), "pause");
    backend.model.lose(asId("n2"));
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 4 } });
    backend.run(1_000);
    cli.stdout = "";
    expect(await cli.run("service", "explain", "shop_web")).toBe(0);
    expect(cli.stdout).toMatch(/^2 tasks wait: 1 node is down; 1 node is paused \(shop_web\.3, shop_web\.4\)$/m);
    expect(cli.stdout).toMatch(/^n1 +2 +is paused$/m);
    expect(cli.stdout).toMatch(/^n2 +0 +is down$/m);
  });

  test("`service restart` replaces the tasks one at a time and keeps the version", async () => {
    const { cli, backend, client } = await shop();
    const before = (await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ id }) => id);
    expect(await cli.run("service", "restart", "shop_web", "--detach")).toBe(0);
    expect(cli.stdout).toBe("restarting shop_web\n");
    backend.run(1_000);
    expect(
      (await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).filter(({ id }) => before.includes(id)),
    ).toHaveLength(1);
    backend.run(20_000);
    const after = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    expect([after.version, after.healthy]).toEqual([1, 2]);
    expect(after.tasks.filter(({ id }) => before.includes(id))).toEqual([]);
    expect(backend.history.some(({ type }) => type === "service.restarted")).toBe(true);
  });

  test("`node drain --deadline` names tasks that fit on no other node and keeps them running until the deadline", async () => {
    const { backend, client, cli } = await shop({ passes: () => false });
    const done = cli.run("node", "drain", "n1", "--deadline", "30s", "--yes");
    await until(() => cli.stderr.includes("3 tasks left"));
    expect(await client("GET /v1/nodes/{ref}", { ref: "n1" })).toMatchObject({
      availability: "drain",
      drainUntil: expect.any(String),
    });
    backend.run(20_000);
    expect(
      (await client("GET /v1/nodes/{ref}/tasks", { ref: "n1" })).filter(({ desired }) => desired === "running"),
    ).toHaveLength(3);
    backend.run(30_000);
    cli.elapse(300);
    expect(await done).toBe(0);
    expect(cli.stdout).toBe("n1 has no tasks left\n");
    expect(cli.stderr).toContain("no other node can run shop_web.1: 1 node is draining\n");
    expect(cli.stderr).toContain("the data of shop_data is still on n1");
    await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "active" } });
    expect("drainUntil" in (await client("GET /v1/nodes/{ref}", { ref: "n1" }))).toBe(false);
    await expect(
      client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { drainDeadlineMs: 1_000 } }),
    ).rejects.toMatchObject({ code: "invalid_input" });
  });

  test("`node drain` warns about services whose data is on the node, and asks for confirmation when it can prompt", async () => {
    const { backend, client, cli } = await shop({ answers: ["no", "y"] });
    backend.model.node("n2");
    const danger = "danger: shop_store would stop, because its data is on n1: shop_data\n";
    expect(await cli.run("node", "drain", "n1")).toBe(4);
    expect(cli.stderr).toBe(
      `${danger}  hint: move the data first: davit node drain n1 --move-volumes\ndavit: nothing was changed\n`,
    );
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).availability).toBe("active");
    expect(await cli.run("node", "drain", "n1", "--detach")).toBe(0);
    expect(cli.asked).toEqual(["Go on anyway? [y/N] ", "Go on anyway? [y/N] "]);
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).availability).toBe("drain");
    await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "active" } });
    for (const options of [{}, { answers: [] }]) {
      const unasked = new Harness({ client, ...options });
      expect(await unasked.run("node", "drain", "n1", "--detach", "--yes")).toBe(0);
      expect([unasked.stderr, unasked.asked]).toEqual([danger, []]);
      await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "active" } });
    }
    expect(await cli.run("node", "drain", "n2", "--detach")).toBe(0);
    expect(cli.asked).toHaveLength(2);
  });

  test("`node drain` also warns about a service that is scaled to zero and has its data on the node", async () => {
    const { backend, cli } = await shop({ answers: ["no"] });
    const { service } = backend.model.state;
    for (const record of service.values()) service.set(record.id, { ...record, idleReplicas: 0 });
    backend.run(20_000);
    expect(await cli.run("node", "drain", "n1")).toBe(4);
    expect(cli.stderr).toContain("shop_store would stop, because its data is on n1: shop_data");
    expect(cli.asked).toEqual(["Go on anyway? [y/N] "]);
  });

  test("`node rm` explains what happens to the node's data and asks for confirmation when it can prompt", async () => {
    const { backend, client, cli } = await shop({ answers: ["no", undefined] });
    const question = "Remove n1 (10.0.0.11) from the cluster? [y/N] ";
    expect(await cli.run("node", "rm", "n1")).toBe(4);
    expect(cli.stderr).toMatch(/shop_store would stop.*shop_web would stop/s);
    cli.stderr = "";
    expect(await cli.run("node", "rm", "n1", "--volumes")).toBe(4);
    expect(cli.stderr).toMatch(/the data of these services is deleted: shop_store .*only data of shop_data/s);
    expect(cli.asked).toEqual([question, question]);
    expect(backend.model.state.node.size).toBe(1);
    const unasked = new Harness({ client });
    expect(await unasked.run("node", "rm", "n1", "--yes")).toBe(0);
    expect(unasked.stdout).toBe("removed n1\n");
    expect(backend.model.state.node.size).toBe(0);
  });

  test("`node rm` of a lost node names the services that wait for it, and does not advise moving their data", async () => {
    const { backend, cli } = await shop({ answers: ["no"] });
    for (const { id } of backend.model.state.node.values()) backend.model.lose(id);
    backend.model.state.task.clear();
    await cli.run("node", "rm", "n1");
    expect(cli.stderr).toContain("shop_store (shop_data)\n  davit status names the second copies");
  });

  test("`service scale` warns when several tasks would share one volume", async () => {
    const { cli } = await shop();
    expect(await cli.run("service", "scale", "shop_web=3", "shop_store=3", "--detach")).toBe(0);
    expect(cli.stderr).toMatch(/^warning: shop_store: 3 tasks share volume shop_data, .*\n$/);
  });

  test("a node's generic resources can be set and removed, and their amount limits how many tasks can reserve them", async () => {
    const { backend, client, cli } = await shop();
    expect(await cli.run("node", "update", "n1", "--generic", "gpu=2")).toBe(0);
    expect(cli.stdout).toContain("n1 is at 10.0.0.11 and has gpu=2\n");
    const tasks = await trainOnGpus({ backend, client });
    expect(tasks.map(({ node, reason }) => node ?? reason).sort()).toEqual(["1 node lacks 1 gpu", "n1", "n1"]);
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).reservedByTasks.generic).toEqual({ gpu: 2 });
    expect(await cli.run("node", "update", "n1", "--generic", "gpu=")).toBe(2);
    expect(cli.stderr).toContain("'gpu=' is not a generic resource");
    await expect(client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { generic: { "a b": 1 } } })).rejects.toMatchObject(
      { code: "invalid_input" },
    );
    expect(await cli.run("node", "update", "n1", "--generic", "gpu-")).toBe(0);
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).resources.generic).toEqual({});
  });

  test("`node update --role` promotes and demotes a node, and refuses other roles", async () => {
    const { client, cli } = await shop();
    const role = async () => (await client("GET /v1/nodes/{ref}", { ref: "n1" })).role;
    expect(await role()).toBe("worker");
    expect(await cli.run("node", "update", "n1", "--role", "manager")).toBe(0);
    expect(cli.stdout).toContain("n1 is a manager");
    expect(await role()).toBe("manager");
    expect(await cli.run("node", "update", "n1", "--role", "leader")).toBe(2);
    expect(await cli.run("node", "update", "n1", "--role", "worker")).toBe(0);
    expect(await role()).toBe("worker");
  });

  test("a node shows the IDs of its generic resources, such as GPUs, and each ID is assigned to only one task", async () => {
    const { backend, client, cli } = await shop();
    expect(await cli.run("node", "update", "n1", "--generic", "gpu=GPU-a,GPU-b")).toBe(0);
    expect(cli.stdout).toContain("n1 is at 10.0.0.11 and has gpu=GPU-a,GPU-b\n");
    const tasks = await trainOnGpus({ backend, client });
    expect(
      tasks
        .map(({ generic, reason }) => generic ?? reason)
        .map(String)
        .sort(),
    ).toHaveLength(3);
    expect(tasks.flatMap(({ generic }) => generic?.["gpu"] ?? []).sort()).toEqual(["GPU-a", "GPU-b"]);
    expect(await client("GET /v1/nodes/{ref}", { ref: "n1" })).toMatchObject({
      resources: { generic: { gpu: 2 } },
      genericIds: { gpu: ["GPU-a", "GPU-b"] },
    });
    await expect(
      client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { generic: { gpu: ["a", "a"] } } }),
    ).rejects.toThrow("or is listed twice");
    await expect(client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { generic: { gpu: ["a b"] } } })).rejects.toThrow(
      "is not a valid ID for gpu",
    );
  });

  test("davit rebalance shows its plan and moves tasks only after confirmation", async () => {
    const { backend, cli, client } = await shop({ answers: ["no", "y"] });
    backend.model.node("n2");
    expect(await cli.run("rebalance", "--dry-run")).toBe(0);
    expect(cli.stdout).toMatch(
      /^shop_web\.1 +n1 +n2 +tasks of the same version: 1 on n1 \(not counting this task\), 0 on n2$/m,
    );
    expect(cli.stdout).toContain("shop_store stays: its volume shop_data is on one node's disk\n");
    expect(await cli.run("rebalance")).toBe(4);
    expect(cli.stderr).toContain("nothing was changed\n");
    expect(await cli.run("rebalance", "--detach")).toBe(0);
    expect((await client("GET /v1/services/{ref}", { ref: "shop_web" })).tasks).toHaveLength(2);
    backend.run(20_000);
    expect((await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ node }) => node).sort()).toEqual([
      "n1",
      "n2",
    ]);
    cli.stdout = "";
    expect(await cli.run("rebalance", "--yes")).toBe(0);
    expect(cli.stdout).toContain("nothing to move: the tasks are already where the scheduler would place them");
    const alone = new Harness({ client });
    backend.model.availability(asId("n2"), "drain");
    backend.run(20_000);
    backend.model.availability(asId("n2"), "active");
    expect(await alone.run("rebalance")).toBe(4);
    expect(alone.stderr).toContain("check the plan, then run the command again with --yes");
    await expect(
      client("POST /v1/rebalance", { body: { moves: [{ taskId: "gone", nodeId: "n2" }] } }),
    ).rejects.toMatchObject({
      code: "out_of_sequence",
    });
  });
});
