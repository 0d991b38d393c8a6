// Tests what a confined token can do to another stack through a volume, a network or a service that both use.

import { describe, expect, test } from "vitest";
import { confinedBackend, createSearchQueues, MAX_SEARCHES_PER_NODE } from "#api/confined/backend.ts";
import { asId } from "#core/base/ids.ts";
import { checkKeysAreNotEmpty } from "#core/commands/backups/backup-secrets.ts";
import { repositoryCheckKey } from "#core/commands/backups/repository-checks.ts";
import { visibleState } from "#core/confinement/visible-state.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { deploy, refusal, serve } from "../serving.ts";
import { backup, confinedTo, forbidden, grant, MOUNTS_D, route, setUp, stack } from "./set-up.ts";

const WITH_BACKUP = stack(MOUNTS_D, backup({ repository: "/b" }));

test("a confined token cannot take its volume away from the node where another stack's service needs it", async () => {
  const serving = await setUp();
  const { ci, client, backend } = serving;
  await grant(serving, "ci", "backup=/b");
  await deploy(ci, WITH_BACKUP);
  const volumes = { d: { name: "ci_d", external: true }, own: {} };
  await deploy(client, stack({ volumes: ["d:/d", "own:/own"] }, { volumes }, "blog"));
  backend.run(30_000);
  for (const ref of ["ci_x", "blog_x"]) await client("POST /v1/services/{ref}/stop", { ref });
  backend.run(30_000);
  backend.model.node("n3");
  const request = { ref: "ci_d", body: { node: "n3" } };
  for (const path of ["POST /v1/volumes/{ref}/restore", "POST /v1/volumes/{ref}/forget"] as const)
    expect(await forbidden(ci(path, request))).toContain("on the same node as a volume of another stack");
  expect(await forbidden(ci("POST /v1/volumes/{ref}/forget", { ref: "ci_d", body: {} }))).toContain("on the same node");
  await client("DELETE /v1/services/{ref}", { ref: "blog_x" });
  backend.run(30_000);
  await ci("POST /v1/volumes/{ref}/forget", request);
});

test("a refused move does not show the constraints of another stack's service that mounts the volume", async () => {
  const { ci, client, backend } = await setUp();
  await deploy(ci, stack(MOUNTS_D, { volumes: { d: {} } }));
  const placed = { ...MOUNTS_D, deploy: { placement: { constraints: ["node.hostname in (n1,private)"] } } };
  await deploy(client, stack(placed, { volumes: { d: { name: "ci_d", external: true } } }, "blog"));
  backend.run(30_000);
  backend.model.node("n3");
  const move = (caller: typeof ci) =>
    refusal(caller("POST /v1/volumes/{ref}/move", { ref: "ci_d", body: { node: "n3" } }));
  expect((await move(client)).message).toContain("private");
  expect((await move(ci)).message).toMatch(/n3: a service of another stack needs the volume, and cannot run there$/);
});

test("a confined token deploys its stack again although another stack has kept using its network", async () => {
  const { ci, client } = await setUp();
  await deploy(ci, stack());
  await deploy(client, stack({ networks: ["n"] }, { networks: { n: { name: "ci_default", external: true } } }, "blog"));
  await ci("DELETE /v1/stacks/{name}", { name: "ci" });
  const { steps } = await deploy(ci, stack());
  expect(steps).toContainEqual(
    expect.objectContaining({ kind: "update", subject: { kind: "network", name: "ci_default" } }),
  );
});

test("a required anti-affinity to another stack's service needs the grant priority, because it binds that service too", async () => {
  const serving = await setUp();
  await grant(serving, "ci", "service=shop_web");
  const avoiding = (required: boolean) => stack({ "x-davit": { anti_affinity: [{ service: "shop_web", required }] } });
  await deploy(serving.ci, avoiding(false));
  expect(await forbidden(deploy(serving.ci, avoiding(true)))).toMatch(/keeps shop_web off its nodes[^]*ci priority`$/);
});

test("a confined token sees why its volume cannot be backed up, although the password is the cluster's secret", async () => {
  const serving = await setUp();
  const { ci, client, backend } = serving;
  await grant(serving, "ci", "backup=/b");
  await client("PUT /v1/secrets/{name}", { name: "volume_backup_password", body: { data: btoa("x") } });
  await deploy(ci, WITH_BACKUP);
  const { state } = backend.model;
  const volume = [...state.volume.values()].find(({ name }) => name === "ci_d") ?? expect.fail("no volume");
  const repositoryCheck = { settingsKey: repositoryCheckKey(state, volume) ?? "", atMs: 0, failure: "/b is locked" };
  const changes = [{ op: "put", kind: "volumeBackup", record: { id: volume.id, repositoryCheck } }] as const;
  await backend.mutate(() => ({ changes, preconditions: [], events: [], audit: [], result: undefined }));
  expect((await ci("GET /v1/volumes/{ref}", { ref: "ci_d" })).backup?.obstacles).toEqual(["/b is locked"]);
});

describe.each([
  ["sftp:ann@nas.test:/b", { ssh_key: "ci_key" }, "set repository and ssh_key"],
  [
    "s3:https://store.test/b",
    { secret_env: { AWS_ACCESS_KEY_ID: "ci_key", AWS_SECRET_ACCESS_KEY: "ci_key" } },
    "set repository in x-davit.backup, and secret_env",
  ],
])("a confined token's backup to %s", (repository, keys, remedy) => {
  async function withKey() {
    const serving = await setUp();
    await grant(serving, "ci", `backup=${repository}`);
    await serving.ci("POST /v1/stacks/{name}/secrets", { name: "ci", body: { name: "ci_key", data: btoa("key") } });
    return serving;
  }

  test("needs keys of its own, because restic would use the node's", async () => {
    const { ci } = await withKey();
    for (const incomplete of [{}, { secret_env: { AWS_ACCESS_KEY_ID: "ci_key" } }])
      expect(await forbidden(deploy(ci, stack(MOUNTS_D, backup({ repository, ...incomplete }))))).toContain(
        "has no key",
      );
    await deploy(ci, stack(MOUNTS_D, backup({ repository, ...keys })));
  });

  test("is refused as a request, also if the last backup had keys", async () => {
    const { ci, backend } = await withKey();
    await deploy(ci, stack(MOUNTS_D, { volumes: { d: {} } }));
    backend.run(30_000);
    const request = () => ci("POST /v1/volumes/{ref}/backup", { ref: "ci_d", body: { repository } });
    expect(await forbidden(request())).toContain(remedy);
    const { state } = backend.model;
    const { id } = [...state.volume.values()].find(({ name }) => name === "ci_d") ?? expect.fail("no volume");
    const settings = stack(MOUNTS_D, backup({ repository, ...keys })).volumes[0]?.backup;
    state.volumeBackup.set(id, { id, usedSettings: { ...settings, repository, password: "ci_key" } });
    expect(await forbidden(request())).toContain(remedy);
  });

  test("takes a login in the request, but only from the stack's own or granted secrets", async () => {
    const serving = await withKey();
    const { ci, client, backend } = serving;
    await deploy(ci, stack(MOUNTS_D, { volumes: { d: {} } }));
    await client("PUT /v1/secrets/{name}", { name: "admin_key", body: { data: btoa("key") } });
    backend.run(30_000);
    const request = (caller: typeof ci, name?: string) => {
      const secretEnv = { AWS_ACCESS_KEY_ID: name ?? "", AWS_SECRET_ACCESS_KEY: name ?? "" };
      const login = repository.startsWith("s3:") ? { secretEnv } : { sshKey: name ?? "" };
      return caller("POST /v1/volumes/{ref}/backup", { ref: "ci_d", body: { repository, ...(name && login) } });
    };
    for (const name of ["admin_key", "no_key"])
      expect((await refusal(request(ci, name))).message).toContain(`there is no secret '${name}'`);
    await request(client, "admin_key");
    expect(await forbidden(request(ci))).toContain("admin_key");
    expect((await request(ci, "ci_key")).run?.kind).toBe("backup");
    await grant(serving, "ci", "secret=admin_key");
    expect((await request(ci, "admin_key")).run?.kind).toBe("backup");
  });

  test("is not looked for before a deployment, because the backups may be another stack's", async () => {
    const { ci, client, backend } = await withKey();
    backend.snapshotsOf = () => [{ id: "aa", atMs: 0 }];
    const request = { name: "ci", body: { volumes: stack(MOUNTS_D, backup({ repository, ...keys })).volumes } };
    expect(await client("POST /v1/stacks/{name}/earlier-backups", request)).toMatchObject([{ result: "found" }]);
    expect(await ci("POST /v1/stacks/{name}/earlier-backups", request)).toEqual([]);
  });
});

test("an empty key for S3 is refused only in a stack with a confined token", async () => {
  const { ci, backend } = await setUp();
  await deploy(ci, stack(MOUNTS_D, { volumes: { d: {} } }));
  const { state } = backend.model;
  const volume = [...state.volume.values()].find(({ name }) => name === "ci_d") ?? expect.fail("no volume");
  const keys = (value: string) => ({ AWS_ACCESS_KEY_ID: btoa("id"), AWS_SECRET_ACCESS_KEY: btoa(value) });
  for (const value of ["", "\n", "\0"])
    expect(() => checkKeysAreNotEmpty(state, volume, keys(value))).toThrow("need AWS_SECRET_ACCESS_KEY");
  checkKeysAreNotEmpty(state, volume, keys("key"));
  checkKeysAreNotEmpty(state, { ...volume, stack: "shop" }, keys(""));
});

test("a confined token cannot join a network that does not exist yet and would not be its own, even with the stack's prefix", async () => {
  const serving = await setUp();
  const spec = stack({ networks: ["n"] }, { networks: { n: { name: "ci_later", external: true } } });
  expect(await forbidden(deploy(serving.ci, spec))).toContain(
    "remove 'external: true' from the network, or ask an admin for: `davit grant add ci network=ci_later`",
  );
  expect((await refusal(deploy(serving.ci, { ...spec, networks: [] }))).message).toContain("ci_later");
  await serving.ci("POST /v1/networks", { body: { name: "ci_later", stack: "ci" } });
  await deploy(serving.ci, spec);
});

test("a confined stack's slow reads of logs leave a node's other searches free, and its further reads wait for their turn", async () => {
  const { backend } = await setUp();
  const running: PromiseWithResolvers<void>[] = [];
  const readLogs = (): Promise<void> =>
    running[running.push(Promise.withResolvers<void>()) - 1]?.promise ?? expect.fail();
  const searches = createSearchQueues();
  const ofAnotherToken = () =>
    confinedBackend(Object.assign(backend, { readLogs }), { token: "ci", pattern: "ci" }, () => 0, searches);
  const read = (node: string, { signal } = new AbortController()) =>
    ofAnotherToken().readLogs(asId<"node">(node), { keys: [] }, () => {}, signal);
  const first = Array.from({ length: MAX_SEARCHES_PER_NODE }, () => read("n1"));
  const cancelled = new AbortController();
  const waiting = [read("n1", cancelled), read("n1")];
  void read("n2");
  expect(running).toHaveLength(MAX_SEARCHES_PER_NODE + 1);
  cancelled.abort();
  running[0]?.reject(new Error("the node is gone"));
  await expect(first[0]).rejects.toThrow("the node is gone");
  await waiting[0];
  await expect.poll(() => running.length, { timeout: 60_000 }).toBe(MAX_SEARCHES_PER_NODE + 2);
  running.at(-1)?.resolve();
  await waiting[1];
});

test("the reason why a volume has no second copy does not describe another stack's service that mounts it", async () => {
  const { ci, backend } = await setUp();
  await deploy(ci, stack(MOUNTS_D, { volumes: { d: { "x-davit": { copies: 2 } } } }));
  backend.run(30_000);
  const { id } = await ci("GET /v1/volumes/{ref}", { ref: "ci_d" });
  const pin = listsOf(backend.model.state.volumePin.get(id)) ?? expect.fail("the volume is on no node");
  const record = { ...pin, noReplicaReason: "n2: shop_web cannot run there: n2 lacks zone=private" };
  const changes = [{ op: "put", kind: "volumePin", record: pinFrom(record) }] as const;
  await backend.mutate(() => ({ changes, preconditions: [], events: [], audit: [], result: undefined }));
  expect((await ci("GET /v1/volumes/{ref}", { ref: "ci_d" })).noCopyReason).toBe(
    "n2: a service of another stack needs the volume, and cannot run there",
  );
});

test("a confined token is told to ask an admin if another stack uses what it wants to remove or move", async () => {
  const { ci, client, backend } = await setUp();
  await deploy(ci, stack(MOUNTS_D, { volumes: { d: {} } }));
  const volumes = { d: { name: "ci_d", external: true }, own: {} };
  const networks = { default: { name: "ci_default", external: true } };
  await deploy(client, stack({ volumes: ["d:/d", "own:/own"] }, { volumes, networks }, "blog"));
  backend.run(30_000);
  backend.model.node("n3");
  for (const act of [
    () => ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true }),
    () => ci("DELETE /v1/volumes/{ref}", { ref: "ci_d" }),
    () => ci("DELETE /v1/networks/{ref}", { ref: "ci_default" }),
    () => ci("POST /v1/volumes/{ref}/move", { ref: "ci_d", body: { node: "n3" } }),
  ])
    expect((await refusal(act())).hint).toMatch(/leave .*, or ask an admin$/);
});

test("a confined token removes its stack with its volumes although another stack mounts an external one", async () => {
  const serving = await setUp();
  const { ci, client } = serving;
  await grant(serving, "ci", "volume=common");
  const volumes = { d: { name: "common", external: true } };
  await deploy(ci, stack(MOUNTS_D, { volumes }));
  await deploy(client, stack(MOUNTS_D, { volumes }, "blog"));
  await ci("DELETE /v1/stacks/{name}", { name: "ci", volumes: true });
  expect(await client("GET /v1/volumes/{ref}", { ref: "common" })).toMatchObject({ services: ["blog_x"] });
});

test("a confined token does not see the certificate of a host name that it has given up", async () => {
  const serving = await setUp();
  const { state } = serving.backend.model;
  await grant(serving, "ci", "host=a.test");
  await deploy(serving.ci, stack(route("a.test", { tls: "auto" })));
  state.certificate.set("a.test", { id: "a.test", hosts: ["a.test"] } as never);
  expect(visibleState(state, "ci").certificate.size).toBe(1);
  await deploy(serving.ci, stack());
  expect(visibleState(state, "ci").certificate.size).toBe(0);
});

test("the reason of a confined stack's preempted task does not give the priority of the other stack's service", async () => {
  const serving = await serve();
  const { client, backend } = serving;
  backend.model.node("n1");
  const { ci } = await confinedTo(serving, "ci");
  const large = { deploy: { resources: { reservations: { cpus: "3" } } } };
  await deploy(ci, stack(large));
  backend.run(10_000);
  await deploy(client, stack({ ...large, "x-davit": { priority: 731, preempt: true } }, {}, "blog"));
  backend.run(10_000);
  const tasksFor = async (caller: typeof ci) =>
    JSON.stringify(await caller("GET /v1/services/{ref}/tasks", { ref: "ci_x", all: true }));
  expect(await tasksFor(client)).toContain('preempted by blog_x"');
  expect(await tasksFor(ci)).toContain('preempted by (hidden)"');
});
