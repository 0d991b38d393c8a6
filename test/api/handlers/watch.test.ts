// Tests the endpoints that a program needs to display the cluster: the watch stream of lists and usage, the newest
// events and audit entries, and the caller's role.

import { expect, onTestFinished, test } from "vitest";
import { readEvents, type ServerEvent } from "#client/sse.ts";
import { createTransport } from "#client/transport.ts";
import type { EventView } from "#contract/cluster/system.ts";
import { watch, type WatchState } from "#contract/cluster/watch.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { populateCluster } from "../populate-cluster.ts";
import { collect, refusal, serve, type Serving, until } from "../serving.ts";

const LISTS = ["nodes", "services", "tasks", "rollouts", "jobs", "volumes", "certificates"] as const;

async function servePopulated(): Promise<Serving & { readonly clock: FakeClock }> {
  const clock = new FakeClock();
  const serving = await serve({ clock });
  await populateCluster(serving);
  return { ...serving, clock };
}

/** Opens a stream as a viewer. */
async function follow({ url, tokenOf }: Serving, path = "/v1/watch") {
  const abort = new AbortController();
  onTestFinished(() => abort.abort());
  const transport = createTransport({ kind: "url", url, token: await tokenOf("viewer") }, {});
  const message = await transport.stream({ method: "GET", path, signal: abort.signal });
  const { got, ended } = collect<ServerEvent>(readEvents(message, abort.signal));
  await until(() => got.length > 0);
  const of = (name: string): unknown[] => got.filter(({ event }) => event === name).map(({ data }) => data);
  return { of, ended, states: () => of("state") as WatchState[] };
}

function listAfter(states: readonly WatchState[], name: (typeof LISTS)[number]): ReadonlySet<unknown> {
  const items = new Map<string, unknown>();
  for (const { set, removed } of states.flatMap((state) => state[name] ?? [])) {
    for (const key of removed) items.delete(key);
    for (const item of set) items.set("id" in item ? item.id : "serviceId" in item ? item.serviceId : item.name, item);
  }
  return new Set(items.values());
}

test("a client that applies the watch stream's events gets the same data as the list endpoints, even if it connects between two changes", async () => {
  const serving = await servePopulated();
  const { client, backend, clock } = serving;
  const early = await follow(serving);
  await client("POST /v1/services/{ref}/update", { ref: "shop_store", body: { env: { PASSWORD: "hunter2" } } });
  const late = await follow(serving);
  await client("DELETE /v1/services/{ref}", { ref: "shop_web" });
  await client("DELETE /v1/certificates/{name}", { name: "mine" });
  backend.run(10_000);
  await clock.advance(250);
  const viewer = await serving.clientOf("viewer");
  for (const { states } of [early, late]) {
    await until(() => states().length === 2);
    for (const name of LISTS)
      expect(listAfter(states(), name)).toEqual(new Set<unknown>(await viewer(`GET /v1/${name}`)));
    expect(states().map((state) => watch.answer.parse(state))).toEqual(states());
    expect(JSON.stringify(states())).not.toContain("hunter2");
  }
});

test("the watch stream sends only changes, merges several into one event and sends resource usage every five seconds", async () => {
  const serving = await servePopulated();
  const { client, clock } = serving;
  const { states, of } = await follow(serving);
  for (const on of [true, false, true])
    await client("POST /v1/services/{ref}/maintenance", { ref: "shop_web", body: { on } });
  await clock.advance(11_000);
  await until(() => of("usage").length === 3);
  const services = { set: [expect.objectContaining({ name: "shop_web", maintenance: true })], removed: [] };
  const problems = { set: [expect.objectContaining({ kind: "service_in_maintenance" })], removed: [] };
  expect(states().slice(1)).toEqual([{ revision: serving.backend.revision(), services, problems }]);
  expect(of("usage")[0]).toEqual(await client("GET /v1/usage"));
});

test("a watch ends when its token is revoked, and a new watch starts from the current state", async () => {
  const serving = await servePopulated();
  const first = await follow(serving);
  await serving.client("DELETE /v1/tokens/{ref}", { ref: "viewer 1" });
  await serving.clock.advance(1_000);
  expect(await first.ended).toMatchObject({ code: "unauthenticated" });
  await serving.client("DELETE /v1/services/{ref}", { ref: "shop_seed" });
  expect((await follow(serving)).states()[0]?.jobs).toEqual({ set: [], removed: [] });
});

test("the query parameter `last` limits events and the audit log to their newest entries", async () => {
  const serving = await servePopulated();
  const { client, backend } = serving;
  const { of, ended } = await follow(serving, "/v1/events?last=2&past=1");
  await ended;
  expect((of("event") as EventView[]).map(({ seq }) => seq)).toEqual(backend.history.slice(-2).map(({ seq }) => seq));
  expect(await client("GET /v1/audit", { last: 2 })).toEqual((await client("GET /v1/audit")).slice(-2));
  for (const query of [{ last: 0 }, { last: 1_001 }, { last: 1, since: 1 }])
    expect((await refusal(client("GET /v1/audit", query))).code).toBe("invalid_input");
});

test("GET /v1/version returns the caller's own name, role and stack", async () => {
  const { client, clientOf } = await serve();
  expect((await client("GET /v1/version")).caller).toEqual({ name: "socket", role: "admin" });
  const bound = await clientOf("deployer", "shop");
  expect((await bound("GET /v1/version")).caller).toEqual({ name: "deployer 1", role: "deployer", stack: "shop" });
});

test("usage history can be queried by service or node name and is recorded without a database commit; invalid queries are rejected", async () => {
  const { client, backend } = await servePopulated();
  const revision = backend.revision();
  await backend.recordUsage(2);
  expect(backend.revision()).toBe(revision);
  const history = (query: object) => client("GET /v1/usage/history", { seconds: 180, ...query });
  expect(await history({ service: "shop_web" })).toMatchObject({ stepSeconds: 60, requestsPerSecond: [null, 10, 10] });
  expect((await history({ node: "n1" })).cpuCores).toEqual([null, 0.5, 0.5]);
  expect((await refusal(history({ service: "nobody" }))).code).toBe("not_found");
  for (const query of [{ seconds: 86_401 }, { seconds: 0 }, { service: "shop_web", node: "n1" }])
    expect((await refusal(history(query))).code).toBe("invalid_input");
});
