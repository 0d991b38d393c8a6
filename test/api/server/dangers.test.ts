// Tests how a request of the API learns its dangers, and what its consent covers.

import { expect, test } from "vitest";
import { CONSENT_HEADER } from "#contract/base/constants.ts";
import type { Problem } from "#contract/base/problem.ts";
import { createDockerApi } from "#docker-api/api.ts";
import { composeStack } from "#test/fakes/backed-up-cluster.ts";
import { confinedTo } from "../confined/set-up.ts";
import { deploy, refusal, serve } from "../serving.ts";

async function servePublicNode() {
  const serving = await serve();
  const { model } = serving.backend;
  const id = model.node("n1");
  model.state.nodeStatus.set(id, { ...(model.state.nodeStatus.get(id) ?? expect.fail()), hasPublicAddress: true });
  const token = await serving.tokenOf("admin");
  const put = async (ports: readonly string[], headers: Record<string, string> = {}, query = "") => {
    const response = await fetch(`${serving.url}/v1/stacks/shop${query}`, {
      method: "PUT",
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json", ...headers },
      body: JSON.stringify(composeStack("shop", { db: { ports } })),
    });
    const { dangers = [] } = (await response.json()) as Partial<Problem>;
    return { status: response.status, dangers, consent: { [CONSENT_HEADER]: dangers.map((one) => one.id).join(", ") } };
  };
  return { ...serving, put };
}

test("a refusal and a dry run list the same dangers, and their IDs are the consent", async () => {
  const { put, backend } = await servePublicNode();
  const ports = ["5432:5432", "6379:6379"];
  const [refused, planned] = [await put(ports), await put(ports, {}, "?dryRun=1")];
  expect([refused.status, planned.status, backend.model.state.service.size]).toEqual([409, 200, 0]);
  expect(refused.dangers).toMatchObject([{ kind: "database_port_public", subject: "shop_db" }, {}]);
  expect(planned.dangers).toEqual(refused.dangers);
  expect((await put(ports, refused.consent)).status).toBe(200);
});

test("consent covers no danger that the request was not shown", async () => {
  const { put } = await servePublicNode();
  const { consent } = await put(["5432:5432"]);
  expect(await put(["5432:5432", "6379:6379"], consent)).toMatchObject({ status: 409, dangers: { length: 2 } });
  expect((await put(["5432:5432"], { [CONSENT_HEADER]: "database_port_public" })).status).toBe(409);
});

test("a refused request can be repeated with consent under the same Idempotency-Key", async () => {
  const { put } = await servePublicNode();
  const key = { "idempotency-key": "one" };
  const { consent } = await put(["5432:5432"], key);
  expect((await put(["5432:5432"], { ...key, ...consent })).status).toBe(200);
});

async function serveSharedNetwork() {
  const serving = await serve();
  const shared = { networks: ["shared"] };
  const spec = (name: string) => {
    const stack = composeStack(name, { app: {}, db: {} });
    const networks = shared.networks.map((network) => ({ network, aliases: [] }));
    return {
      ...stack,
      networks: stack.networks.map((one) => ({ ...one, name: "shared", external: true })),
      services: stack.services.map((one) => ({ ...one, template: { ...one.template, networks } })),
    };
  };
  for (const name of ["prod", "staging"]) await deploy(serving.client, spec(name));
  return serving;
}

test("a confined token does not learn the other stack that a danger is about, and can agree to it", async () => {
  const { ci } = await confinedTo(await serveSharedNetwork(), "staging");
  const request = ["DELETE /v1/services/{ref}", { ref: "staging_db" }] as const;
  const { message, dangers } = await refusal(ci(...request));
  expect([dangers.length, JSON.stringify([message, dangers]).includes("prod")]).toEqual([1, false]);
  await ci(...request, { consent: dangers.flatMap(({ id }) => id ?? []) });
});

test("the docker command is refused, and learns the davit command", async () => {
  const { client } = await serveSharedNetwork();
  const api = createDockerApi({ client, randomName: () => "a", nowMs: () => 0, setTimer: () => () => undefined });
  const response = await api(new Request("http://docker/v1.41/services/staging_db", { method: "DELETE" }));
  expect([response.status, await response.text()]).toEqual([
    409,
    expect.stringMatching(/prod_db.*davit service rm --yes/),
  ]);
});
