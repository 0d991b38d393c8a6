// Tests access control of the API: tokens, roles and the owner's socket.

import { describe, expect, test } from "vitest";
import { createIssuerKey } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import { createClient } from "#client/client.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Claims } from "#ports/signer.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deploy, serve, type Serving } from "../serving.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web")]);
const BLOG = stackOf("blog", [serviceOf("blog", "web")]);

async function codeOf(act: Promise<unknown>): Promise<string> {
  return await act.then(
    () => "ok",
    (error: unknown) => (error instanceof DavitError ? error.code : expect.fail(String(error))),
  );
}

/** Requests /v1/nodes, with the token if there is one, and returns the status and body. */
async function getNodes(
  { url }: Serving,
  token?: string,
  headers: Record<string, string> = {},
): Promise<readonly [number, string]> {
  const response = await fetch(`${url}/v1/nodes`, {
    headers: { ...headers, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }) },
  });
  return [response.status, await response.text()];
}

describe("roles", () => {
  test("a viewer can read but cannot change anything, and refusals appear in the audit log", async () => {
    const serving = await serve();
    await deploy(serving.client, SHOP);
    const viewer = await serving.clientOf("viewer");
    expect((await viewer("GET /v1/services")).length).toBe(1);
    for (const act of [
      deploy(viewer, SHOP),
      viewer("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } }),
      viewer("DELETE /v1/stacks/{name}", { name: "shop" }),
      viewer("PATCH /v1/nodes/{ref}", { ref: "n1", body: {} }),
      viewer("GET /v1/tokens"),
      viewer("GET /v1/audit"),
      viewer("POST /v1/tokens", { body: { name: "x", role: "admin" } }),
    ]) {
      expect(await codeOf(act)).toBe("forbidden");
    }
    const trail = await serving.client("GET /v1/audit");
    expect(trail.filter((entry) => entry.outcome === "refused").map((entry) => entry.action)).toContain("createToken");
  });

  test("a deployer can deploy but cannot change nodes or tokens", async () => {
    const serving = await serve();
    const deployer = await serving.clientOf("deployer");
    await deploy(deployer, SHOP);
    expect(await codeOf(deployer("PATCH /v1/nodes/{ref}", { ref: "n1", body: {} }))).toBe("forbidden");
    expect(await codeOf(deployer("POST /v1/tokens", { body: { name: "x", role: "admin" } }))).toBe("forbidden");
    expect(serving.backend.entries.at(1)).toMatchObject({ actor: "deployer 1", action: "stack.deploy", outcome: "ok" });
  });

  test("a deployer that is limited to one stack cannot change another stack through any endpoint", async () => {
    const serving = await serve();
    await deploy(serving.client, BLOG);
    const deployer = await serving.clientOf("deployer", "shop");
    await deploy(deployer, SHOP);
    expect(await codeOf(deployer("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 1 } }))).toBe(
      "ok",
    );
    for (const act of [
      deploy(deployer, BLOG),
      deployer("POST /v1/services/{ref}/scale", { ref: "blog_web", body: { replicas: 1 } }),
      deployer("DELETE /v1/stacks/{name}", { name: "blog" }),
      deployer("DELETE /v1/services/{ref}", { ref: "blog_web" }),
      deployer("POST /v1/services/{ref}/rollback", { ref: "blog_web", body: {} }),
    ]) {
      expect(await codeOf(act)).toBe("forbidden");
    }
  });

  test("an admin can create, list and revoke tokens over TCP, just as the cluster's owner can over the Unix socket", async () => {
    const serving = await serve();
    const admin = await serving.clientOf("admin");
    const made = await admin("POST /v1/tokens", { body: { name: "ci", role: "viewer", expiresInSeconds: 60 } });
    expect(made.token.split(".").length).toBe(3);
    expect((await admin("GET /v1/tokens")).map((token) => [token.name, token.lastUsedAt !== undefined])).toEqual([
      ["admin 1", true],
      ["ci", false],
    ]);
    expect(await codeOf(admin("POST /v1/tokens", { body: { name: "ci", role: "viewer" } }))).toBe("already_exists");
    await admin("DELETE /v1/tokens/{ref}", { ref: "ci" });
    expect(await codeOf(createClient({ kind: "url", url: serving.url, token: made.token })("GET /v1/nodes"))).toBe(
      "unauthenticated",
    );
    expect(await codeOf(admin("POST /v1/tokens", { body: { name: "ci", role: "viewer" } }))).toBe("ok");
  });
});

describe("unauthenticated requests", () => {
  test("missing, malformed, forged, expired, revoked and wrongly addressed tokens all get the same 401 response", async () => {
    const serving = await serve();
    const { backend, signer } = serving;
    const token = await serving.tokenOf("admin");
    const [record] = backend.model.state.userToken.values();
    const claims = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString()) as Claims;
    const foreign = await createIssuerKey();
    const stranger = createSigner(() => [{ kid: foreign.kid, privateJwk: foreign.privateJwk, createdAtMs: 0 }]);
    const unsigned = `${Buffer.from(JSON.stringify({ alg: "none" })).toString("base64url")}.${token.split(".")[1]}.`;
    const bad = [
      undefined,
      "rubbish",
      unsigned,
      `${token.slice(0, -4)}AAAA`,
      await stranger.sign(claims),
      await signer.sign({ ...claims, aud: "a-node" }),
      await signer.sign({ ...claims, iss: "another-cluster" }),
      await signer.sign({ ...claims, exp: 1 }),
      await signer.sign({ ...claims, jti: "0".repeat(25) }),
      await signer.sign({ ...claims, scope: "api:read api:deploy api:admin peer:ready" }),
    ];
    expect((await getNodes(serving, token))[0]).toBe(200);
    const answers = [];
    for (const one of bad) answers.push(await getNodes(serving, one));
    expect(new Set(answers.map(([status]) => status))).toEqual(new Set([401]));
    expect(new Set(answers.map(([, body]) => body)).size).toBe(1);
    backend.model.nowMs = (record?.expiresAtMs ?? 0) + 1;
    expect(await getNodes(serving, token)).toEqual(answers[0]);
  });

  test("a request with the Host header of a proxy works with a token, and only with one", async () => {
    const serving = await serve();
    const headers = { host: "davit.example.com" };
    expect((await getNodes(serving, await serving.tokenOf("admin"), headers))[0]).toBe(200);
    expect((await fetch(`${serving.url}/v1/nodes`, { headers })).status).toBe(401);
  });

  test("only the health endpoint and the OpenAPI document are available without a token", async () => {
    const { url } = await serve();
    const statusOf = async (path: string): Promise<number> => (await fetch(`${url}${path}`)).status;
    expect([
      await statusOf("/v1/health"),
      await statusOf("/v1/openapi.json"),
      await statusOf("/v1/version"),
      await statusOf("/v1/nothing"),
    ]).toEqual([200, 200, 401, 401]);
  });
});
