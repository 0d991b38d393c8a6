// Tests confined tokens through the API: what they see, what they may change, and how grants widen that.

import { describe, expect, test } from "vitest";
import { confinedRefusalOf } from "../../src/api/confined/endpoints.ts";
import { scopesOfRole } from "../../src/auth/roles.ts";
import { createClient } from "../../src/client/client.ts";
import type { DavitClient } from "../../src/client/types.ts";
import { ENDPOINTS } from "../../src/contract/api.ts";
import type { StackSpec } from "../../src/contract/service-spec.ts";
import { unclaimedVolume } from "../../src/core/commands/volumes/backup-sources.ts";
import { DavitError } from "../../src/core/model/errors.ts";
import { asId } from "../../src/core/model/ids.ts";
import { load } from "../compose/harness.ts";
import { NodeLogs } from "../fakes/node-logs.ts";
import { populateCluster } from "./populate-cluster.ts";
import { collect, deploy, refusal, serve, type Serving, until } from "./serving.ts";

type Confined = Serving & { readonly ci: DavitClient; readonly token: string };

async function confinedTo(serving: Serving, pattern: string, role: "deployer" | "viewer" = "deployer") {
  const name = `${role} of ${pattern.replace("*", "")}`;
  const { token } = await serving.client("POST /v1/tokens", { body: { name, role, stack: pattern, confined: true } });
  return { token, ci: createClient({ kind: "url", url: serving.url, token }) };
}

/** Serves a cluster that has the stack `shop`, and a token that is confined to the stack `ci`. */
async function setUp(): Promise<Confined> {
  const serving = await serve();
  await populateCluster(serving);
  return { ...serving, ...(await confinedTo(serving, "ci")) };
}

/** Loads a Compose file whose service `x` has these keys. */
function stack(keys: object = {}, topLevel: object = {}, name = "ci"): StackSpec {
  const file = { name, services: { x: { image: "web:v1", ...keys } }, ...topLevel };
  const { stack: spec, problems } = load(JSON.stringify(file));
  return spec ?? expect.fail(JSON.stringify(problems));
}

const WITH_DATA = stack({ volumes: ["data:/data"] }, { volumes: { data: {} } });
const X = { ref: "ci_x" };

function grant({ client }: Serving, name: string, ...add: string[]): Promise<unknown> {
  return client("PATCH /v1/grants/{name}", { name, body: { add } });
}

async function forbidden(act: Promise<unknown>): Promise<string> {
  const { code, message, hint, details } = await refusal(act);
  expect([code, message]).toEqual(["forbidden", message]);
  return [message, ...details.map((detail) => `${detail.where} ${detail.message}`), hint].join("\n");
}

describe("what a confined token sees", () => {
  test("no response to a confined token mentions another stack, a login or a node's address", async () => {
    const serving = await setUp();
    const { ci, backend, url, token } = serving;
    await deploy(ci, WITH_DATA);
    backend.run(10_000);
    const own = { nodes: "n1", services: "ci_x", rollouts: "ci_x", tasks: "ci_x.1", stacks: "ci", volumes: "ci_data" };
    const reads = [...ENDPOINTS.values()].filter(({ method, sends }) => method === "GET" && sends === undefined);
    const answered: string[] = [];
    for (const { path: pattern, answer } of reads) {
      const path = pattern.replace(/\{\w+\}/, () => own[pattern.split("/")[2] as keyof typeof own] ?? "none");
      const response = await fetch(`${url}${path}`, { headers: { authorization: `Bearer ${token}` } });
      const text = await response.text();
      expect([path, /shop|shared|10\.0\.0\./.exec(text)?.input]).toEqual([path, undefined]);
      if (response.ok) answered.push(path);
      if (response.ok) answer.parse(JSON.parse(text));
    }
    expect(answered).toEqual(expect.arrayContaining(["/v1/status", "/v1/usage", "/v1/services/ci_x/explain"]));
    expect((await ci("GET /v1/services")).map(({ name }) => name)).toEqual(["ci_x"]);
    expect(serving.errors).toEqual([]);
  });

  test("every endpoint that takes a name refuses the objects of another stack, and changes nothing", async () => {
    const { backend, url, token, errors } = await setUp();
    const refs = { services: "shop_web", jobs: "shop_seed", rollouts: "shop_web", tasks: "shop_web.1" };
    const names: Record<string, string> = { ...refs, stacks: "shop", volumes: "shop_data", secrets: "shared" };
    const bodies: Record<string, object> = {
      scale: { replicas: 1 },
      maintenance: { on: true },
      use: { node: "n1" },
      forget: { node: "n1" },
      search: { from: {} },
      "run-templates": stack({}, {}, "shop"),
      "PUT /v1/stacks/{name}": stack({}, {}, "shop"),
      "PUT /v1/secrets/{name}": { data: btoa("y"), replace: true },
    };
    const queries: Record<string, string> = {
      exec: '?argv=["sh"]',
      connect: "?port=80",
      files: "?path=/&direction=download",
    };
    const revision = backend.revision();
    for (const { route, method, path, body } of ENDPOINTS.values()) {
      const [name, verb = ""] = [names[path.split("/")[2] ?? ""], path.split("/").at(-1)];
      if (name === undefined || !path.includes("{")) continue;
      const response = await fetch(`${url}${path.replace(/\{\w+\}/, name)}${queries[verb] ?? ""}`, {
        method,
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
        ...(body !== undefined && { body: JSON.stringify(bodies[route] ?? bodies[verb] ?? {}) }),
      });
      expect(`${route} ${response.status}`).toMatch(/ 40[34]$/);
    }
    expect([backend.revision(), errors]).toEqual([revision, []]);
  });

  test("no endpoint for admins is open to confined tokens, and neither is one without a rule", () => {
    const open = [...ENDPOINTS.values()].filter(({ route }) => confinedRefusalOf(route) === undefined);
    expect(open.filter(({ access }) => access === "admin")).toEqual([]);
    expect(confinedRefusalOf("GET /v1/new")).toContain("whole cluster");
  });

  test("a closed endpoint refuses with its reason, and the audit log records that", async () => {
    const { ci, client } = await setUp();
    expect(await forbidden(ci("GET /v1/registries"))).toContain("confined to the stack ci, but this request is about");
    expect(await forbidden(ci("GET /v1/usage/history", { node: "n1" }))).toContain("usage of all stacks");
    expect((await client("GET /v1/audit")).at(-1)).toMatchObject({ action: "listRegistries", outcome: "refused" });
  });

  test("past and new events are only those of the stack, also after it was removed", async () => {
    const { ci, client, backend } = await setUp();
    const live = collect(ci.events({ since: 0 }));
    await deploy(ci, WITH_DATA);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    backend.run(5_000);
    await ci("DELETE /v1/stacks/{name}", { name: "ci" });
    await until(() => live.got.some(({ type }) => type === "network.removed"));
    const past = await Array.fromAsync(ci.events({ past: true }));
    expect(past).toEqual(live.got);
    expect(new Set(past.map((event) => event.stack))).toEqual(new Set(["ci"]));
    expect(past.map(({ type }) => type)).toEqual(expect.arrayContaining(["service.created", "volume.created"]));
  });

  test("a watch shows only the stack", async () => {
    const { ci, url, token } = await setUp();
    await deploy(ci, WITH_DATA);
    const response = await fetch(`${url}/v1/watch`, { headers: { authorization: `Bearer ${token}` } });
    let text = "";
    for await (const chunk of response.body ?? []) {
      text += Buffer.from(chunk).toString();
      if (text.includes("event: usage") && text.endsWith("\n\n")) break;
    }
    expect(text).toContain("ci_x");
    expect(text).not.toContain("shop");
  });

  test("the logs that nodes keep of another stack are not found", async () => {
    const { backend, url, token } = await setUp();
    const node = new NodeLogs();
    backend.nodeLogs.set("n1", node);
    for (const name of ["ci", "shop"]) {
      const log = { service: `${name}_old`, serviceId: name, stack: name, taskId: `${name}task`, slot: 1 };
      node.add({ ...log, version: 1, attempt: 1 }, [[Date.now(), `a line of ${name}`]]);
    }
    const read = async (path: string): Promise<string> =>
      await (await fetch(`${url}${path}`, { headers: { authorization: `Bearer ${token}` } })).text();
    expect((await read("/v1/logs?all=1")).match(/a line of \w+/g)).toEqual(["a line of ci"]);
    expect(await read("/v1/services/shop_old/logs")).toContain("there is no service");
  });

  test("an error does not name the service of another stack that has a port", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "port=8000");
    const { message } = await refusal(deploy(serving.ci, stack({ ports: ["8000:80"] })));
    expect(message).toContain("(hidden)");
    expect(message).not.toContain("shop");
  });

  test("a confined viewer sees its stack without the values of variables, and changes nothing", async () => {
    const serving = await setUp();
    await deploy(serving.ci, stack({ environment: { KEY: "value" } }));
    const { ci: viewer } = await confinedTo(serving, "ci", "viewer");
    expect((await viewer("GET /v1/stacks")).map(({ name }) => name)).toEqual(["ci"]);
    expect((await viewer("GET /v1/services/{ref}", X)).spec.template.container.env["KEY"]).not.toBe("value");
    expect(await forbidden(viewer("POST /v1/services/{ref}/stop", X))).toContain("its role is viewer");
  });
});

const backup = (settings: object): object => ({ volumes: { d: { "x-davit": { backup: settings } } } });
const MOUNTS_D = { volumes: ["d:/d"] };
const route = (host: string, more: object = {}): object => ({ "x-davit": { ingress: [{ host, port: 80, ...more }] } });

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
  ["runtime=nvidia", { runtime: "nvidia" }],
  ["log-driver=syslog", { logging: { driver: "syslog" } }],
  ["gpu", { gpus: "all" }],
  ["priority", { oom_score_adj: -500 }],
  ["priority", { cpu_shares: 4_096 }],
  ["priority", { "x-davit": { priority: 10, preempt: true } }],
  ["port=9000", { ports: ["9000:80"] }],
  ["port=53/udp", { ports: ["53:53/udp"] }],
  ["host=ci.test", route("ci.test")],
  ["host=shop.example.com", route("shop.example.com", { path: "/admin" })],
  ["image=10.0.0.1:5000/shop/web", { image: "10.0.0.1:5000/shop/web:v1" }],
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
];

describe("grants", () => {
  test("each setting that reaches beyond the stack is refused until its grant is added", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    for (const [needed, keys, topLevel] of NEEDED) {
      const spec = stack(keys, topLevel);
      expect((await forbidden(deploy(ci, spec))).split("grant add ci ")[1]).toBe(needed);
      await grant(serving, "ci", needed);
      await deploy(ci, spec);
      await ci("POST /v1/services/{ref}/restart", X);
      await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: [needed] } });
      await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true });
    }
  });

  test("an ordinary stack needs no grant from its deployment to its removal", async () => {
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

  test("one refusal lists all settings, and the audit log records it", async () => {
    const { ci, client } = await setUp();
    const text = await forbidden(deploy(ci, stack({ privileged: true, ports: ["9000:80"], ...route("ci.test") })));
    expect(text).toContain("3 settings of ci are not granted");
    expect(text).toContain("ci_x publishes port 9000 (port=9000)");
    expect((await client("GET /v1/audit")).at(-1)).toMatchObject({ outcome: "refused", action: "confinement" });
  });

  test("a grant allows nothing but what it names, also in a dry run", async () => {
    const serving = await setUp();
    for (const [granted, keys, topLevel] of INSUFFICIENT) {
      await grant(serving, "ci", granted);
      expect(await forbidden(deploy(serving.ci, stack(keys, topLevel), { dryRun: true }))).toContain("is confined");
      await serving.client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: [granted] } });
    }
  });

  test("a pattern covers previews with their host names, and a refusal names the real stack", async () => {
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
      "backup=x",
    ])
      expect([text, (await refusal(change({ add: [text] }))).code]).toEqual([text, "invalid_input"]);
    expect((await refusal(change({ remove: ["gpu"] }))).code).toBe("not_found");
    expect(await change({ add: ["gpu", "port=80"] })).toMatchObject({ grants: ["gpu", "port=80"] });
    expect(await change({ remove: ["gpu"] })).toMatchObject({ grants: ["port=80"] });
  });
});

describe("names", () => {
  test("a stack cannot take the names of a stack whose name starts with its own", async () => {
    const { ci, client } = await setUp();
    await deploy(client, stack({}, {}, "ci_a"));
    await forbidden(deploy(ci, stack({ volumes: ["a_b:/d"] }, { volumes: { a_b: {} } })));
    expect(await forbidden(deploy(ci, stack({}, { services: { a_b: { image: "web:v1" } } })))).toContain("ci_a_b");
    await deploy(ci, stack({}, { services: { b_a: { image: "web:v1" } } }));
  });

  test("a stack cannot take the data that a removed volume of another stack has left", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(client, stack({ volumes: ["b:/d"] }, { volumes: { b: {} } }, "ci_a"));
    backend.run(10_000);
    await client("DELETE /v1/stacks/{name}", { name: "ci_a" });
    backend.run(30_000);
    await client("DELETE /v1/volumes/{ref}", { ref: "ci_a_b", data: false });
    expect(await forbidden(deploy(ci, stack({ volumes: ["a_b:/d"] }, { volumes: { a_b: {} } })))).toContain("ci_a_b");
  });

  test("a volume cannot use the backups that a removed stack may have made under its name", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    backend.volumeSnapshots = async () => [];
    await grant(serving, "ci", "backup=/b", "backup=/c");
    const withBackups = (repository: string): StackSpec => {
      const settings = { "x-davit": { backup: { repository } } };
      return stack({ volumes: ["a_d:/a", "d:/d"] }, { volumes: { a_d: settings, d: settings } });
    };
    await deploy(ci, withBackups("/b"));
    backend.run(10_000);
    const list = (ref: string) => ci("GET /v1/volumes/{ref}/snapshots", { ref });
    const restore = (ref: string) => ci("POST /v1/volumes/{ref}/restore", { ref, body: {} });
    const force = (ref: string) => ci("POST /v1/volumes/{ref}/backup", { ref, body: { force: true } });
    for (const act of [list, force, restore]) {
      expect(await forbidden(act("ci_a_d"))).toMatch(/may be another stack's[^]*grant add ci volume=ci_a_d$/);
      await act("ci_d");
    }
    await ci("POST /v1/volumes/{ref}/backup", { ref: "ci_a_d", body: {} });
    const { volumeBackup } = backend.model.state;
    for (const [id, record] of volumeBackup) volumeBackup.set(id, { ...record, ownedRepositories: ["/b"] });
    await list("ci_a_d");
    await restore("ci_a_d");
    expect(await forbidden(deploy(ci, withBackups("/c")))).toContain("has made no backup in /c");
    await grant(serving, "ci", "volume=ci_a_d");
    await deploy(ci, withBackups("/c"));
  });

  test("a volume cannot take over the driver options that a removed one has left on a node", async () => {
    const { ci, client, backend } = await setUp();
    const plain = stack(MOUNTS_D, { volumes: { d: {} } });
    const onNode = stack(MOUNTS_D, { volumes: { d: { driver_opts: { type: "none", o: "bind", device: "/srv" } } } });
    const leaveVolume = async (): Promise<void> => {
      await deploy(client, onNode);
      backend.run(10_000);
      await ci("DELETE /v1/services/{ref}", X);
      backend.run(30_000);
    };
    const keepingData = { ref: "ci_d", data: false };
    await leaveVolume();
    expect(await forbidden(ci("DELETE /v1/volumes/{ref}", keepingData))).toContain("without --keep-data");
    await client("DELETE /v1/volumes/{ref}", keepingData);
    expect(await forbidden(deploy(ci, plain))).toContain("driver settings are still on a node");
    await leaveVolume();
    await ci("DELETE /v1/volumes/{ref}", { ref: "ci_d", data: true });
  });

  test("a grant with a * takes no name from another stack's wildcard, and a deployed route stays allowed", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    const routeAt = (host: string, name = "ci"): StackSpec => stack(route(host, { tls: "internal" }), {}, name);
    await grant(serving, "ci", "host=c*.wild.test", "host=*.ci.test");
    await deploy(client, routeAt("*.wild.test", "blog"));
    expect(await forbidden(deploy(ci, routeAt("ci.wild.test")))).toContain("also used outside the stack");
    await deploy(ci, routeAt("*.ci.test"));
    await deploy(client, routeAt("blog.ci.test", "blog"));
    await ci("POST /v1/services/{ref}/restart", X);
    await forbidden(deploy(ci, stack(route("*.ci.test", { tls: "internal", path: "/new" }))));
  });

  test("an event does not name the service that preempted a task, also after that was removed", async () => {
    const { ci, backend } = await setUp();
    const subject = { kind: "stack", id: "ci", name: "ci" };
    const events = [{ type: "task.stopped", subject, message: "preempted by gone_vip.1 of priority 9" }];
    await backend.mutate(() => ({ changes: [], preconditions: [], events, audit: [], result: undefined }));
    expect(await Array.fromAsync(ci.events({ past: true }))).toMatchObject([
      { message: "preempted by (hidden).1 of priority 9" },
    ]);
  });

  test("the failure of a backup does not name another stack's volume in the same repository", async () => {
    const { ci, backend } = await setUp();
    await deploy(ci, WITH_DATA);
    const { id } = await ci("GET /v1/volumes/{ref}", { ref: "ci_data" });
    const failure = { atMs: 0, message: "/b no longer has the backups of shop_data" };
    const record = { id: asId<"volume">(id), repository: "/b", lastFailures: { backup: failure } };
    const changes = [{ op: "put", kind: "volumeBackup", record }] as const;
    await backend.mutate(() => ({ changes, preconditions: [], events: [], audit: [], result: undefined }));
    const text = JSON.stringify([await ci("GET /v1/volumes"), await ci("GET /v1/status")]);
    expect(text).toContain("no longer has the backups of (hidden)");
    expect(text).not.toContain("shop");
  });

  test("the refusals of a restored volume and of a backup password's short name say what to do", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    await grant(serving, "ci", "backup=/b");
    const withPassword = stack(MOUNTS_D, backup({ repository: "/b", password: "key" }));
    expect(await forbidden(deploy(ci, withPassword))).toContain("such as ci_key");
    const volume = { ...unclaimedVolume("ci_data", asId("restored"), 0), index: 1 };
    backend.model.state.volume.set(volume.id, volume);
    expect((await refusal(deploy(ci, WITH_DATA))).hint).toBe("ask an admin to deploy the stack once");
  });

  test("an access log has no lines from before the service was created", async () => {
    const serving = await setUp();
    const { ci, backend, url, token } = serving;
    await grant(serving, "ci", "host=ci.test");
    await deploy(ci, stack(route("ci.test", { access_log: true })));
    const lineAt = (offsetMs: number, text: string) =>
      ({ stream: "stdout", at: new Date(backend.nowMs() + offsetMs).toISOString(), text }) as const;
    backend.accessLinesOf = () => [lineAt(-60_000, "GET /theirs"), lineAt(1_000, "GET /ours")];
    const headers = { authorization: `Bearer ${token}` };
    const text = await (await fetch(`${url}/v1/services/ci_x/access-log`, { headers })).text();
    expect(new Set(text.match(/GET \/\w+/g))).toEqual(new Set(["GET /ours"]));
  });

  test("a volume or network cannot be put into another stack or into none", async () => {
    const { ci } = await setUp();
    const [{ stack: _stack, ...volume } = expect.fail("no volume")] = WITH_DATA.volumes;
    await forbidden(deploy(ci, { ...WITH_DATA, volumes: [volume] }));
    const foreign = { ...WITH_DATA, volumes: [{ ...volume, stack: "shop" }] };
    expect((await refusal(deploy(ci, foreign))).code).toBe("invalid_input");
  });

  test("a stack cannot use an image that was pushed for another stack", async () => {
    const { ci, backend } = await setUp();
    const blob = { digest: `sha256:${"0".repeat(64)}`, sizeBytes: 1 };
    const [ours, theirs] = ["ci", "shop"].map((name) => {
      const reference = `davit.invalid/${name}:v1-${"0".repeat(32)}`;
      const image = { id: reference, name: `${name}:v1`, stack: name, reference, digest: blob.digest, pushedAtMs: 0 };
      backend.model.state.image.set(reference, { ...image, isTagged: true, config: blob, layers: [], platform: "" });
      return reference;
    });
    expect(await forbidden(deploy(ci, stack({ image: theirs })))).toContain("image=shop");
    await deploy(ci, stack({ image: ours }));
    expect(await forbidden(ci("POST /v1/services/{ref}/update", { ...X, body: { image: theirs ?? "" } }))).toContain(
      "shop",
    );
  });
});

describe("a stack that an admin has made privileged", () => {
  const PRIVILEGED = stack({ privileged: true, volumes: ["data:/data"] }, { volumes: { data: {} } });

  test("a confined token cannot run, change or open it, but can stop and remove it", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(client, PRIVILEGED);
    backend.run(10_000);
    const sibling = stack({}, { services: { y: { image: "web:v1" } } });
    for (const act of [
      () => ci("POST /v1/services/{ref}/update", { ...X, body: { command: ["sh"] } }),
      () => ci("POST /v1/services/{ref}/restart", X),
      () => ci("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 2 } }),
      () => ci("PUT /v1/stacks/{name}", { name: "ci", body: sibling, partial: true }),
      () => ci("POST /v1/stacks/{name}/run-templates", { name: "ci", body: WITH_DATA }),
      () => ci.exec("ci_x.1", { argv: ["sh"], tty: false }),
      () => deploy(ci, WITH_DATA),
    ])
      expect(await forbidden(act())).toContain("ci_x is privileged");
    expect(await ci("GET /v1/grants")).toEqual([{ stack: "ci", grants: [], missing: ["privileged"] }]);
    await ci("POST /v1/services/{ref}/stop", X);
    await forbidden(ci("POST /v1/services/{ref}/start", X));
    await ci("DELETE /v1/services/{ref}", X);
    expect(await forbidden(deploy(ci, WITH_DATA))).toContain("in its earlier version 1");
    backend.run(30_000);
    await deploy(ci, WITH_DATA);
  });

  test("a confined token cannot copy its files, connect to it, run a copy of it or reach its volume", async () => {
    const { client, backend, url, token } = await setUp();
    await deploy(client, PRIVILEGED);
    backend.run(10_000);
    const { taskStatus } = backend.model.state;
    for (const [id, status] of taskStatus) taskStatus.set(id, { ...status, containerId: "container" });
    await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { name: "first" } });
    const upgrade = { upgrade: "websocket" };
    for (const [method, path, headers] of [
      ["GET", "/v1/tasks/ci_x.1/files?path=/&direction=upload", upgrade],
      ["GET", "/v1/tasks/ci_x.1/connect?port=22", upgrade],
      ["GET", "/v1/services/ci_x/run", upgrade],
      ["GET", "/v1/volumes/ci_data/data", {}],
      ["PUT", "/v1/volumes/ci_data/data", {}],
    ] as const) {
      const response = await fetch(`${url}${path}`, {
        method,
        headers: { ...headers, authorization: `Bearer ${token}` },
      });
      expect([path, await response.text()]).toEqual([path, expect.stringContaining("is privileged")]);
    }
  });

  test("each refusal says that the service must be removed, and a refused export is no failed export", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(client, PRIVILEGED);
    backend.run(10_000);
    const exportData = () => Array.fromAsync(ci.exportVolume("ci_data", {}));
    for (const act of [() => ci("POST /v1/services/{ref}/restart", X), exportData])
      expect(await forbidden(act())).toContain("remove the service with davit service rm");
    expect(await forbidden(deploy(ci, WITH_DATA))).toContain("is privileged in its deployed version 1");
    expect(await Array.fromAsync(ci.events({ past: true, type: "volume.export_failed" }))).toEqual([]);
  });

  test("a confined token cannot roll back to its privileged version", async () => {
    const { ci, client, backend } = await setUp();
    for (const spec of [PRIVILEGED, WITH_DATA]) {
      await deploy(client, spec);
      backend.run(60_000);
    }
    expect(await forbidden(ci("POST /v1/stacks/{name}/rollback", { name: "ci" }))).toContain("is privileged");
    await ci("POST /v1/services/{ref}/stop", X);
    await forbidden(ci("POST /v1/services/{ref}/rollback", { ...X, body: { to: 1 } }));
  });

  test("a failed update does not return to a version whose grant was removed", async () => {
    const serving = await setUp();
    const { ci, client, backend } = serving;
    await grant(serving, "ci", "secret=shared");
    await deploy(ci, stack({ secrets: ["shared"] }, { secrets: { shared: { external: true } } }));
    backend.run(60_000);
    await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["secret=shared"] } });
    const settings = {
      update_config: { failure_action: "rollback" },
      placement: { constraints: ["node.labels.a==b"] },
    };
    const { warnings } = await deploy(ci, stack({ deploy: settings }));
    expect(warnings.join()).toContain("cannot return to version 1, which needs the grants secret=shared");
    backend.run(15 * 60_000);
    expect(await ci("GET /v1/services/{ref}", X)).toMatchObject({ version: 2, rolloutState: "paused" });
  });
});

describe("what errors and warnings tell a confined token", () => {
  const secret = (name: string): StackSpec => stack({ secrets: ["s"] }, { secrets: { s: { external: true, name } } });

  function listenOn22({ backend }: Serving): void {
    const { nodeStatus } = backend.model.state;
    const listeners = [{ protocol: "tcp", port: 22, process: "sshd (pid 74)" }] as const;
    for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, listeners });
  }

  test("a missing grant is refused in the same words, whether or not the thing exists", async () => {
    const serving = await setUp();
    listenOn22(serving);
    await grant(serving, "ci", "host=ci.test");
    const cases: readonly (readonly [(name: string) => StackSpec, string, string])[] = [
      [(port) => stack({ ports: [`${port}:80`] }), "22", "23"],
      [(port) => stack({ ports: [`${port}:80`] }), "8000", "8888"],
      [(certificate) => stack(route("ci.test", { tls: { certificate } })), "mine", "mint"],
      [secret, "shared", "shares"],
      [(from) => stack({ "x-davit": { policy: [{ from, ports: [80] }] } }), "shop_web", "shop_wet"],
      [(name) => stack({ "x-davit": { affinity: [name] } }), "shop_web", "shop_wet"],
      [(name) => stack({ "x-davit": { with: name } }), "shop_seed", "shop_seen"],
    ];
    for (const [specOf, existing, absent] of cases) {
      const text = await forbidden(deploy(serving.ci, specOf(existing), { dryRun: true }));
      expect(text.replaceAll(existing, absent)).toBe(await forbidden(deploy(serving.ci, specOf(absent))));
      await forbidden(serving.ci("POST /v1/stacks/{name}/run-templates", { name: "ci", body: specOf(existing) }));
    }
  });

  test("the conflict of a granted port does not name the node's program", async () => {
    const serving = await setUp();
    listenOn22(serving);
    await grant(serving, "ci", "port=22");
    const spec = stack({ ports: ["22:22"] });
    expect((await refusal(deploy(serving.ci, spec))).message).toMatch(/22\/tcp is in use on n\d$/);
    expect((await refusal(deploy(serving.client, spec))).message).toContain("sshd");
  });

  test("a suggestion names neither a node's address nor another's object", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    const spec = stack({ deploy: { placement: { constraints: ["node.ip == 10.0.0.99"] } } });
    expect((await deploy(client, spec, { dryRun: true })).warnings.join()).toContain("did you mean 10.0.0.");
    expect((await deploy(ci, spec)).warnings).toEqual(["ci_x: no node meets 'node.ip == 10.0.0.99'"]);
    await grant(serving, "ci", "secret=shares", "host=ci.test", "certificate=mint");
    for (const typo of [secret("shares"), stack(route("ci.test", { tls: { certificate: "mint" } }))]) {
      expect((await refusal(deploy(client, typo))).message).toContain("did you mean");
      expect((await refusal(deploy(ci, typo))).message).not.toContain("did you mean");
    }
  });

  test("the error of a node does not name its address", async () => {
    const { ci, backend } = await setUp();
    await deploy(ci, WITH_DATA);
    backend.run(10_000);
    const [host] = [...backend.model.state.node.values()].map(({ address }) => address.host);
    backend.readVolume = () => {
      throw new DavitError("unavailable", `cannot connect to ${host}:22`);
    };
    const { message } = await refusal(Array.fromAsync(ci.exportVolume("ci_data", {})));
    expect(message).toContain("cannot connect to (hidden):22");
    expect(JSON.stringify(await Array.fromAsync(ci.events({ past: true })))).not.toContain(host);
  });

  test("a network that is kept does not name the stack that uses it, also after that was removed", async () => {
    const { ci, client } = await setUp();
    await deploy(ci, stack({ networks: ["n"] }, { networks: { n: {} } }));
    await deploy(client, stack({ networks: ["n"] }, { networks: { n: { name: "ci_n", external: true } } }, "blog"));
    const { steps } = await deploy(ci, stack());
    await client("DELETE /v1/stacks/{name}", { name: "blog" });
    for (const texts of [steps, await Array.fromAsync(ci.events({ past: true }))]) {
      expect(JSON.stringify(texts)).toContain("because it is used by (hidden)");
      expect(JSON.stringify(texts)).not.toContain("blog");
    }
  });

  test("a name that is taken is repeated, with the advice to change it and without a grant", async () => {
    const { ci, client } = await setUp();
    const spec = stack({ volumes: ["a_d:/d"] }, { volumes: { a_d: {} } });
    await deploy(client, stack({ volumes: ["d:/d"] }, { volumes: { d: {} } }, "ci_a"));
    expect(await refusal(deploy(ci, spec))).toMatchObject({
      hint: "give the volume another name",
      details: [{ where: "volumes.ci_a_d", message: "has a name that is taken outside the stack" }],
    });
    const withSecret = { ...secret("shared"), secrets: [{ name: "shared", data: btoa("y") }] };
    expect((await refusal(deploy(ci, withSecret))).hint).toBe("give the secret another name");
    expect(await forbidden(deploy(ci, stack(route("shop.example.com"))))).toContain("choose another host name");
  });

  test("hints send the token's owner to an admin, and not to a command that would be refused", async () => {
    const { ci } = await setUp();
    await deploy(ci, WITH_DATA);
    for (const act of [
      () => ci("PATCH /v1/nodes/{ref}", { ref: "n1", body: { name: "first" } }),
      () => ci("POST /v1/volumes/{ref}/restore", { ref: "ci_data", body: { from: { repository: "/b" } } }),
    ])
      expect(await refusal(act())).toMatchObject({
        message: expect.stringContaining("confined"),
        hint: "ask an admin",
      });
    expect((await refusal(deploy(ci, secret("ci_none")))).hint).toContain("ask an admin");
  });

  test("an admin is not advised to use a secret that a confined token controls", async () => {
    const { ci, client } = await setUp();
    const secrets = [{ name: "ci_a_key", data: btoa("x") }];
    await deploy(ci, { ...secret("ci_a_key"), secrets });
    const other = stack({ secrets: ["s"] }, { secrets: { s: { external: true, name: "ci_a_key" } } }, "ci_a");
    expect((await refusal(deploy(client, { ...other, secrets }))).hint).toContain("A confined token");
  });
});

describe("nodes and removed grants", () => {
  const revoke = ({ client }: Serving, ...remove: string[]): Promise<unknown> =>
    client("PATCH /v1/grants/{name}", { name: "ci", body: { remove } });

  test("a confined token sees no scores and no fingerprints of nodes", async () => {
    const { ci } = await setUp();
    await deploy(ci, stack());
    const { nodes } = await ci("GET /v1/services/{ref}/explain", X);
    expect(nodes[0]).toMatchObject({ rank: 1, scores: [] });
    expect((await ci("GET /v1/nodes/{ref}", { ref: "n1" })).hostKeyFingerprint).toBe("");
  });

  test("the usage lists the nodes with their size, but without what they use", async () => {
    const { ci, backend } = await setUp();
    const node = { id: "id", name: "n1", cpus: 2, memoryTotalBytes: 9 };
    const usage = await backend.usage.currentUsage();
    const nodes = [{ ...node, cpuCores: 1, memoryBytes: 5 }];
    Object.assign(backend.usage, { currentUsage: async () => ({ ...usage, nodes }) });
    expect((await ci("GET /v1/usage")).nodes).toEqual([node]);
  });

  test("an external volume is no longer visible without its grant, but the events about the grant are", async () => {
    const serving = await setUp();
    const { ci } = serving;
    await grant(serving, "ci", "volume=legacy", "volume=shop_data");
    await deploy(ci, stack(MOUNTS_D, { volumes: { d: { name: "legacy", external: true } } }));
    await deploy(ci, stack());
    expect(await ci("GET /v1/volumes")).toMatchObject([{ name: "legacy" }]);
    await revoke(serving, "volume=legacy", "volume=shop_data");
    expect(await ci("GET /v1/volumes")).toEqual([]);
    expect((await refusal(ci("DELETE /v1/volumes/{ref}", { ref: "legacy" }))).code).toBe("not_found");
    expect((await Array.fromAsync(ci.events({ past: true }))).at(-1)?.message).toContain("volume=shop_data");
  });

  test("without the grant for its repository, a volume can be exported, but its backups cannot be used", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    const data = { ref: "ci_data" };
    await deploy(ci, WITH_DATA);
    backend.run(10_000);
    await grant(serving, "ci", "backup=/b");
    await ci("POST /v1/volumes/{ref}/backup", { ...data, body: { repository: "/b" } });
    await revoke(serving, "backup=/b");
    await Array.fromAsync(ci.exportVolume("ci_data", {}));
    for (const act of [
      () => ci("GET /v1/volumes/{ref}/snapshots", data),
      () => ci("POST /v1/volumes/{ref}/restore", { ...data, body: {} }),
    ])
      expect(await forbidden(act())).toMatch(/--to PLACE, or ask an admin for: davit grant add ci backup=\/b$/);
    const { volumeBackup } = backend.model.state;
    for (const [id, { run: _run, ...record }] of volumeBackup) volumeBackup.set(id, record);
    for (const body of [{}, { repository: "/c" }])
      await forbidden(ci("POST /v1/volumes/{ref}/backup", { ...data, body }));
  });

  test("no registry is asked with the cluster's login about an image without a grant", async () => {
    const serving = await setUp();
    const { ci, client, backend } = serving;
    const image = "10.0.0.1:5000/web:v1";
    backend.registry = new Map([[image, `sha256:${"1".repeat(64)}`]]);
    await deploy(client, stack({ image }));
    expect(await ci("GET /v1/image-checks")).toMatchObject([
      { state: "unknown", reason: "the stack lacks the grant image=10.0.0.1:5000/web" },
    ]);
    await grant(serving, "ci", "image=10.0.0.1:5000/web");
    expect(await ci("GET /v1/image-checks")).toMatchObject([{ state: "current" }]);
  });

  test("an image cannot be pushed for a pattern, and the hint names one stack", async () => {
    const { ci } = await confinedTo(await serve(), "pr*");
    for (const body of [{ digests: [], stack: "pr*" }, { digests: [] }])
      expect((await refusal(ci("POST /v1/image-uploads", { body }))).hint).toContain("one stack, such as pr1");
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

  test("its signed scopes differ from those that earlier releases expect for its record, so they refuse it", async () => {
    const serving = await serve();
    for (const role of ["deployer", "viewer"] as const) {
      const { scope } = await serving.verifier.verify((await confinedTo(serving, "ci", role)).token);
      expect(scope).toBe(`${scopesOfRole(role, "ci").join(" ")} api:confined:ci`);
    }
  });
});
