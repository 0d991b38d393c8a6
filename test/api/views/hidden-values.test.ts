// Tests which parts of a service's specification are hidden from viewers.

import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deploy, serve } from "../serving.ts";

const PLANTED = "planted-value-7";

test("viewers see the names of environment variables but not their values, even right after a more privileged caller has read the values", async () => {
  const { client, clientOf } = await serve();
  const env = { PASSWORD: PLANTED };
  const page = serviceOf("shop", "page", { env });
  const hook = { argv: ["run"], env };
  const container = { ...page.template.container, postStart: [hook], preStop: [hook] };
  await deploy(client, stackOf("shop", [{ ...page, template: { ...page.template, container } }]));
  const read = async (caller: typeof client) =>
    JSON.stringify(await caller("GET /v1/services/{ref}", { ref: "shop_page" }));
  const [viewer, ownDeployer, otherDeployer] = [
    await clientOf("viewer"),
    await clientOf("deployer", "shop"),
    await clientOf("deployer", "other"),
  ];
  for (const caller of [client, ownDeployer]) expect(await read(caller)).toContain(PLANTED);
  for (const caller of [viewer, otherDeployer]) {
    expect(await read(caller)).toContain('"PASSWORD":"********"');
    expect(await read(caller)).not.toContain(PLANTED);
  }
});

/** Returns a stack that has `value` in every place that commonly holds a password. */
function stackWith(value: string): StackSpec {
  const page = serviceOf("shop", "page", { labels: { "backup.url": `postgres://ann:${value}@db` } });
  const config = { id: sha256(value), data: Buffer.from(value).toString("base64") };
  const container = {
    ...page.template.container,
    entrypoint: ["sh", "-c", value],
    command: [value],
    labels: { users: `ann:$apr1$${value}` },
    logging: { driver: "splunk", options: { "splunk-token": value } },
    postStart: [{ argv: [`PASSWORD=${value} seed`], env: {} }],
    mounts: [{ kind: "config", config: config.id, name: "pin", target: "/pin", mode: 0o444 }] as const,
  };
  const health = { ...page.template.health, probe: { kind: "command", argv: ["check", `-p${value}`] } as const };
  const users = [{ name: "ann", hash: `$6$${value.replaceAll("-", "")}$abcdefghijklmnop` }];
  const route = {
    host: "shop.test",
    path: "/",
    port: 80,
    tls: "off",
    users,
    requestHeaders: { "X-Key": value },
  } as const;
  const service = { ...page, ingress: [route], template: { ...page.template, container, health } };
  return { ...stackOf("shop", [service]), configs: [config] };
}

function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

test("viewers see no command arguments, header values or password hashes, and no hash with which they could check a guessed value", async () => {
  const { client, clientOf } = await serve();
  await deploy(client, stackWith(PLANTED));
  const real = await client("GET /v1/services/{ref}", { ref: "shop_page" });
  const shown = await (await clientOf("viewer"))("GET /v1/services/{ref}", { ref: "shop_page" });
  const hashes = [...real.versions.flatMap(({ hash, templateHash }) => [hash, templateHash]), sha256(PLANTED)];
  for (const hidden of ["planted", ...hashes]) {
    expect(JSON.stringify(real)).toContain(hidden);
    expect(JSON.stringify(shown)).not.toContain(hidden);
  }
  expect(shown.versions[0]?.templateHash).toMatch(/^[0-9a-f]{64}$/);
  expect(shown.spec).toMatchObject({
    labels: { "backup.url": "********" },
    ingress: [{ users: [{ name: "ann", hash: "********" }], requestHeaders: { "X-Key": "********" } }],
    template: { container: { entrypoint: ["sh", "********", "********"] } },
  });
});

test("events, the audit log and the history of a service say that a command changed, without quoting it", async () => {
  const { client, backend } = await serve();
  for (const value of [`${PLANTED}-old`, `${PLANTED}-new`]) await deploy(client, stackWith(value));
  const history = await client("GET /v1/rollouts/{ref}", { ref: "shop_page" });
  for (const record of [backend.history, await client("GET /v1/audit"), history]) {
    expect(JSON.stringify(record)).toContain("command changed");
    expect(JSON.stringify(record)).not.toContain("planted");
  }
});

test("viewers see the path of an HTTP health check, but not its query", async () => {
  const { client, clientOf } = await serve();
  const page = serviceOf("shop", "page");
  const health = { ...page.template.health, probe: { kind: "http", port: 80, path: `/ok?key=${PLANTED}` } as const };
  await deploy(client, stackOf("shop", [{ ...page, template: { ...page.template, health } }]));
  const shown = await (await clientOf("viewer"))("GET /v1/services/{ref}", { ref: "shop_page" });
  expect(shown.spec.template.health.probe).toMatchObject({ path: "/ok?********" });
});

test("viewers see the names of the labels of networks, configs and secrets, but not their values", async () => {
  const { client, clientOf } = await serve();
  const labels = { dsn: PLANTED };
  await client("POST /v1/networks", { body: { name: "edge", labels } });
  await client("PUT /v1/configs/{name}", { name: "site", body: { data: "YQ==", labels } });
  await client("PUT /v1/secrets/{name}", { name: "key", body: { data: "YQ==", labels } });
  const read = async (caller: typeof client) =>
    [
      ...(await caller("GET /v1/networks")),
      ...(await caller("GET /v1/configs")),
      ...(await caller("GET /v1/secrets")),
      await caller("GET /v1/configs/{name}", { name: "site" }),
      await caller("GET /v1/secrets/{name}", { name: "key" }),
    ].map((view) => view.labels?.["dsn"]);
  expect(await read(client)).toEqual(Array(5).fill(PLANTED));
  expect(await read(await clientOf("viewer"))).toEqual(Array(5).fill("********"));
});
