// Tests through the API what a confined token sees of the cluster.

import { describe, expect, test } from "vitest";
import { confinedBackend, createSearchQueues } from "#api/confined/backend.ts";
import { confinedRefusalOf } from "#api/server/confined-endpoints.ts";
import { ENDPOINTS } from "#contract/api.ts";
import { NodeLogs } from "#test/fakes/node-logs.ts";
import { collect, deploy, refusal, serve, type Serving, until } from "../serving.ts";
import { confinedTo, forbidden, grant, MOUNTS_D, setUp, stack, WITH_DATA, X } from "./set-up.ts";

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
      listing: { paths: [] },
      "earlier-backups": { volumes: [] },
      "run-templates": stack({}, {}, "shop"),
      "PUT /v1/stacks/{name}": stack({}, {}, "shop"),
      "POST /v1/stacks/{name}/secrets": { name: "shop_key", data: btoa("y") },
      "PUT /v1/services/{ref}": { spec: stack({}, {}, "shop").services[0] },
      "PUT /v1/secrets/{name}": { data: btoa("y"), replace: true },
    };
    const queries: Record<string, string> = {
      exec: '?argv=["sh"]',
      connect: "?port=80",
      files: "?path=/&direction=download",
      "snapshot-files": "?path=/&snapshot=latest",
    };
    const exportQueries: Record<string, string> = {
      "/v1/stacks/{name}/export/image": "?reference=x",
    };
    const revision = backend.revision();
    for (const { route, method, path, body } of ENDPOINTS.values()) {
      const [name, verb = ""] = [names[path.split("/")[2] ?? ""], path.split("/").at(-1)];
      if (name === undefined || !path.includes("{")) continue;
      const response = await fetch(
        `${url}${path.replace(/\{\w+\}/, name)}${exportQueries[path] ?? queries[verb] ?? ""}`,
        {
          method,
          headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
          ...(body !== undefined && { body: JSON.stringify(bodies[route] ?? bodies[verb] ?? {}) }),
        },
      );
      expect(`${route} ${response.status}`).toMatch(/ 40[34]$/);
    }
    expect([backend.revision(), errors]).toEqual([revision, []]);
  });

  test("a token that is confined to a stack can call neither an admin endpoint nor an endpoint without an access rule", () => {
    const open = [...ENDPOINTS.values()].filter(({ route }) => confinedRefusalOf(route) === undefined);
    expect(open.filter(({ access }) => access === "admin")).toEqual([]);
    expect(confinedRefusalOf("GET /v1/new")?.reason).toContain("whole cluster");
  });

  test("a confined token's handlers cannot call a method of the backend that is refused or has no verdict", async () => {
    const { backend } = await serve();
    const extended = Object.assign(backend, { newMethod: () => "open" });
    const confined = confinedBackend(extended, { token: "ci", pattern: "ci" }, () => 0, createSearchQueues());
    expect(confined).not.toHaveProperty("newMethod");
    for (const act of [
      () => confined.recoveryInfo(),
      () => confined.standby.members(),
      () => confined.clusterBackups.snapshotsOf("ci_data"),
      () => confined.notifications.messages(),
    ])
      expect(act).toThrow("the token 'ci' is confined to the stack ci");
    expect(confined.revision()).toBe(backend.revision());
  });

  test("an endpoint that confined tokens may not use refuses them with a reason, and the audit log records the refusal", async () => {
    const { ci, client } = await setUp();
    expect(await forbidden(ci("GET /v1/registries"))).toContain("confined to the stack ci, but this request is about");
    expect(await forbidden(ci("GET /v1/usage/history", { node: "n1" }))).toContain("usage of all stacks");
    expect((await client("GET /v1/audit")).at(-1)).toMatchObject({ action: "listRegistries", outcome: "refused" });
  });

  test("a confined token receives only its own stack's past and new events, even after the stack is removed", async () => {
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

  test("the newest events of a confined token are counted among its own stack's events", async () => {
    const { ci, client, url, token } = await setUp();
    await deploy(ci, WITH_DATA);
    for (const replicas of [3, 4, 5])
      await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas } });
    const seqs = (await Array.fromAsync(ci.events({ past: true }))).map(({ seq }) => seq);
    for (const last of [2, 1_000]) {
      const response = await fetch(`${url}/v1/events?past=1&last=${last}`, {
        headers: { authorization: `Bearer ${token}` },
      });
      const ids = [...(await response.text()).matchAll(/^id: ?(\d+)/gm)].map(([, id]) => Number(id));
      expect(ids).toEqual(seqs.slice(-last));
    }
  });

  test("the watch stream shows a confined token only its own stack", async () => {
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

  test("a stack-confined token cannot find the logs that nodes keep for another stack", async () => {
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

  test("an error shown to a stack-confined token does not name the service of another stack that already uses a port", async () => {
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

  test("a confined token sees each node's capacity, but not the node's resource usage", async () => {
    const { ci, backend } = await setUp();
    const node = { id: "id", name: "n1", cpus: 2, memoryTotalBytes: 9 };
    const usage = await backend.usage.currentUsage();
    const nodes = [{ ...node, cpuCores: 1, memoryBytes: 5 }];
    Object.assign(backend.usage, { currentUsage: async () => ({ ...usage, nodes }) });
    expect((await ci("GET /v1/usage")).nodes).toEqual([node]);
  });

  test("when the grant for an external volume is revoked, a confined token no longer sees the volume, but still sees the events about the grant", async () => {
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

  test("a confined token without a grant for a volume's backup repository can export the volume, but cannot list or restore its backups", async () => {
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
      expect(await forbidden(act())).toMatch(/--to PLACE`, or ask an admin for: `davit grant add ci backup=\/b`$/);
    const { volumeBackup } = backend.model.state;
    for (const [id, { run: _run, ...record }] of volumeBackup) volumeBackup.set(id, record);
    for (const body of [{}, { repository: "/c" }])
      await forbidden(ci("POST /v1/volumes/{ref}/backup", { ...data, body }));
  });

  test("an image check uses the cluster's registry login only if the stack has a grant for that image", async () => {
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

  test("a token for a pattern of stack names cannot push an image for the pattern itself, and the hint suggests a single stack", async () => {
    const { ci } = await confinedTo(await serve(), "pr*");
    for (const body of [{ digests: [], stack: "pr*" }, { digests: [] }])
      expect((await refusal(ci("POST /v1/image-uploads", { body }))).hint).toContain("one stack, such as pr1");
  });
});
