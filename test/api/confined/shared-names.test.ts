// Tests that a confined stack and somebody else do not share an object only because they use the same name.

import { describe, expect, test } from "vitest";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { createOneOff, createOneOffFromTemplate } from "#core/commands/stacks/one-off.ts";
import { confine } from "#core/confinement/confine.ts";
import { withForeignNames } from "#core/confinement/foreign-names.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { deploy, refusal } from "../serving.ts";
import { confinedTo, forbidden, grant, MOUNTS_D, route, setUp, stack, X } from "./set-up.ts";

const onNetwork = (network: object, name = "ci"): StackSpec =>
  stack({ networks: ["n"] }, { networks: { n: network } }, name);
const withVolume = (volume: object, name = "ci"): StackSpec => stack(MOUNTS_D, { volumes: { d: volume } }, name);
const usingSecret = (secret: string, name = "ci"): StackSpec =>
  stack({ secrets: ["s"] }, { secrets: { s: { name: secret, external: true } } }, name);
const withSecret = (secret: string, name = "ci"): StackSpec => ({
  ...usingSecret(secret, name),
  secrets: [{ name: secret, data: btoa(name) }],
});

describe("a name whose object was removed before a rollback", () => {
  async function rolledBackTo(spec: StackSpec) {
    const serving = await setUp();
    for (const one of [spec, stack()]) {
      await deploy(serving.ci, one);
      serving.backend.run(60_000);
    }
    await serving.ci("POST /v1/services/{ref}/rollback", { ...X, body: {} });
    serving.backend.run(60_000);
    return serving;
  }

  test("cannot become a shared secret until it is granted", async () => {
    const serving = await rolledBackTo(withSecret("ci_key"));
    const create = () => serving.client("PUT /v1/secrets/{name}", { name: "ci_key", body: { data: btoa("x") } });
    expect(await refusal(create())).toMatchObject({
      code: "conflict",
      message: expect.stringContaining("the secret ci_key: ci_x refers to that name"),
      hint: expect.stringContaining("davit grant add ci secret=ci_key"),
    });
    await grant(serving, "ci", "secret=ci_key");
    await create();
  });

  test("cannot become another stack's network, or an external one, until the last task that names it has stopped", async () => {
    const { ci, client, backend } = await rolledBackTo(onNetwork({}));
    const others = [onNetwork({ name: "ci_n" }, "blog"), onNetwork({ name: "ci_n", external: true }, "blog")];
    await deploy(ci, stack());
    for (const spec of others) expect((await refusal(deploy(client, spec))).message).toContain("ci_x refers to");
    backend.run(60_000);
    await deploy(client, onNetwork({ name: "ci_n" }, "blog"));
  });

  test("can be given to a new object of the stack itself", async () => {
    const { ci } = await rolledBackTo(withSecret("ci_key"));
    await expect(deploy(ci, withSecret("ci_key"))).resolves.toMatchObject({ stack: "ci" });
  });
});

test("a later stack cannot create the service that a confined stack names, and its token does not learn who does", async () => {
  const serving = await setUp();
  const follower = { image: "web:v1", "x-davit": { affinity: [{ service: "a_x", required: false }] } };
  await deploy(serving.ci, stack({}, { services: { x: follower, a_x: { image: "web:v1" } } }));
  await serving.ci("DELETE /v1/services/{ref}", { ref: "ci_a_x" });
  const later = stack({}, {}, "ci_a");
  expect((await refusal(deploy(serving.client, later))).hint).toContain("davit grant add ci service=ci_a_x");
  const { ci: other } = await confinedTo(serving, "ci_a");
  const { message, hint } = await refusal(deploy(other, later));
  expect(`${message} ${hint}`).toMatch(/that name is in use outside the stack choose another name, or ask an admin$/);
});

describe.each([
  ["network=common", onNetwork({ name: "common" }), onNetwork({ name: "common", external: true }, "blog")],
  ["volume=common", withVolume({ name: "common" }), withVolume({ name: "common", external: true }, "blog")],
  ["secret=common", withSecret("common"), usingSecret("common", "blog")],
])("an object that a token has created with the grant %s", (needed, own, others) => {
  async function afterRemovalOfGrant() {
    const serving = await setUp();
    await grant(serving, "ci", needed);
    await deploy(serving.ci, own);
    serving.backend.run(30_000);
    await serving.client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: [needed] } });
    return serving;
  }

  test("is not granted once the grant is removed, and the token can still remove it", async () => {
    const { ci } = await afterRemovalOfGrant();
    expect(await ci("GET /v1/grants")).toMatchObject([{ missing: [needed] }]);
    expect(JSON.stringify(await ci("GET /v1/status"))).toContain(", or remove the services that have these settings");
    expect(await forbidden(ci("POST /v1/services/{ref}/restart", X))).toContain(needed);
    expect(await forbidden(ci.exec("ci_x.1", { argv: ["sh"], tty: false }))).toContain(needed);
    await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true });
  });

  test("cannot be used by another stack until it is granted again", async () => {
    const serving = await afterRemovalOfGrant();
    expect((await refusal(deploy(serving.client, others))).message).toContain("belongs to the confined stack ci");
    await grant(serving, "ci", needed);
    await deploy(serving.client, others);
  });

  test("differs from one that an admin has deployed in the stack, which other stacks can use", async () => {
    const { client } = await setUp();
    await deploy(client, own);
    await expect(deploy(client, others)).resolves.toMatchObject({ stack: "blog" });
  });
});

test("a later stack's new volume does not get the data that a confined stack's removed volume has left", async () => {
  const { ci, client, backend } = await setUp();
  await deploy(ci, withVolume({ name: "ci_e_d" }));
  backend.run(30_000);
  await ci("DELETE /v1/stacks/{name}", { name: "ci" });
  backend.run(30_000);
  await ci("DELETE /v1/volumes/{ref}", { ref: "ci_e_d", data: false });
  expect((await refusal(deploy(client, withVolume({}, "ci_e")))).message).toContain(
    "of the confined stack ci has left",
  );
  await deploy(client, withVolume({ name: "ci_e_d", external: true }, "ci_e"));
});

test("a confined token can give up a network that is no longer granted, while another stack keeps it", async () => {
  const serving = await setUp();
  const { ci, client, backend } = serving;
  await grant(serving, "ci", "network=common");
  await deploy(ci, onNetwork({ name: "common" }));
  await deploy(client, onNetwork({ name: "common", external: true }, "blog"));
  await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["network=common"] } });
  await ci("DELETE /v1/services/{ref}", X);
  backend.run(30_000);
  await expect(deploy(ci, stack())).resolves.toMatchObject({ stack: "ci" });
});

test("a confined token can cancel a job's run after a grant was removed, but cannot start another", async () => {
  const serving = await setUp();
  const { ci, client, backend } = serving;
  await grant(serving, "ci", "dns=9.9.9.9");
  await deploy(ci, stack({ dns: ["9.9.9.9"], deploy: { mode: "replicated-job" } }));
  backend.run(1_000);
  await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["dns=9.9.9.9"] } });
  await ci("POST /v1/jobs/{ref}/cancel", X);
  backend.run(30_000);
  expect(await forbidden(ci("POST /v1/jobs/{ref}/run", X))).toContain("dns=9.9.9.9");
});

test.each([
  ["port=9000", { ports: [{ target: 80, published: 9000, mode: "host" }] }],
  ["host=ci.test", { ...route("ci.test"), command: "old" }],
])(
  "the grant %s is listed as missing until the last old task that has the setting has stopped",
  async (needed, keys) => {
    const { ci, client, backend } = await setUp();
    await deploy(client, stack(keys));
    backend.run(30_000);
    await deploy(ci, stack());
    expect(await client("GET /v1/grants")).toMatchObject([{ stack: "ci", missing: [needed] }]);
    backend.run(60_000);
    expect(await client("GET /v1/grants")).toEqual([]);
  },
);

test("the refusal of a DNS name says if it is reserved, or if another stack serves it", async () => {
  const serving = await setUp();
  const refusalOf = (alias: string) =>
    forbidden(deploy(serving.ci, stack({ networks: { default: { aliases: [alias] } } })));
  await deploy(serving.client, stack(route("admin.ci.test"), {}, "blog"));
  expect(await refusalOf("admin.ci.test")).not.toContain("outside the stack");
  await grant(serving, "ci", "host=*.ci.test");
  expect(await refusalOf("admin.ci.test")).toContain("also used outside the stack");
  expect(await refusalOf("LocalHost")).toContain("reserved DNS name");
  const named = stack({}, { services: { localhost: { image: "web:v1" } } });
  for (const spec of [named, stack({ hostname: "localhost" })])
    expect(await forbidden(deploy(serving.ci, spec))).toContain("reserved DNS name");
});

test("an admin who creates a stack that a token's pattern covers must agree once, and the token need not", async () => {
  const serving = await setUp();
  const { ci } = await confinedTo(serving, "blog-pr*");
  const body = stack({}, {}, "blog-prod");
  const { dangers } = await refusal(deploy(serving.client, body));
  expect(dangers).toMatchObject([{ kind: "open_to_token", message: expect.stringContaining("confined to blog-pr*") }]);
  await serving.client(
    "PUT /v1/stacks/{name}",
    { name: body.name, body },
    { consent: dangers.flatMap(({ id }) => id ?? []) },
  );
  for (const name of ["blog-prod", "blog", "ci"]) await deploy(serving.client, stack({}, {}, name));
  await deploy(ci, stack({}, {}, "blog-pr1"));
  const [service = expect.fail("no service")] = stack({}, {}, "blog-private").services;
  const spec = { ...service, template: { ...service.template, networks: [] } };
  expect((await refusal(serving.client("POST /v1/services", { body: { spec } }))).message).toContain("blog-pr*");
});

test("a token can run a command for its own service, although a later stack has the prefix of that name", async () => {
  const serving = await setUp();
  await deploy(serving.ci, stack({}, { services: { a_x: { image: "web:v1" } } }));
  await confinedTo(serving, "ci_a");
  const run = confine({ token: "ci", pattern: "ci" }, createOneOff("ci_a_x", { tty: false, env: {} }));
  const { state, nowMs } = serving.backend.model;
  expect(run(state, commandContext(nowMs)).result.name).toMatch(/^ci_a_x-run-/);
});

test.each([
  ["volume", (owner: string) => withVolume({ name: "ci_a_y" }, owner)],
  ["network", (owner: string) => onNetwork({ name: "ci_a_y" }, owner)],
  ["secret", (owner: string) => withSecret("ci_a_y", owner)],
])(
  "a confined stack needs a grant for the name of another stack's removed %s, but not for its own",
  async (kind, specOf) => {
    const serving = await setUp();
    const { client, ci, backend } = serving;
    const deployAndRemove = async (caller: typeof ci, name: string) => {
      await deploy(caller, specOf(name));
      await caller("DELETE /v1/stacks/{name}", { name, volumes: true });
      backend.run(60_000);
      backend.model.state.volumeDeletion.clear();
    };
    for (const name of ["ci", "ci", "ci_a"]) await deployAndRemove(name === "ci" ? ci : client, name);
    expect(await forbidden(deploy(ci, specOf("ci")))).toContain("was used outside the stack");
    await grant(serving, "ci", `${kind}=ci_a_y`);
    await deploy(ci, specOf("ci"));
  },
);

test("the name of a removed shared secret needs a grant even for a token that is created later", async () => {
  const serving = await setUp();
  await serving.client("PUT /v1/secrets/{name}", { name: "blog_key", body: { data: btoa("x") } });
  await serving.client("DELETE /v1/secrets/{name}", { name: "blog_key" });
  const { ci } = await confinedTo(serving, "blog");
  expect(await forbidden(deploy(ci, withSecret("blog_key", "blog")))).toContain("was used outside the stack");
});

test("errors hide the name of a service without a stack that uses the token's secret, volume or network", async () => {
  const { ci, client, backend } = await setUp();
  const keys = { ...MOUNTS_D, secrets: ["s"] };
  const own = stack(keys, { volumes: { d: {} }, secrets: { s: { name: "ci_key", external: true } } });
  await deploy(ci, { ...own, secrets: [{ name: "ci_key", data: btoa("x") }] });
  const { stack: _stack, ...spec } = own.services[0] ?? expect.fail("no service");
  await client("POST /v1/services", { body: { spec: { ...spec, name: "lone" } } });
  backend.run(10_000);
  for (const act of [
    () => ci("DELETE /v1/secrets/{name}", { name: "ci_key" }),
    () => ci("DELETE /v1/volumes/{ref}", { ref: "ci_d", data: true }),
    () => ci("DELETE /v1/networks/{ref}", { ref: "ci_default" }),
    () => ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true }),
  ]) {
    const { message } = await refusal(act());
    expect(message).toMatch(/\(hidden\)|another stack/);
    expect(message).not.toContain("lone");
  }
  const subject = { kind: "stack", id: "ci", name: "ci" } as const;
  const event = { type: "task.created", subject, stack: "ci", message: "port 80 is taken by lone" };
  expect(withForeignNames(backend.model.state, [event])[0]?.data).toEqual({ foreignNames: "lone" });
});

test("while an admin's `davit run` has a setting without a grant, the token is told to wait", async () => {
  const { ci, backend } = await setUp();
  await deploy(ci, stack({ hostname: "first" }));
  await deploy(ci, stack());
  await backend.mutate(
    createOneOffFromTemplate({ stack: stack({ dns: ["10.0.0.53"] }), secrets: [] }, { tty: false, env: {} }),
  );
  for (const act of [
    () => ci("POST /v1/services/{ref}/restart", X),
    () => ci("POST /v1/services/{ref}/rollback", { ...X, body: {} }),
    () => deploy(ci, stack({ deploy: { replicas: 2 } })),
  ])
    expect(await forbidden(act())).toMatch(
      /and ci_x has a container of `davit run`.*\nwait until that container has ended$/s,
    );
});

test("a single service of another stack gets a confined stack's volume only if it calls that external", async () => {
  const { ci, client } = await setUp();
  await deploy(ci, withVolume({ name: "ci_eu_d" }));
  const create = (volume: object) => {
    const {
      services: [service = expect.fail("no service")],
      volumes,
    } = withVolume(volume, "ci_eu");
    const spec = { ...service, template: { ...service.template, networks: [] } };
    return client("POST /v1/services", { body: { spec, volumes } });
  };
  expect((await refusal(create({}))).message).toContain("ci_eu_d: it exists and belongs to stack ci");
  await create({ name: "ci_eu_d", external: true });
});

test("a single service cannot test a guess of the driver options of another stack's volume", async () => {
  const serving = await setUp();
  const { ci, client } = serving;
  await deploy(client, withVolume({ driver_opts: { o: "password=right" } }, "blog"));
  await deploy(ci, withVolume({}));
  await grant(serving, "ci", "volume-driver=local");
  const create = (name: string, o: string) => {
    const { volumes } = withVolume({ name, driver_opts: { o } });
    const [service = expect.fail("no service")] = stack().services;
    return ci("POST /v1/services", { body: { spec: { ...service, name: "ci_y" }, volumes } });
  };
  const wrong = await forbidden(create("blog_d", "password=wrong"));
  expect(await forbidden(create("blog_d", "password=right"))).toBe(wrong);
  expect((await refusal(create("ci_d", "size=1m"))).message).toContain("options of a volume cannot change");
});

test("a token's pattern reserves only names that its stacks could have, and only until it is revoked", async () => {
  const serving = await setUp();
  await confinedTo(serving, "ci_pr*");
  await deploy(serving.ci, withVolume({ name: "ci_proxy" }));
  expect(await forbidden(deploy(serving.ci, withVolume({ name: "ci_pr1_d" })))).toContain("is reserved");
  await serving.client("DELETE /v1/tokens/{ref}", { ref: "deployer of ci_pr" });
  await deploy(serving.ci, withVolume({ name: "ci_pr1_d" }));
});
