// Tests which drains and removals of a node are dangers, and which are not.

import { expect, test } from "vitest";
import { Harness } from "../../harness.ts";
import { localProject } from "../../local-project.ts";
import { N1, N2, serveShop } from "../../served-shop.ts";

const ON_N1 = "deploy: {placement: {constraints: [node.hostname == n1]}}";
const reserving = (memory: string) => `deploy: {resources: {reservations: {memory: ${memory}}}}`;

/** The services start on n1, before n2 gets tasks. */
async function deployedOnN1(services: string) {
  const project = await localProject(services);
  const { backend, client, davit } = project;
  const { model } = backend;
  for (const name of ["n1", "n2"]) if (!model.state.node.has(name)) model.node(name);
  await client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "pause" } });
  const { code, said } = await davit("deploy --detach");
  expect(code, said).toBe(0);
  backend.run(20_000);
  const dangers = async (query: object = {}) =>
    (await client("GET /v1/nodes/{ref}/dangers", { ref: "n1", ...query })).map(({ message }) => message);
  const activate = () => client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "active" } });
  return { ...project, dangers, activate };
}

test.each([
  ["a constraint", `web: {image: web, ${ON_N1}}`, ["shop_web would stop, because no other node can run it: "]],
  [
    "a host's folder",
    "web: {image: web, volumes: [/srv/a:/a]}",
    ["shop_web would stop, because its data is on n1: /srv/a"],
  ],
  [
    "its partner",
    `web: {image: web, ${ON_N1}}, log: {image: log, network_mode: "service:web"}`,
    ["shop_log would stop, because it must run with shop_web", "shop_web would stop"],
  ],
  ["its schedule's node", `job: {image: job, x-davit: {schedule: "@daily"}, ${ON_N1}}`, ["shop_job would stop"]],
  ["its only node", "web: {image: web, deploy: {mode: global}}", ["shop_web would stop, because it runs on no other"]],
])("a drain is a danger for a service that is tied by %s", async (tie, services, messages) => {
  const { dangers, activate } = await deployedOnN1(services);
  if (tie !== "its only node") await activate();
  expect(await dangers()).toEqual(messages.map((text) => expect.stringContaining(text)));
});

test("a drain is a danger if two services fit elsewhere only one at a time", async () => {
  const service = `{image: web, ${reserving("1g")}}`;
  const { dangers, activate, backend } = await deployedOnN1(`a: ${service}, b: ${service}`);
  await activate();
  expect(await dangers()).toEqual([]);
  const { nodeStatus } = backend.model.state;
  const status = nodeStatus.get(N2) ?? expect.fail("no status");
  nodeStatus.set(N2, { ...status, resources: { ...status.resources, memoryBytes: 1.5 * 1024 ** 3 } });
  expect(await dangers()).toEqual([expect.stringMatching(/^shop_b would stop, .*memory/)]);
});

test.each([
  [
    "a service that fits elsewhere, with its sidecar",
    'web: {image: web}, log: {image: log, network_mode: "service:web"}',
  ],
  ["a global service", "web: {image: web, deploy: {mode: global}}"],
  [
    "one of two replicas that cannot move",
    "web: {image: web, deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}}",
  ],
  ["a folder that does not matter", "web: {image: web, volumes: [/srv/a:/a], x-davit: {unpinned: [/a]}}"],
  ["a service without replicas", "web: {image: web, scale: 0, volumes: [/srv/a:/a]}"],
])("a drain needs no consent for %s", async (_title, services) => {
  const { activate, backend, client } = await deployedOnN1(services);
  await activate();
  backend.run(20_000);
  const node = await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "drain" } });
  expect(node.availability).toBe("drain");
});

test("the API refuses a drain and a removal until they name the danger, and a second drain needs no consent", async () => {
  const { client, backend } = await serveShop();
  const drain = (consent: readonly string[] = []) =>
    client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "drain" } }, { consent });
  await expect(drain()).rejects.toMatchObject({ code: "conflict", kind: "service_stops" });
  await expect(client.removeNode("n1", {}, () => undefined)).rejects.toMatchObject({ kind: "service_stops" });
  expect(await client("GET /v1/nodes/{ref}/dangers", { ref: "n1", moved: "shop_data" })).toEqual([]);
  await drain((await client("GET /v1/nodes/{ref}/dangers", { ref: "n1" })).map(({ id }) => id));
  backend.run(60_000);
  await drain();
  await expect(client.removeNode("n1", {}, () => undefined)).rejects.toMatchObject({ kind: "data_stays_on_node" });
});

test.each([
  [{}, ["data_stays_on_node"]],
  [{ force: true }, []],
])("the removal of a lost node with current data and %j has the dangers %j", async (query, kinds) => {
  const { client, backend } = await serveShop();
  backend.model.lose(N1);
  const dangers = await client("GET /v1/nodes/{ref}/dangers", { ref: "n1", remove: true, ...query });
  expect(dangers.map(({ kind }) => kind)).toEqual(kinds);
});

test.each([
  ["node drain n1", "another node can run the services of n1"],
  ["node rm n1", "another node can run the services of n1"],
  ["volume promote shop_data", "the copy of shop_data has the current data"],
])("%s needs consent if the coordinator is too old to find dangers", async (line, question) => {
  const { client, backend, id } = await serveShop();
  const { model } = backend;
  model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: model.nowMs });
  const changes: unknown[] = [];
  const older = new Proxy(client, {
    apply: (target, _this, args: readonly unknown[]): unknown => {
      if (!String(args[0]).startsWith("GET ")) changes.push(args[0]);
      return args[0] === "GET /v1/version" ? Promise.resolve({ protocol: 11 }) : Reflect.apply(target, undefined, args);
    },
  });
  const cli = new Harness({ client: older });
  expect(await cli.run(...line.split(" "))).toBe(4);
  expect(cli.screen).toContain(`the coordinator is too old to check whether ${question}`);
  expect(changes).toEqual([]);
  expect(model.state.node.get(N1)?.availability).toBe("active");
});
