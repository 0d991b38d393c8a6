// Tests how the CLI, the API and the dashboard show a node's conditions.

import { expect, test } from "vitest";
import { applyChange } from "#core/model/world.ts";
import { nodeStatus } from "#dashboard/model/status.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

test.each([
  ["disk", "disk full", "node_disk_low"],
  ["memory", "memory low", "node_memory_low"],
  ["mesh", "mesh down", "node_mesh_down"],
  ["ingress", "ingress down", "node_ingress_down"],
])(
  "the node condition %s appears as '%s' in the CLI's lists, and as one problem in the cluster status",
  async (name, label, kind) => {
    const { backend, client } = await serve();
    const { state } = backend.model;
    const status = state.nodeStatus.get(backend.model.node("n1")) ?? expect.fail("the node has a status");
    const conditions = { [name]: { reason: "the cause", sinceMs: backend.nowMs() } };
    applyChange(state, { op: "put", kind: "nodeStatus", record: { ...status, conditions } });
    const cli = new Harness({ client, nowMs: backend.nowMs() });
    expect(await cli.run("node", "ls")).toBe(0);
    expect(cli.stdout).toMatch(new RegExp(`^n1 .* ${label} .* the cause, so the node is the last choice`, "m"));
    expect(nodeStatus(await client("GET /v1/nodes/{ref}", { ref: "n1" }))).toEqual(["bad", label]);
    const problems = (await client("GET /v1/status")).problems.filter((one) => one.kind !== "node_agent_outdated");
    expect(problems).toMatchObject([{ kind, reason: expect.stringContaining("the cause") }]);
  },
);

test("when a node passes `node check` although its firewall drops the traffic of containers, the command warns about it", async () => {
  const { backend, client } = await serve();
  const { state } = backend.model;
  backend.model.node("n2");
  const status = state.nodeStatus.get(backend.model.node("n1")) ?? expect.fail("the node has a status");
  const conditions = { mesh: { reason: "a chain drops the traffic", sinceMs: backend.nowMs() } };
  applyChange(state, { op: "put", kind: "nodeStatus", record: { ...status, conditions } });
  const cli = new Harness({ client, nowMs: backend.nowMs() });
  await cli.run("node", "check", "--all");
  expect(cli.stderr.match(/^warning: .*/gm)).toEqual([
    "warning: n1 passes these checks, but its mesh is still reported as down: a chain drops the traffic",
  ]);
});

test("while failover is suspended, no CLI list shows a task as healthy if its node is not responding", async () => {
  const { backend, client } = await serve();
  const id = backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(20_000);
  backend.model.presence.set(id, "silent");
  backend.model.failoverSuspended = true;
  const cli = new Harness({ client, nowMs: backend.nowMs() });
  expect(await cli.run("ps")).toBe(0);
  expect(cli.stdout).toMatch(/ unknown \(was running\) .* n1 is silent, and failover is suspended$/m);
  expect(cli.stdout).not.toContain("healthy");
  for (const noun of ["service", "stack"]) {
    const list = new Harness({ client, nowMs: backend.nowMs() });
    expect(await list.run(noun, "ls")).toBe(0);
    expect(list.stdout).toContain("0/1");
  }
});

test("`node rm` leaves no cleanup pending if the host has joined again as another node", async () => {
  const { backend, client } = await serve();
  const [oldId, newId] = [backend.model.node("n1"), backend.model.node("n1-2")];
  const { state } = backend.model;
  const { address, joinedAtMs } = state.node.get(oldId) ?? expect.fail("n1 exists");
  const successor = state.node.get(newId) ?? expect.fail("n1-2 exists");
  applyChange(state, { op: "put", kind: "node", record: { ...successor, address, joinedAtMs: joinedAtMs + 1 } });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "--force", "n1"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("has since joined as node n1-2");
  expect([...backend.model.state.removedNode.values()].filter(({ cleanup }) => cleanup !== undefined)).toEqual([]);
});
