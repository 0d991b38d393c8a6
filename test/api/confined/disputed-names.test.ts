// Tests that after a restore nobody fills a volume or secret which a confined stack uses under a name that it has lost.

import { expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { deploy, refusal } from "../serving.ts";
import { grant, MOUNTS_D, setUp, stack, X } from "./set-up.ts";

const OWN = stack({ volumes: ["a_d:/d"] }, { volumes: { a_d: {} } });
const OTHER = stack(MOUNTS_D, { volumes: { d: {} } }, "ci_a");
const DISPUTE = "the confined stack ci uses it in ci_x, but does not own it";

/** Deploys the volume ci_a_d with the token, and then takes it from the stack as a restore does. */
async function withDisownedVolume() {
  const serving = await setUp();
  await deploy(serving.ci, OWN);
  serving.backend.run(60_000);
  const { state } = serving.backend.model;
  for (const { stack: owner, ...volume } of state.volume.values())
    if (owner === "ci") state.volume.set(volume.id, { ...volume, isUnclaimed: true });
  return { ...serving, state };
}

test.each([
  ["claim", OTHER],
  ["mount", stack(MOUNTS_D, { volumes: { d: { name: "ci_a_d", external: true } } }, "blog")],
])("another stack cannot %s the volume until the confined stack's tasks have stopped", async (_verb, spec) => {
  const { client, backend } = await withDisownedVolume();
  const { message, hint } = await refusal(deploy(client, spec));
  expect(message).toContain(DISPUTE);
  expect(hint).toContain("davit service rm ci_x");
  await client("DELETE /v1/services/{ref}", X);
  expect((await refusal(deploy(client, spec))).message).toContain(DISPUTE);
  backend.run(60_000);
  await deploy(client, spec);
});

test("an admin can give the volume back to the confined stack by deploying that", async () => {
  const { client, ci } = await withDisownedVolume();
  await deploy(client, OWN);
  expect(await ci("GET /v1/volumes/{ref}", { ref: "ci_a_d" })).toMatchObject({ stack: "ci" });
});

test("an import into the volume is refused before its archive is read", async () => {
  const { client, url } = await withDisownedVolume();
  const { token } = await client("POST /v1/tokens", { body: { name: "importer", role: "admin" } });
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/x-tar" };
  const response = await fetch(`${url}/v1/volumes/ci_a_d/data`, { method: "PUT", headers, body: "no archive" });
  expect(await response.text()).toContain(DISPUTE);
});

test("a backup cannot be restored into the volume", async () => {
  const { client, state } = await withDisownedVolume();
  const { id } = state.volume.values().find(({ name }) => name === "ci_a_d") ?? expect.fail("no volume");
  state.volumeBackup.set(id, { id, repository: "/backups" });
  const { message } = await refusal(client("POST /v1/volumes/{ref}/restore", { ref: id, body: {} }));
  expect(message).toContain(DISPUTE);
});

test("the warnings of the restore cannot be dismissed while that would start the confined service on the volume", async () => {
  const { client, state } = await withDisownedVolume();
  const { id: serviceId } = state.service.values().find(({ name }) => name === "ci_x") ?? expect.fail("no service");
  const held = { kind: "service", name: "ci_x", serviceId, description: "", heldVolumes: ["ci_a_d"] } as const;
  const cluster = clusterOf(state);
  state.cluster.set(cluster.id, {
    ...cluster,
    restore: { missing: [held], uncheckedServices: [], uncheckedNodes: [] },
  });
  expect((await refusal(client("DELETE /v1/restore-warnings"))).message).toContain(DISPUTE);
  await client("DELETE /v1/services/{ref}", X);
  await client("DELETE /v1/restore-warnings");
});

test("a shared secret that the confined stack uses as its own gets no new value until it is granted", async () => {
  const serving = await setUp();
  const spec = stack({ secrets: ["s"] }, { secrets: { s: { name: "ci_key", external: true } } });
  await deploy(serving.ci, { ...spec, secrets: [{ name: "ci_key", data: btoa("own") }] });
  const { state } = serving.backend.model;
  for (const { stack: owner, ...secret } of state.secret.values())
    if (owner === "ci") state.secret.set(secret.id, secret);
  const update = () =>
    serving.client("PUT /v1/secrets/{name}", { name: "ci_key", body: { data: btoa("admin's"), replace: true } });
  expect((await refusal(update())).message).toContain(DISPUTE);
  await grant(serving, "ci", "secret=ci_key");
  await update();
});

test("a grant for a volume without an owner warns of the stack that mounts it", async () => {
  const warnings = JSON.stringify(await grant(await withDisownedVolume(), "blog", "volume=ci_a_d"));
  expect(warnings).toContain("something of another stack: ci");
});
