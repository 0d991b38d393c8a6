// Tests what a deployment asks the nodes before it decides: their ports in use, and their Docker volumes.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deploy, refusal, serve } from "../serving.ts";

const WITH_DATA = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })]);

test("a port is refused only while its node confirms it, and a container's port does not hide the plan", async () => {
  const { backend, client } = await serve();
  const { nodeStatus } = backend.model.state;
  const status = nodeStatus.get(backend.model.node("n1")) ?? expect.fail("no status");
  const listener = { protocol: "tcp", port: 8_093, process: "docker-proxy (pid 7)" } as const;
  nodeStatus.set(status.id, { ...status, listeners: [listener] });
  const ports = [{ target: 80, published: { from: 8_093, to: 8_093 }, protocol: "tcp", mode: "ingress" }] as const;
  const body = stackOf("shop", [serviceOf("shop", "web", { template: { ports } })]);
  const plan = () => client("PUT /v1/stacks/{name}", { name: "shop", body, dryRun: true });
  await expect(plan()).rejects.toThrow("by docker-proxy");
  backend.listenersByNode.set("n1", [{ ...listener, container: "shop-web-1" }]);
  await expect(deploy(client, body)).rejects.toThrow("in use on n1 by the container shop-web-1");
  expect(await plan()).toMatchObject({
    steps: [{ kind: "create" }],
    warnings: [expect.stringContaining("shop-web-1")],
  });
  backend.listenersByNode.set("n1", []);
  expect((await deploy(client, body)).warnings).toEqual([]);
});

test("a deployment with a new volume names the node that is away, and later ones do not", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  backend.model.lose(backend.model.node("n2"));
  expect((await deploy(client, WITH_DATA)).warnings.join()).toContain(
    "n2 could not be asked for a Docker volume shop_data",
  );
  expect((await deploy(client, WITH_DATA)).warnings).toEqual([]);
});

test("a new volume is refused while a ready node cannot list its volumes, until that node is paused", async () => {
  const { backend, client } = await serve();
  const id = backend.model.node("n1");
  backend.beforeListing = () => Promise.reject(new DavitError("unavailable", "Docker is down"));
  expect(await refusal(deploy(client, WITH_DATA))).toMatchObject({
    message: expect.stringContaining("whether n1 already has data for shop_data: Docker is down"),
    hint: expect.stringContaining("davit node pause n1"),
  });
  backend.model.availability(id, "pause");
  expect((await deploy(client, WITH_DATA)).warnings.join()).toContain("n1 could not be asked");
});

test.each([
  [10_000, "The service gets that data"],
  [20_000, "did not answer within 20 s"],
])("a node that needs %i ms to list its volumes does not count as empty", async (delayMs, text) => {
  const clock = new FakeClock();
  const { backend, client } = await serve({ clock });
  backend.model.node("n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  backend.beforeListing = async () => {
    await new Promise(setImmediate);
    await clock.advance(delayMs);
  };
  expect(await deploy(client, WITH_DATA).then(({ warnings }) => warnings.join(), String)).toContain(text);
});
