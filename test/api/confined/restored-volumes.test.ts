// Tests that a confined token cannot reach the data of volumes before a restored coordinator knows whose it is.

import { expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { setList } from "#test/set-list.ts";
import { deploy, refusal } from "../serving.ts";
import { setUp, stack, WITH_DATA } from "./set-up.ts";

test("while a restored coordinator waits for a node, a confined token sees the hold and cannot touch its volumes", async () => {
  const { backend, ci, token, url } = await setUp();
  await deploy(ci, WITH_DATA);
  backend.run(10_000);
  await deploy(ci, stack());
  backend.run(60_000);
  const { state } = backend.model;
  setList(state, "restoreWait", [{ nodeNames: ["n9"], deadNodeIds: [] }]);
  await deploy(ci, stack({ environment: { A: "1" } }));
  const ref = "ci_data";
  expect((await ci("GET /v1/volumes/{ref}", { ref })).hold?.reason).toContain("n9 may have newer data");
  const exported = await fetch(`${url}/v1/volumes/${ref}/data`, { headers: { authorization: `Bearer ${token}` } });
  expect(await exported.text()).toContain("waits for n9");
  for (const act of [
    () => ci("DELETE /v1/volumes/{ref}", { ref, data: true }),
    () => ci("DELETE /v1/volumes/{ref}", { ref, data: false }),
    () => ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true }),
  ])
    expect((await refusal(act())).message).toContain("waits for n9");
  await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: false });
  state.restoreWait.clear();
  await ci("DELETE /v1/volumes/{ref}", { ref, data: true });
  expect(state.volumeDeletion.has(ref)).toBe(true);
});

test("after a restore, a confined token sees the hold on its own volume, and nothing of other stacks", async () => {
  const { backend, ci } = await setUp();
  await deploy(ci, WITH_DATA);
  backend.run(10_000);
  const { state } = backend.model;
  const missing = [...state.service.values()].map(({ id: serviceId, name, stack: owner = "" }) => {
    const description = `${name} last ran with shop_data`;
    return { kind: "service", name, stack: owner, serviceId, description, heldVolumes: [`${owner}_data`] } as const;
  });
  const cluster = clusterOf(state);
  state.cluster.set(cluster.id, {
    ...cluster,
    restore: { missing, uncheckedServices: ["shop_web"], uncheckedNodes: [] },
  });
  backend.notifyChange();
  const status = JSON.stringify(await ci("GET /v1/status"));
  expect(status).toContain("ci_x last ran with (hidden)");
  expect(status).not.toContain("shop");
});
