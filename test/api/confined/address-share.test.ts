// Tests that the stacks of a confined token cannot take all addresses of a node, which other stacks need for new tasks.

import { expect, test } from "vitest";
import { MAX_CONFINED_ADDRESSES } from "#core/place/filters.ts";
import { deploy, serve, type Serving } from "../serving.ts";
import { confinedTo, grant, stack } from "./set-up.ts";

const withReplicas = (replicas: number, name: string, keys: object = {}) =>
  stack({ deploy: { replicas, update_config: { parallelism: 0 } }, ...keys }, {}, name);

async function oneNode(pattern: string) {
  const serving = await serve();
  serving.backend.model.node("n1");
  return { ...serving, ...(await confinedTo(serving, pattern)) };
}

async function runningTasks({ client, backend }: Serving, ref: string) {
  backend.run(60_000);
  return (await client("GET /v1/services/{ref}/tasks", { ref })).filter(({ state }) => state === "running");
}

test("a confined stack runs at most 100 tasks on a node, says why its other tasks wait, and leaves room for other stacks", async () => {
  const serving = await oneNode("ci");
  await deploy(serving.ci, withReplicas(250, "ci"));
  expect(await runningTasks(serving, "ci_x")).toHaveLength(MAX_CONFINED_ADDRESSES);
  const tasks = await serving.ci("GET /v1/services/{ref}/tasks", { ref: "ci_x" });
  expect(JSON.stringify(tasks)).toContain("has 100 tasks of the confined stack ci");
  await deploy(serving.client, withReplicas(141, "vault"));
  expect(await runningTasks(serving, "vault_x")).toHaveLength(141);
});

test("the stacks of a pattern together run at most 100 tasks on a node", async () => {
  const serving = await oneNode("pr*");
  await deploy(serving.ci, withReplicas(80, "pr1"));
  expect(await runningTasks(serving, "pr1_x")).toHaveLength(80);
  await deploy(serving.ci, withReplicas(80, "pr2"));
  expect(await runningTasks(serving, "pr2_x")).toHaveLength(20);
});

test("a confined stack that has its whole share of a node can still be updated", async () => {
  const serving = await oneNode("ci");
  await deploy(serving.ci, withReplicas(MAX_CONFINED_ADDRESSES, "ci"));
  await runningTasks(serving, "ci_x");
  await deploy(serving.ci, withReplicas(MAX_CONFINED_ADDRESSES, "ci", { image: "web:v2" }));
  serving.backend.run(120_000);
  const tasks = await runningTasks(serving, "ci_x");
  expect(tasks.filter(({ image }) => image.startsWith("web:v2"))).toHaveLength(MAX_CONFINED_ADDRESSES);
});

test("with the grant priority, the waiting tasks of a confined stack start on a node that has 100 of them", async () => {
  const serving = await oneNode("ci");
  await deploy(serving.ci, withReplicas(130, "ci"));
  await runningTasks(serving, "ci_x");
  await grant(serving, "ci", "priority");
  expect(await runningTasks(serving, "ci_x")).toHaveLength(130);
});
