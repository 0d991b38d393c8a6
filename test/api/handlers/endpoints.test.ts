// Tests the responses of the API's endpoints.

import { describe, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deploy, refusal, serve } from "../serving.ts";

const SHOP = stackOf("shop", [
  serviceOf("shop", "web"),
  serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }),
]);

describe("stacks and services", () => {
  test("a deployed stack shows its services, tasks and volumes", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    const deployed = await deploy(client, SHOP);
    expect(deployed.steps.map((step) => [step.kind, step.subject.name])).toEqual([
      ["create", "shop_data"],
      ["create", "shop_web"],
      ["create", "shop_store"],
    ]);
    backend.run(10_000);
    const { stack, services, tasks } = await client("GET /v1/stacks/{name}", { name: "shop" });
    expect(stack).toEqual({ name: "shop", services: 2, desired: 3, healthy: 3, state: "healthy" });
    expect(services.map((service) => [service.name, service.running, service.healthy])).toEqual([
      ["shop_store", 1, 1],
      ["shop_web", 2, 2],
    ]);
    expect(tasks.map((task) => [task.name, task.state, task.node])).toEqual([
      ["shop_store.1", "running", "n1"],
      ["shop_web.1", "running", "n1"],
      ["shop_web.2", "running", "n1"],
    ]);
    expect(await client("GET /v1/volumes")).toMatchObject([{ name: "shop_data", nodes: ["n1"] }]);
    expect((await client("GET /v1/stacks")).map((one) => one.name)).toEqual(["shop"]);
  });

  test("a dry run commits nothing, and the real deploy emits the events that the dry run listed", async () => {
    const { backend, client } = await serve();
    const dry = await deploy(client, SHOP, { dryRun: true });
    expect(dry.dryRun).toBe(true);
    expect(backend.revision()).toBe(0);
    await deploy(client, SHOP);
    expect(backend.history.map((event) => event.type)).toEqual(dry.steps.map((step) => step.eventType));
    const again = await deploy(client, SHOP);
    expect(again.revision).toBe(1);
    expect(backend.entries).toMatchObject([
      { actor: "socket", action: "stack.deploy", subject: "shop", outcome: "ok" },
    ]);
  });

  test("concurrent deploys are applied one after another, and none is lost", async () => {
    const { backend, client } = await serve();
    const blog = stackOf("blog", [serviceOf("blog", "web")]);
    const second = stackOf("shop", [serviceOf("shop", "web", { image: "web:v2" })]);
    await Promise.all([deploy(client, SHOP), deploy(client, blog), deploy(client, second)]);
    expect((await client("GET /v1/stacks")).map((stack) => stack.name)).toEqual(["blog", "shop"]);
    expect(backend.history.map((event) => event.seq)).toEqual(backend.history.map((_event, at) => at + 1));
    const { version, versions } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    expect(versions.map((kept) => kept.version)).toEqual([1, 2]);
    expect(version).toBe(2);
  });

  test("an API read right after a write returns the new data, although reads are cached", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    for (const replicas of [3, 4, 5]) {
      await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas } });
      expect((await client("GET /v1/services")).find((service) => service.name === "shop_web")?.desired).toBe(replicas);
    }
  });

  test("a service can be addressed by its name, its ID or a unique ID prefix", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    expect((await client("GET /v1/services/{ref}", { ref: id })).name).toBe("shop_web");
    expect((await client("GET /v1/services/{ref}", { ref: id.slice(0, 8) })).name).toBe("shop_web");
    expect(await refusal(client("GET /v1/services/{ref}", { ref: "shop_we" }))).toMatchObject({
      code: "not_found",
      hint: "list the services: `davit service ls`",
    });
  });

  test("an ambiguous ID prefix is refused with a list of the matching services", async () => {
    const { backend, client } = await serve();
    await deploy(client, SHOP);
    for (const service of backend.model.state.service.values().toArray()) {
      const id = asId<"service">(`aaaa${service.name.padEnd(21, "0").replace("_", "0").slice(0, 21)}`);
      backend.model.state.service.set(id, { ...service, id });
      backend.model.state.service.delete(service.id);
      for (const version of [...backend.model.state.serviceVersion.values()].filter(
        (one) => one.serviceId === service.id,
      )) {
        backend.model.state.serviceVersion.set(`${id}/${version.version}`, {
          ...version,
          id: `${id}/${version.version}`,
          serviceId: id,
        });
      }
    }
    const error = await refusal(client("GET /v1/services/{ref}", { ref: "aaaa" }));
    expect(error.code).toBe("ambiguous");
    expect(error.details.map((detail) => detail.message).sort()).toEqual(["shop_store", "shop_web"]);
  });

  test("a change based on an outdated record index is refused with the error out_of_sequence and changes nothing", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    const { index } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const scaled = await client(
      "POST /v1/services/{ref}/scale",
      { ref: "shop_web", body: { replicas: 4 } },
      { ifMatch: index },
    );
    expect(scaled.index).toBe(index + 1);
    expect(
      await refusal(
        client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 5 } }, { ifMatch: index }),
      ),
    ).toMatchObject({ code: "out_of_sequence" });
    expect((await client("GET /v1/services/{ref}", { ref: "shop_web" })).mode).toEqual({
      kind: "replicated",
      replicas: 4,
    });
  });

  test("an update creates a new service version, a forced update keeps the version, and a rollback returns to the previous one", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    expect(await refusal(client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} }))).toMatchObject({
      code: "conflict",
    });
    const updated = await client("POST /v1/services/{ref}/update", {
      ref: "shop_web",
      body: { image: "web:v2", env: { MODE: "fast" } },
    });
    expect(updated).toMatchObject({ version: 2, previousVersion: 1, image: "web:v2" });
    const same = await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:v2" } });
    expect(same.index).toBe(updated.index);
    const forced = await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { force: true } });
    expect(forced).toMatchObject({ version: 2, index: updated.index + 1 });
    const back = await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });
    expect(back).toMatchObject({ version: 1, previousVersion: 2, image: "web:v1" });
    expect(
      await refusal(client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: { to: 9 } })),
    ).toMatchObject({
      code: "not_found",
      hint: "available versions: 1, 2",
    });
    expect(
      (await client("GET /v1/services/{ref}", { ref: "shop_web" })).versions.map((version) => version.version),
    ).toEqual([1, 2]);
  });

  test("removing a stack deletes the stack and its tasks", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(5_000);
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
    backend.run(60_000);
    expect(await client("GET /v1/tasks", { all: true })).toEqual([]);
    expect(await refusal(client("GET /v1/stacks/{name}", { name: "shop" }))).toMatchObject({ code: "not_found" });
  });
});

describe("nodes", () => {
  test("one PATCH request changes a node's labels, availability and name, and repeating the request does not modify the node's record", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1", { old: "1" });
    const patch = { availability: "drain", labels: { disk: "ssd", old: null }, name: "first" } as const;
    const changed = await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: patch });
    expect(changed).toMatchObject({ name: "first", availability: "drain", labels: { disk: "ssd" }, index: 2 });
    expect((await client("PATCH /v1/nodes/{ref}", { ref: "first", body: patch })).index).toBe(2);
    expect(backend.history.map((event) => event.message)).toEqual([
      "node first updated: renamed from n1, availability active → drain, label disk=ssd, label old removed",
    ]);
  });

  test("only a lost node can be confirmed dead, and setting it to active undoes the confirmation", async () => {
    const { backend, client } = await serve();
    const id = backend.model.node("n1");
    expect(await refusal(client("POST /v1/nodes/{ref}/confirm-dead", { ref: "n1" }))).toMatchObject({
      code: "conflict",
    });
    backend.model.lose(id);
    backend.notifyChange();
    expect(await client("POST /v1/nodes/{ref}/confirm-dead", { ref: "n1" })).toMatchObject({
      presence: "confirmed dead",
    });
    expect(await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "active" } })).toMatchObject({
      presence: "lost",
    });
  });

  test("joining a host streams the join's steps and returns the new node, and a failed join throws an error with a hint and details", async () => {
    const { backend, client } = await serve();
    backend.joinSteps = [{ step: "preflight", state: "done", message: "Debian 12", elapsedMs: 5 }];
    const told: string[] = [];
    const request = {
      user: "root",
      host: "n7",
      port: 22,
      identities: [],
      jump: [],
      knownHosts: [],
      acceptNewHostKey: true,
    };
    const node = await client.join(request, (progress) => told.push(progress.message));
    expect([told, node.name]).toEqual([["Debian 12"], "n7"]);
    backend.joinFails = new DavitError("preflight_failed", "join n8: systemd is missing", {
      hint: "use a host with systemd",
      details: [{ message: "no systemd" }],
    });
    expect(await refusal(client.join({ ...request, host: "n8" }, () => undefined))).toMatchObject({
      code: "preflight_failed",
      hint: "use a host with systemd",
      details: [{ message: "no systemd" }],
    });
    await client.removeNode("n7", {}, (progress) => told.push(progress.step));
    expect(told).toEqual(["Debian 12", "drain", "drain", "remove", "remove"]);
    expect(await client("GET /v1/nodes")).toEqual([]);
    expect(backend.entries.map((entry) => entry.action)).toEqual(["node.remove"]);
    expect(backend.joinedBy).toEqual(["socket"]);
  });
});

describe("registries, volumes and input validation", () => {
  test("a registry password is stored encrypted and never shown", async () => {
    const { backend, client } = await serve();
    expect(
      await client("PUT /v1/registries/{host}", {
        host: "https://Index.Docker.io/v1/",
        body: { username: "ann", password: "pass-word-1" },
      }),
    ).toEqual({
      host: "docker.io",
      username: "ann",
      index: 1,
      warning: "the login could not be checked: no node is ready",
    });
    await client("PUT /v1/registries/{host}", {
      host: "10.0.0.1:5000",
      body: { username: "bob", password: "pass-word-2" },
    });
    expect(await client("GET /v1/registries")).toEqual([
      { host: "10.0.0.1:5000", username: "bob", index: 1 },
      { host: "docker.io", username: "ann", index: 1 },
    ]);
    const kept = JSON.stringify([[...backend.model.state.registryLogin.values()], backend.history, backend.entries]);
    expect(kept).not.toContain("pass-word");
    await client("DELETE /v1/registries/{host}", { host: "10.0.0.1:5000" });
    expect(await refusal(client("DELETE /v1/registries/{host}", { host: "10.0.0.1:5000" }))).toMatchObject({
      code: "not_found",
    });
  });

  test("a volume in use cannot be removed", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    expect(await refusal(client("DELETE /v1/volumes/{ref}", { ref: "shop_data" }))).toMatchObject({
      code: "in_use",
      message: "cannot remove volume shop_data: shop_store mounts it",
    });
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
    await client("DELETE /v1/volumes/{ref}", { ref: "shop_data" });
    expect(await client("GET /v1/volumes")).toEqual([]);
  });

  test("an invalid request body is refused with the path of the wrong field", async () => {
    const { socketPath } = await serve();
    const response = await fetch("http://localhost/v1/stacks/shop", {
      unix: socketPath,
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ name: "shop", services: [{ name: 7 }], volumes: [], networks: [], extra: 1 }),
    });
    expect(response.status).toBe(400);
    expect(response.headers.get("content-type")).toBe("application/problem+json");
    const problem = (await response.json()) as {
      readonly code: string;
      readonly errors: readonly { readonly where: string }[];
    };
    expect(problem.code).toBe("invalid_input");
    expect(problem.errors.map((error) => error.where)).toContain("body.services.0.name");
  });

  test("malformed JSON, unknown paths, unknown query parameters and wrong methods return errors with a code", async () => {
    const { socketPath } = await serve();
    const ask = async (path: string, init: RequestInit = {}): Promise<readonly [number, string]> => {
      const response = await fetch(`http://localhost${path}`, { unix: socketPath, ...init });
      return [response.status, ((await response.json()) as { readonly code: string }).code];
    };
    expect(
      await ask("/v1/stacks/shop", { method: "PUT", headers: { "content-type": "application/json" }, body: "{" }),
    ).toEqual([400, "invalid_input"]);
    expect(await ask("/v1/nothing")).toEqual([404, "not_found"]);
    expect(await ask("/v1/services?colour=red")).toEqual([400, "invalid_input"]);
    expect(await ask("/v1/services", { method: "PUT" })).toEqual([404, "not_found"]);
  });

  test("a request body over 16 MiB is refused, with or without a Content-Length", async () => {
    const { socketPath, client } = await serve();
    const large = stackOf("shop", [
      serviceOf("shop", "web", {
        env: Object.fromEntries(Array.from({ length: 170 }, (_, at) => [`V${at}`, "x".repeat(100_000)])),
      }),
    ]);
    expect(await refusal(deploy(client, large))).toMatchObject({ code: "too_large" });
    const chunks = new ReadableStream({
      start: (controller) => {
        for (let at = 0; at < 300; at++) controller.enqueue(new Uint8Array(65_536).fill(32));
        controller.close();
      },
    });
    const headers = { "content-type": "application/json" };
    const response = await fetch("http://localhost/v1/stacks/shop", {
      unix: socketPath,
      method: "PUT",
      headers,
      body: chunks,
    });
    expect([response.status, ((await response.json()) as { readonly code: string }).code]).toEqual([413, "too_large"]);
  });

  test("a request that is repeated with the same Idempotency-Key runs once and gets the same response", async () => {
    const { backend, socketPath } = await serve();
    const create = (body: unknown): Promise<Response> =>
      fetch("http://localhost/v1/tokens", {
        unix: socketPath,
        method: "POST",
        headers: { "content-type": "application/json", "idempotency-key": "k1" },
        body: JSON.stringify(body),
      });
    const request = { name: "ci", role: "deployer" };
    const answers = await Promise.all([create(request), create(request), create(request)]);
    const tokens = await Promise.all(answers.map((answer) => answer.text()));
    expect(new Set(tokens).size).toBe(1);
    expect(backend.model.state.userToken.size).toBe(1);
    expect((await create({ ...request, name: "other" })).status).toBe(409);
  });

  test("an unexpected error is logged, and its response reveals no internal details", async () => {
    const { backend, client, errors } = await serve();
    backend.nodeState = () => Promise.reject(new TypeError("secret detail at /srv/file.ts"));
    backend.model.node("n1");
    const error = await refusal(client("GET /v1/nodes/{ref}/state", { ref: "n1" }));
    expect(error.code).toBe("internal");
    expect(error.message).not.toContain("secret");
    expect(errors[0]).toContain("secret detail");
  });
});
