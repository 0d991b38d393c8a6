// Tests through the API what a confined token can do with a stack that has settings without a grant.

import { PassThrough } from "node:stream";
import { describe, expect, test } from "vitest";
import { deploy, refusal } from "../serving.ts";
import { forbidden, grant, setUp, stack, WITH_DATA, X } from "./set-up.ts";

describe("a stack that an admin has made privileged", () => {
  const PRIVILEGED = stack({ privileged: true, volumes: ["data:/data"] }, { volumes: { data: {} } });

  test("a stack-confined token cannot run, change or exec into a privileged service, but can stop and remove the service", async () => {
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
      expect(await forbidden(act())).toMatch(/ci_x (in its deployed version 1 )?is privileged/);
    expect(await ci("GET /v1/grants")).toEqual([{ stack: "ci", grants: [], missing: ["privileged"] }]);
    await ci("POST /v1/services/{ref}/stop", X);
    await forbidden(ci("POST /v1/services/{ref}/start", X));
    await ci("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 0 } });
    await forbidden(ci("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 1 } }));
    await ci("DELETE /v1/services/{ref}", X);
    expect(await forbidden(deploy(ci, WITH_DATA))).toContain("in its earlier version 1");
    backend.run(30_000);
    await deploy(ci, WITH_DATA);
  });

  test("a stack-confined token cannot copy a privileged service's files, connect to the service, run a copy of it or access its volume", async () => {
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

  test("a confined token that acts on a privileged service is told to remove the service, and a refused volume export is not logged as failed", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(client, PRIVILEGED);
    backend.run(10_000);
    const exportData = () => Array.fromAsync(ci.exportVolume("ci_data", {}));
    for (const act of [() => ci("POST /v1/services/{ref}/restart", X), exportData])
      expect(await forbidden(act())).toContain("remove the service with `davit service rm`");
    expect(await forbidden(deploy(ci, WITH_DATA))).toContain("in its deployed version 1 is privileged");
    expect(await Array.fromAsync(ci.events({ past: true, type: "volume.export_failed" }))).toEqual([]);
  });

  test("when a stack-confined token is refused access to a privileged stack, the error lists each setting and each remedy once", async () => {
    const { ci, client } = await setUp();
    await deploy(client, stack({ privileged: true, ports: ["9000:80"] }));
    const text = await forbidden(ci("POST /v1/services/{ref}/update", { ...X, body: { command: ["sh"] } }));
    expect(text).toContain("2 settings of ci");
    expect(text.match(/deploy without this/g)).toHaveLength(1);
  });

  test("a deploy gives no rollback warning for a service that it removes", async () => {
    const { ci, client } = await setUp();
    await deploy(
      client,
      stack({}, { services: { x: { image: "web:v1" }, y: { image: "web:v1", ports: ["9001:80"] } } }),
    );
    expect((await deploy(ci, stack())).warnings.join()).not.toContain("cannot return");
  });

  test("a confined token cannot roll a stack or service back to a privileged version", async () => {
    const { ci, client, backend } = await setUp();
    for (const spec of [PRIVILEGED, WITH_DATA]) {
      await deploy(client, spec);
      backend.run(60_000);
    }
    expect(await forbidden(ci("POST /v1/stacks/{name}/rollback", { name: "ci" }))).toContain("is privileged");
    await ci("POST /v1/services/{ref}/stop", X);
    await forbidden(ci("POST /v1/services/{ref}/rollback", { ...X, body: { to: 1 } }));
  });

  test("a failed update is not rolled back to a version that needs a permission that the stack no longer has", async () => {
    const serving = await setUp();
    const { ci, client, backend } = serving;
    await grant(serving, "ci", "port=9000");
    await deploy(ci, stack({ ports: ["9000:80"] }));
    backend.run(60_000);
    await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["port=9000"] } });
    const settings = {
      update_config: { failure_action: "rollback" },
      placement: { constraints: ["node.labels.a==b"] },
    };
    const { warnings } = await deploy(ci, stack({ deploy: settings }));
    expect(warnings.join()).toContain("cannot return to version 1, which needs the grants port=9000");
    backend.run(15 * 60_000);
    expect(await ci("GET /v1/services/{ref}", X)).toMatchObject({ version: 2, rolloutState: "paused" });
  });
});

test("a confined token's exec session ends when a grant that its stack uses is removed, but not for another grant", async () => {
  const serving = await setUp();
  const { ci, client, backend } = serving;
  const streams: PassThrough[] = [];
  backend.execOf = () => streams[streams.push(new PassThrough()) - 1] ?? expect.fail();
  await grant(serving, "ci", "secret=shared", "port=9000");
  await deploy(ci, stack({ secrets: ["shared"] }, { secrets: { shared: { external: true } } }));
  backend.run(10_000);
  const ended = refusal((await ci.exec("ci_x.1", { argv: ["sh"], tty: false })).exited);
  await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["port=9000"] } });
  expect(streams.map(({ destroyed }) => destroyed)).toEqual([false]);
  await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["secret=shared"] } });
  expect((await ended).message).toMatch(/^exec: permission denied: .* uses the secret shared/);
  expect(streams[0]?.destroyed).toBe(true);
});

describe("a grant that is removed after the update that dropped its setting has begun", () => {
  const withBind = stack({ volumes: ["/srv:/srv:ro"] });
  /** No node has this label, so the update fails at its deadline. */
  const failing = (keys: object = {}, topLevel: object = {}) =>
    stack(
      {
        ...keys,
        deploy: { update_config: { failure_action: "rollback" }, placement: { constraints: ["node.labels.a==b"] } },
      },
      topLevel,
    );

  test.each(["ci", "client"] as const)(
    "does not return with an automatic rollback of an update by the %s",
    async (caller) => {
      const serving = await setUp();
      const { ci, client, backend } = serving;
      await grant(serving, "ci", "bind=/srv:ro");
      await deploy(ci, withBind);
      backend.run(60_000);
      await deploy(serving[caller], failing());
      await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["bind=/srv:ro"] } });
      backend.run(15 * 60_000);
      expect(await ci("GET /v1/services/{ref}", X)).toMatchObject({ version: 2, rolloutState: "paused" });
      const { rollout } = await ci("GET /v1/rollouts/{ref}", X);
      expect(rollout?.message).toContain("it cannot return to version 1, which needs the grants bind=/srv:ro");
    },
  );

  test.each(["ci", "client"] as const)(
    "does not reach a token's version through the rollback of an update by the %s, if it is a volume's driver_opts",
    async (caller) => {
      const serving = await setUp();
      const { ci, client, backend } = serving;
      const driverVolume = { volumes: { d: { driver_opts: { type: "none", o: "bind", device: "/srv" } } } };
      await grant(serving, "ci", "volume-driver=local");
      await deploy(ci, stack({ volumes: ["d:/d"] }, driverVolume));
      backend.run(60_000);
      await deploy(serving[caller], caller === "ci" ? failing() : failing({ volumes: ["d:/d"] }, driverVolume));
      await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["volume-driver=local"] } });
      backend.run(15 * 60_000);
      const { rollout } = await ci("GET /v1/rollouts/{ref}", X);
      expect(rollout?.message).toContain("it cannot return to version 1, which needs the grants volume-driver=local");
    },
  );

  test("does not keep an admin's failed update from returning to a version with the same settings", async () => {
    const { client, backend } = await setUp();
    await deploy(client, withBind);
    backend.run(60_000);
    await deploy(client, failing({ volumes: ["/srv:/srv:ro"] }));
    backend.run(15 * 60_000);
    expect(await client("GET /v1/services/{ref}", X)).toMatchObject({ rolloutState: "rolled_back" });
  });
});

test("the grant for a read-only bind mount does not allow a writable one whose path ends in :ro", async () => {
  const serving = await setUp();
  await grant(serving, "ci", "bind=/srv:ro");
  const spec = stack({ volumes: [{ type: "bind", source: "/srv:ro", target: "/srv" }] });
  expect(await forbidden(deploy(serving.ci, spec))).toContain("a path cannot end in :ro");
});
