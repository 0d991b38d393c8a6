// Tests how the CLI and the API show a node whose container engine does not respond.

import { expect, test } from "vitest";
import { applyChange } from "#core/model/world.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

/**
 * Starts a cluster whose only task is on n1. The agent of n1 reports that Docker is down and that the task's process
 * has exited.
 */
async function outage(): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  const { backend, client } = serving;
  const id = backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(20_000);
  const { state } = backend.model;
  const node = state.nodeStatus.get(id) ?? expect.fail("the node has a status");
  const conditions = { engine: { reason: "Docker does not answer", sinceMs: backend.nowMs() } };
  applyChange(state, { op: "put", kind: "nodeStatus", record: { ...node, conditions } });
  const { healthy: _, ...task } = [...state.taskStatus.values()][0] ?? expect.fail("the task has a status");
  const record = { ...task, outage: "exited", reason: "its process is gone" } as const;
  applyChange(state, { op: "put", kind: "taskStatus", record });
  return { ...serving, cli: new Harness({ client, nowMs: backend.nowMs() }) };
}

test("`node ls`, `ps` and `service ls` show a Docker outage on a node", async () => {
  const { cli } = await outage();
  for (const command of [["node", "ls"], ["ps"], ["service", "ls"]]) expect(await cli.run(...command)).toBe(0);
  expect(cli.stdout).toMatch(/^n1 .* engine down .* Docker does not answer, .*systemctl status docker/m);
  expect(cli.stdout).toMatch(/shop_web\.1 .* failed .* Docker does not answer on n1; its process is gone$/m);
  expect(cli.stdout).toMatch(/shop_web .* 0\/1/);
});

test("the API and the metrics show a Docker outage on a node", async () => {
  const { client, url, tokenOf } = await outage();
  expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).engineTrouble).toContain("Docker does not answer");
  const metrics = await fetch(`${url}/v1/metrics`, { headers: { authorization: `Bearer ${await tokenOf("viewer")}` } });
  expect((await metrics.text()).split("\n")).toEqual(
    expect.arrayContaining(['davit_node_ready{node="n1"} 0', 'davit_node_condition{node="n1",condition="engine"} 1']),
  );
});

test("a drain finishes during a Docker outage and names the tasks that the node cannot stop", async () => {
  const { backend, cli } = await outage();
  const { state } = backend.model;
  const [task = expect.fail("there is a task")] = state.task.values();
  const [status = expect.fail("it has a status")] = state.taskStatus.values();
  const { outage: _, ...alive } = status;
  applyChange(state, { op: "put", kind: "task", record: { ...task, desired: "shutdown" } });
  applyChange(state, { op: "put", kind: "taskStatus", record: alive });
  expect(await cli.run("node", "drain", "n1")).toBe(0);
  expect(cli.stdout).toBe(
    "n1 is drained, but Docker does not answer there. These tasks may keep running until Docker answers again: shop_web.1\n",
  );
});

test("`node rm` says that Docker does not answer, instead of waiting for the node's tasks to stop", async () => {
  const { backend, cli } = await outage();
  const { state } = backend.model;
  for (const task of state.task.values())
    applyChange(state, { op: "put", kind: "task", record: { ...task, desired: "shutdown" } });
  expect(await cli.run("node", "rm", "n1")).not.toBe(0);
  expect(cli.stderr).toMatch(/cannot remove n1: Docker does not answer.*--force/s);
});
