// Tests secrets through the API: how a deploy handles them, who may change them, and that no response, event or record
// contains a value.

import { describe, expect, test } from "vitest";
import { MAX_SECRET_BYTES } from "#contract/base/constants.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { confinedTo } from "../confined/set-up.ts";
import { deploy, refusal, serve, type Serving } from "../serving.ts";

const PLANTED = "planted-value-7";

/** Returns the service with one secret mounted as a file and, optionally, another in an environment variable. */
function withSecrets(service: ServiceSpec, file: string, variable?: string): ServiceSpec {
  const { template } = service;
  const mounts = [{ kind: "secret", secret: file, target: `/run/secrets/${file}`, mode: 0o444 }] as const;
  const secretEnv = variable === undefined ? {} : { secretEnv: [{ variable: "TOKEN", secret: variable }] };
  return { ...service, template: { ...template, container: { ...template.container, mounts, ...secretEnv } } };
}

function shop(value: string | Uint8Array, more: Partial<StackSpec> = {}): StackSpec {
  const secrets = [{ name: "shop_db", data: Buffer.from(value).toString("base64") }];
  return {
    ...stackOf("shop", [withSecrets(serviceOf("shop", "web"), "shop_db"), serviceOf("shop", "page")]),
    secrets,
    ...more,
  };
}

const versionOf = async ({ client }: Serving, ref: string): Promise<number> =>
  (await client("GET /v1/services/{ref}", { ref })).version;

describe("the secrets of a stack", () => {
  test("changing a stack's secret creates a new version of each service that uses it, and redeploying the same value does not", async () => {
    const serving = await serve();
    const { client, backend } = serving;
    backend.model.node("n1");
    expect((await deploy(client, shop("one"))).steps).toMatchObject([
      { kind: "create", subject: { kind: "secret", name: "shop_db" }, eventType: "secret.created" },
      { subject: { name: "shop_web" } },
      { subject: { name: "shop_page" } },
    ]);
    expect((await deploy(client, shop("one"))).steps.every(({ kind }) => kind === "unchanged")).toBe(true);
    const changed = await deploy(client, shop("two"));
    expect(changed.steps).toMatchObject([
      { kind: "update", description: "its value changed" },
      { kind: "update", description: "secret shop_db changed", replacesTasks: true },
      { kind: "unchanged" },
    ]);
    expect([await versionOf(serving, "shop_web"), await versionOf(serving, "shop_page")]).toEqual([2, 1]);
    // a specification read from the API has no secret values, but can be deployed again because they are stored
    const { secrets: _values, ...again } = shop("two");
    expect((await deploy(client, again)).steps.every(({ kind }) => kind === "unchanged")).toBe(true);
  });

  test("old secret values are kept while a service version uses them, and all secrets are removed with their stack", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, shop("one"));
    await deploy(client, shop("two"));
    backend.run(60_000);
    expect(backend.model.state.secretValue.size).toBe(2);
    const removed = await client("DELETE /v1/stacks/{name}", { name: "shop" });
    expect(removed.steps).toContainEqual(expect.objectContaining({ kind: "remove", eventType: "secret.removed" }));
    backend.run(60_000);
    expect([backend.model.state.secret.size, backend.model.state.secretValue.size]).toEqual([0, 0]);
  });

  test.each([
    ["an empty value", shop(""), /shop_db: is empty/],
    [
      "a value of the limit",
      shop(new Uint8Array(MAX_SECRET_BYTES)),
      /has 500 KB, and a secret must be smaller than 500 KB/,
    ],
    ["no base64", shop("", { secrets: [{ name: "shop_db", data: `${PLANTED}!` }] }), /is not base64/],
    [
      "a name used twice",
      shop("", { secrets: [0, 1].map(() => ({ name: "shop_db", data: "YQ==" })) }),
      /is listed twice/,
    ],
    ["a secret that nobody uses", shop("a", { services: [serviceOf("shop", "web")] }), /is used by no service/],
    ["a secret that is not there", shop("", { secrets: [] }), /there is no secret 'shop_db'/],
    [
      "a binary value in a variable",
      shop(Uint8Array.of(0, 255), { services: [withSecrets(serviceOf("shop", "web"), "shop_db", "shop_db")] }),
      /variable TOKEN: secret 'shop_db' is binary/,
    ],
  ])("a stack with %s is refused with a clear message, and no secret is stored", async (_, stack, message) => {
    const { client, backend } = await serve();
    const error = await refusal(deploy(client, stack));
    expect(`${error.message} ${JSON.stringify(error.details)}`).toMatch(message);
    expect(`${error.message} ${JSON.stringify(error.details)}`).not.toContain(PLANTED);
    expect(backend.model.state.secretValue.size).toBe(0);
  });

  test("a stack cannot define a secret whose name belongs to another stack", async () => {
    const { client } = await serve();
    await deploy(client, shop("one"));
    const other = {
      ...stackOf("other", [withSecrets(serviceOf("other", "web"), "shop_db")]),
      secrets: shop("x").secrets ?? [],
    };
    expect((await refusal(deploy(client, other))).message).toMatch(
      /the name is taken: that secret belongs to stack shop/,
    );
    // using another stack's secret is allowed
    await deploy(client, { ...other, secrets: [] });
  });
});

describe("a shared secret", () => {
  test("replacing a shared secret updates every service that uses the secret, and restarts their dependents that set `restart: true`", async () => {
    const serving = await serve();
    const { client, backend } = serving;
    backend.model.node("n1");
    const put = (value: string, replace = false) =>
      client("PUT /v1/secrets/{name}", { name: "token", body: { data: btoa(value), replace } });
    await put("one");
    const web = withSecrets(serviceOf("shop", "web"), "token", "token");
    const dependsOn = [{ service: "shop_web", condition: "service_started", required: true, restart: true }] as const;
    await deploy(client, stackOf("shop", [web, { ...serviceOf("shop", "page"), dependsOn }, serviceOf("shop", "db")]));
    expect((await refusal(put("two"))).code).toBe("already_exists");
    expect((await put("two", true)).services).toEqual(["shop_web"]);
    expect(await versionOf(serving, "shop_web")).toBe(2);
    const forces = [...backend.model.state.service.values()].map(({ name, forceUpdateCount }) => [
      name,
      forceUpdateCount,
    ]);
    expect(forces).toEqual([
      ["shop_web", 0],
      ["shop_page", 1],
      ["shop_db", 0],
    ]);
    // setting the same value again changes nothing
    await put("two", true);
    expect(await versionOf(serving, "shop_web")).toBe(2);
    expect((await refusal(client("DELETE /v1/secrets/{name}", { name: "token" }))).code).toBe("in_use");
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
    await client("DELETE /v1/secrets/{name}", { name: "token" });
    expect(await client("GET /v1/secrets")).toEqual([]);
  });

  test("a shared secret can be set by a deployer of all stacks, but not by a viewer or a deployer of one stack", async () => {
    const { client, clientOf } = await serve();
    await deploy(client, shop("one"));
    for (const caller of [await clientOf("viewer"), await clientOf("deployer", "shop")])
      expect((await refusal(caller("PUT /v1/secrets/{name}", { name: "token", body: { data: "YQ==" } }))).code).toBe(
        "forbidden",
      );
    const deployer = await clientOf("deployer");
    await deployer("PUT /v1/secrets/{name}", { name: "token", body: { data: "YQ==" } });
    const owned = deployer("PUT /v1/secrets/{name}", { name: "shop_db", body: { data: "YQ==", replace: true } });
    expect((await refusal(owned)).message).toMatch(/belongs to stack shop/);
  });
});

describe("a rollback to a version whose secret is gone", () => {
  const plain = serviceOf("shop", "web");
  const put = ({ client }: Serving, value: string) =>
    client("PUT /v1/secrets/{name}", { name: "token", body: { data: btoa(value), replace: true } });
  const rollBack = ({ client }: Serving) => client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });

  async function deployInTurn({ client, backend }: Serving, ...stacks: readonly StackSpec[]): Promise<void> {
    backend.model.node("n1");
    for (const stack of stacks) {
      await deploy(client, stack);
      backend.run(60_000);
    }
  }

  test("is refused after the secret was removed by command, until it is created again with the same value", async () => {
    const serving = await serve();
    await put(serving, "leaked");
    await deployInTurn(serving, stackOf("shop", [withSecrets(plain, "token")]), stackOf("shop", [plain]));
    await serving.client("DELETE /v1/secrets/{name}", { name: "token" });
    expect((await refusal(rollBack(serving))).message).toContain("uses the secret token, which has been removed");
    await put(serving, "another");
    expect((await refusal(rollBack(serving))).code).toBe("conflict");
    await put(serving, "leaked");
    await rollBack(serving);
    expect(await versionOf(serving, "shop_web")).toBe(1);
  });

  test("undoes a deployment that dropped the secret from the Compose file", async () => {
    const serving = await serve();
    await deployInTurn(serving, shop("one"), stackOf("shop", [plain]));
    await rollBack(serving);
    expect(await versionOf(serving, "shop_web")).toBe(1);
    expect(await serving.client("GET /v1/secrets")).toMatchObject([{ name: "shop_db", services: ["shop_web"] }]);
    expect((await refusal(serving.client("DELETE /v1/secrets/{name}", { name: "shop_db" }))).code).toBe("in_use");
  });

  test("is refused once the dropped secret was removed, which only its own stack's token can see and do", async () => {
    const serving = await serve();
    await deployInTurn(serving, shop("one"), stackOf("shop", [plain]));
    const { ci } = await confinedTo(serving, "shop");
    const blog = stackOf("blog", [withSecrets(serviceOf("blog", "web"), "blog_db")]);
    await deploy(serving.client, { ...blog, secrets: [{ name: "blog_db", data: "YQ==" }] });
    await deploy(serving.client, stackOf("blog", [serviceOf("blog", "web")]));
    expect(await ci("GET /v1/secrets")).toMatchObject([{ name: "shop_db", stack: "shop", isRetained: true }]);
    expect((await refusal(ci("DELETE /v1/secrets/{name}", { name: "blog_db" }))).code).toBe("not_found");
    await ci("DELETE /v1/secrets/{name}", { name: "shop_db" });
    expect(await serving.client("GET /v1/secrets")).toMatchObject([{ name: "blog_db" }]);
    expect((await refusal(rollBack(serving))).message).toContain("shop_db, which has been removed");
  });
});

test("a secret's value appears in no response, event, audit entry or record", async () => {
  const { client, backend, socketPath, errors } = await serve();
  backend.model.node("n1");
  await client("PUT /v1/secrets/{name}", { name: "token", body: { data: btoa(PLANTED) } });
  await deploy(client, shop("first"));
  await deploy(client, shop(PLANTED));
  backend.run(30_000);
  const paths = [
    "secrets",
    "secrets/token",
    "services",
    "services/shop_web",
    "stacks/shop",
    "tasks",
    "audit",
    "metrics",
  ];
  const answers = await Promise.all(
    paths.map(async (path) => (await fetch(`http://localhost/v1/${path}`, { unix: socketPath })).text()),
  );
  const records = JSON.stringify(Object.values(backend.model.state).map((kind) => [...kind.values()]));
  const everything = [
    ...answers,
    records,
    JSON.stringify(backend.history),
    JSON.stringify(backend.entries),
    ...errors,
  ].join();
  expect(everything).toContain("shop_db");
  for (const form of [PLANTED, btoa(PLANTED), Buffer.from(PLANTED).toString("hex")])
    expect(everything).not.toContain(form);
});
