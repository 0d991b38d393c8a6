// Tests through the API how confined tokens are created, and which settings need a grant.

import { describe, expect, test } from "vitest";
import { scopesOfRole } from "#auth/roles.ts";
import { isGranted } from "#core/model/access/grants.ts";
import { deploy, refusal, serve } from "../serving.ts";
import { backup, confinedTo, forbidden, grant, MOUNTS_D, route, setUp, stack, X } from "./set-up.ts";

type Case = readonly [grant: string, serviceKeys: object, topLevelKeys?: object];

/** Each file needs exactly this grant. */
const NEEDED: readonly Case[] = [
  ["bind=/etc/hostname:ro", { volumes: ["/etc/hostname:/name:ro"] }],
  ["bind=/srv", { volumes: ["/srv:/srv"] }],
  ["privileged", { privileged: true }],
  ["privileged", { post_start: [{ command: "id", privileged: true }] }],
  ["privileged", { pre_stop: [{ command: "id", privileged: true }] }],
  ["privileged", { annotations: { a: "b" } }],
  ["privileged", { cgroup_parent: "system.slice" }],
  ["privileged", { device_cgroup_rules: ["b 8:* rmw"] }],
  ["privileged", { tmpfs: ["/t:dev"] }],
  ["privileged", { configs: [{ source: "c", mode: "04755" }] }, { configs: { c: { content: "x" } } }],
  ["capability=SYS_ADMIN", { cap_add: ["CAP_SYS_ADMIN"] }],
  ["device=/dev/sda", { devices: ["/dev/sda:/dev/sda"] }],
  ["namespace=network", { network_mode: "host" }],
  ["namespace=pid", { pid: "host" }],
  ["namespace=ipc", { ipc: "host" }],
  ["namespace=uts", { uts: "host" }],
  ["namespace=user", { userns_mode: "host" }],
  ["namespace=cgroup", { cgroup: "host" }],
  ["security-opt=apparmor=unconfined", { security_opt: ["apparmor=unconfined"] }],
  ["sysctl=net.core.somaxconn", { sysctls: { "net.core.somaxconn": 9 } }],
  ["ulimit=memlock", { ulimits: { memlock: -1 } }],
  ["dns=127.0.0.53", { dns: ["127.0.0.53"] }],
  ["runtime=nvidia", { runtime: "nvidia" }],
  ["log-driver=syslog", { logging: { driver: "syslog" } }],
  ["gpu", { gpus: "all" }],
  ["priority", { oom_score_adj: -500 }],
  ["priority", { cpu_shares: 4_096 }],
  ["priority", { stop_grace_period: "720h" }],
  ["priority", { "x-davit": { priority: 10, preempt: true } }],
  ["port=9000", { ports: ["9000:80"] }],
  ["port=53/udp", { ports: ["53:53/udp"] }],
  ["host=ci.test", route("ci.test")],
  ["host=web.shop", { networks: { default: { aliases: ["web.shop"] } } }],
  ["host=api.bank.test", { container_name: "API.bank.test" }],
  ["host=api.bank.test", {}, { services: { x: { image: "web:v1" }, "api.bank.test": { image: "web:v1" } } }],
  ["device=/etc/shadow", { blkio_config: { device_read_bps: [{ path: "/etc/shadow", rate: "1mb" }] } }],
  ["device=/dev/../root", { blkio_config: { weight_device: [{ path: "/dev/../root", weight: 100 }] } }],
  ["host=shop.example.com", route("shop.example.com", { path: "/admin" })],
  ["image=10.0.0.1:5000/shop/web", { image: "10.0.0.1:5000/shop/web:v1" }],
  ["image=n1:5000/web", { image: "n1:5000/web" }],
  ["image=localhost:5000/web", { image: "localhost:5000/web" }],
  ["secret=shared", { secrets: ["shared"] }, { secrets: { shared: { external: true } } }],
  ["secret=shared", { "x-davit": { secret_env: { A: "shared" } } }, { secrets: { shared: { external: true } } }],
  ["volume=shop_data", MOUNTS_D, { volumes: { d: { name: "shop_data", external: true } } }],
  ["volume=ci_d", MOUNTS_D, { volumes: { d: { name: "ci_d", external: true } } }],
  ["volume=blog_data", MOUNTS_D, { volumes: { d: { name: "blog_data" } } }],
  ["volume-driver=local", MOUNTS_D, { volumes: { d: { driver_opts: { type: "none", o: "bind", device: "/" } } } }],
  ["network=shop_back", { networks: ["n"] }, { networks: { n: { name: "shop_back", external: true } } }],
  ["backup=/etc/cron.d", MOUNTS_D, backup({ repository: "/etc/cron.d" })],
];

/** Each file needs more than this grant. */
const INSUFFICIENT: readonly Case[] = [
  ["port=8000-8999", { ports: ["8990-9000:80"] }],
  ["port=53", { ports: ["53:53/udp"] }],
  ["bind=/srv:ro", { volumes: ["/srv:/srv"] }],
  ["bind=/srv", { volumes: ["/srv/link:/srv"] }],
  ["host=*.test", route("a.b.test")],
  ["host=ci.test", route("ci.test", { redirect_from: ["www.ci.test"] })],
  ["host=*.example.com", { networks: { default: { aliases: ["shop.example.com"] } } }],
  ["host=*.example.com", route("shop.example.com", { path: "/admin" })],
  ["host=*.example.com", route("*.example.com", { tls: "internal" })],
  ["host=shop.example.com", route("shop.example.com", { path: "/a", tls: { certificate: "mine" } })],
  ["backup=/b", MOUNTS_D, backup({ repository: "/b", password: "shared" })],
  ["backup=/b", MOUNTS_D, backup({ repository: "/b", password: "volume_backup_password" })],
  ["backup=/b", MOUNTS_D, backup({ repository: "/b", secret_env: { RESTIC_PASSWORD_COMMAND: "ci_key" } })],
  ["privileged", { labels: { "davit.task": "x" } }],
  ["privileged", { deploy: { labels: { "davit.stack": "shop" } } }],
  ["privileged", { networks: ["n"] }, { networks: { n: { labels: { "davit.stack": "shop" } } } }],
  ["image=a*", { image: "abcd" }],
  [
    "privileged",
    { volumes: [{ type: "volume", source: "d", target: "/d", volume: { subpath: "../other" } }] },
    { volumes: { d: {} } },
  ],
  ["secret=sh*", { secrets: ["s"] }, { secrets: { s: { external: true, name: "sh*" } } }],
];

describe("grants", () => {
  test("a stack-confined token cannot deploy a setting that reaches beyond its stack until an admin allows that setting", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    for (const [needed, keys, topLevel] of NEEDED) {
      const spec = stack(keys, topLevel);
      expect((await forbidden(deploy(ci, spec))).split("`davit grant add ci ")[1]).toBe(`${needed}\``);
      await grant(serving, "ci", needed);
      await deploy(ci, spec);
      await ci("POST /v1/services/{ref}/restart", X);
      await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: [needed] } });
      await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true });
    }
  });

  test.each([
    [{ intervalMs: 99 }, "checks its health every 99ms"],
    [{ startIntervalMs: 1 }, "checks its health every 1ms"],
    [{ probe: { kind: "http", port: 80, path: "/a\r\nHost: b" } }, "checks a path with a control character"],
  ] as const)(
    "the API refuses the health settings %j from a confined token, but not from an admin",
    async (settings, reason) => {
      const { ci, client } = await setUp();
      const valid = stack({ healthcheck: { test: "true", interval: "100ms" } });
      await deploy(ci, valid);
      const services = valid.services.map((one) => ({
        ...one,
        template: { ...one.template, health: { ...one.template.health, ...settings } },
      }));
      expect(await forbidden(deploy(ci, { ...valid, services }))).toContain(reason);
      await deploy(client, { ...valid, services });
    },
  );

  test("an ordinary stack can be deployed, operated and removed without any grant of extra permissions", async () => {
    const { ci, backend } = await setUp();
    const keys = {
      volumes: ["data:/data", "/anonymous"],
      tmpfs: ["/tmp:size=1m,exec"],
      cap_drop: ["ALL"],
      cap_add: ["CHOWN", "NET_BIND_SERVICE"],
      security_opt: ["no-new-privileges:true"],
      ulimits: { nofile: 65_536 },
      logging: { driver: "local" },
      secrets: ["key"],
      configs: ["c"],
    };
    const topLevel = {
      volumes: { data: {} },
      secrets: { key: { external: true, name: "ci_key" } },
      configs: { c: { content: "x" } },
    };
    const spec = { ...stack(keys, topLevel), secrets: [{ name: "ci_key", data: btoa("secret") }] };
    await deploy(ci, spec);
    backend.run(10_000);
    await ci("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v2" } });
    await ci("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 2 } });
    await ci("POST /v1/stacks/{name}/rollback", { name: "ci" });
    await ci("POST /v1/stacks/{name}/run-templates", { name: "ci", body: spec });
    expect((await ci("GET /v1/secrets")).map(({ name }) => name)).toEqual(["ci_key"]);
    await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true });
    expect(await ci("GET /v1/volumes")).toEqual([]);
  });

  test("when a deploy with a confined token is refused, one error lists all settings that are not granted, and the audit log records the refusal", async () => {
    const { ci, client } = await setUp();
    const text = await forbidden(deploy(ci, stack({ privileged: true, ports: ["9000:80"], ...route("ci.test") })));
    expect(text).toContain("3 settings of ci are not granted");
    expect(text).toContain("ci_x publishes port 9000 (port=9000)");
    expect((await client("GET /v1/audit")).at(-1)).toMatchObject({ outcome: "refused", action: "confinement" });
  });

  test("a permission given to a confined stack allows only what the permission names, even in a dry run", async () => {
    const serving = await setUp();
    for (const [granted, keys, topLevel] of INSUFFICIENT) {
      await grant(serving, "ci", granted);
      expect(await forbidden(deploy(serving.ci, stack(keys, topLevel), { dryRun: true }))).toContain("is confined");
      await serving.client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: [granted] } });
    }
  });

  test("a token and permissions for a pattern of stack names cover matching preview stacks and their host names, and a refusal names the actual stack", async () => {
    const serving = await setUp();
    const { ci } = await confinedTo(serving, "shop-pr*");
    await grant(serving, "shop-pr*", "host=shop-pr*.test");
    const body = stack(route("shop-pr1.test"), {}, "shop-pr1");
    await ci("PUT /v1/stacks/{name}", { name: "shop-pr1", body, expiresIn: "3600" });
    expect(await ci("GET /v1/stacks")).toMatchObject([{ name: "shop-pr1", expiresAt: expect.any(String) }]);
    expect(await forbidden(deploy(ci, stack({}, {}, "shop")))).toContain("is for the stack shop-pr*, but this is shop");
    expect((await serving.ci("GET /v1/grants")).length).toBe(0);
    expect((await ci("GET /v1/grants")).length).toBe(1);
  });

  test("a single service cannot mount a large folder that was not sent for its stack", async () => {
    const { ci } = await setUp();
    const [service = expect.fail("no service")] = stack({}).services;
    const image = `davit.invalid/files/shop/big:latest-${"a".repeat(32)}`;
    const mounts = [{ kind: "folder", name: "./big", target: "/big", parts: [], image } as const];
    const spec = {
      ...service,
      template: { ...service.template, container: { ...service.template.container, mounts } },
    };
    expect((await refusal(ci("POST /v1/services", { body: { spec } }))).message).toContain("not sent for this stack");
  });

  test("an image grant covers the name as the user wrote it, also for a stored image and for Docker Hub", () => {
    expect(isGranted(["image=registry.test:5000/*"], "image=registry.test-5000/web")).toBe(true);
    expect(isGranted(["image=registry.test:5000/web"], "image=registry.test-5001/web")).toBe(false);
    expect(isGranted(["image=docker.io/acme/web"], "image=acme/web")).toBe(true);
    expect(isGranted(["image=docker.io/*"], "image=registry.test/web")).toBe(false);
  });

  test("only an admin changes grants, and a mistyped or absent grant is refused", async () => {
    const serving = await setUp();
    const change = (body: object, client = serving.client) => client("PATCH /v1/grants/{name}", { name: "ci", body });
    await forbidden(change({ add: ["privileged"] }, serving.ci));
    await forbidden(change({ add: ["privileged"] }, await serving.clientOf("deployer")));
    expect((await refusal(change({ add: ["prt=80"] }))).message).toContain("did you mean port?");
    for (const text of [
      "port",
      "port=0",
      "port=9-8",
      "privileged=yes",
      "bind=srv",
      "host=A.test",
      "image=*",
      "image=registry.test:5000",
      "image=registry.test/web:1",
      "backup=x",
    ])
      expect([text, (await refusal(change({ add: [text] }))).code]).toEqual([text, "invalid_input"]);
    expect((await refusal(change({ remove: ["gpu"] }))).code).toBe("not_found");
    expect(await change({ add: ["gpu", "port=80"] })).toMatchObject({ grants: ["gpu", "port=80"] });
    expect(await change({ remove: ["gpu"] })).toMatchObject({ grants: ["port=80"] });
  });
});

describe("creating confined tokens", () => {
  test.each([
    [{ role: "admin", stack: "ci", confined: true }, "an admin cannot be confined"],
    [{ role: "deployer", confined: true }, "needs a stack"],
    [{ role: "deployer", stack: "*", confined: true }, "is not the name of a stack"],
    [{ role: "deployer", stack: "ci*" }, "only a confined token can have a pattern"],
  ] as const)("the request %j is refused", async (request, message) => {
    const { client } = await serve();
    expect((await refusal(client("POST /v1/tokens", { body: { name: "x", ...request } }))).message).toContain(message);
  });

  test("a token that is confined to a stack has an additional signed scope, so that earlier releases refuse the token", async () => {
    const serving = await serve();
    for (const role of ["deployer", "viewer"] as const) {
      const { scope } = await serving.verifier.verify((await confinedTo(serving, "ci", role)).token);
      expect(scope).toBe(`${scopesOfRole(role, "ci").join(" ")} api:confined:ci`);
    }
  });
});

test("the command in a hint names a path with an apostrophe as the shell needs it", async () => {
  const { ci } = await setUp();
  const refused = await forbidden(deploy(ci, stack({ volumes: ["/srv/ann's files:/x"] })));
  expect(refused).toContain(String.raw`davit grant add ci 'bind=/srv/ann'\''s files'`);
});
