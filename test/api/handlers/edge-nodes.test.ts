// Tests that requests to the API do not wait for edge nodes that have nothing to do with them, or do not answer.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { templateFor, withSites } from "#test/fakes/sites.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { collect, serve, until } from "../serving.ts";

async function deployed(constraint: string, clock = new FakeClock()) {
  const serving = await serve({ clock });
  const { backend, client } = serving;
  const sites = withSites(backend.model);
  const askedNodes: string[] = [];
  backend.localImageOf = (node) => {
    askedNodes.push(node);
    return { isPresent: false, volumes: [] };
  };
  const spec = serviceOf("shop", "web", { mode: { kind: "global" }, template: templateFor(constraint) });
  await client("PUT /v1/stacks/{name}", { name: "shop", body: stackOf("shop", [spec]) });
  backend.run(12_000);
  return { ...serving, ...sites, askedNodes };
}

test("a deployment asks only nodes of the main site for an image's digest", async () => {
  const { askedNodes } = await deployed("node.site == *");
  expect(askedNodes).toEqual(["n1"]);
});

test("logs wait eight seconds for an edge node that does not answer, and not at all for one that is offline", async () => {
  const clock = new FakeClock();
  const { backend, client, world, shop1, lab1 } = await deployed("node.site == *", clock);
  let isAsked = false;
  const list = (): Promise<never> => {
    isAsked = true;
    return new Promise(() => undefined);
  };
  backend.nodeLogs.set(shop1, { list } as never);
  world.presence.set(lab1, "silent");
  const { got, ended } = collect(client.streamRawEvents("GET /v1/logs", { stack: "shop" }));
  await until(() => isAsked);
  await clock.advance(8_000);
  await ended;
  expect(JSON.stringify(got)).toContain("logs of shop1 are missing: it did not answer within 8 s");
  expect(JSON.stringify(got)).toContain("logs of lab1 are missing: it is offline");
});

test("the sizes of volumes arrive before the client gives up, although an edge node's link is down", async () => {
  const clock = new FakeClock();
  const { backend, client, world, n1, shop1 } = await deployed("node.site == *", clock);
  world.volume("data");
  world.state.volumePin.set("data", pinFrom({ id: asId("data"), nodeIds: [n1, shop1] }));
  let isAsked = false;
  backend.volumeSizes = (id) => {
    isAsked ||= id === shop1;
    return id === shop1 ? new Promise(() => undefined) : Promise.resolve(new Map([["data", 7]]));
  };
  const sizes = client("GET /v1/volume-sizes");
  await until(() => isAsked);
  await clock.advance(9_500);
  expect(await sizes).toMatchObject([
    { node: "n1", bytes: 7 },
    { node: "shop1", isUnreachable: true },
  ]);
});

test("a command for a task on an offline edge node fails at once, and names the node", async () => {
  const { client, world, shop1 } = await deployed("node.site == shop");
  world.presence.set(shop1, "silent");
  await expect(client.exec("shop_web.shop1", { argv: ["true"], tty: false })).rejects.toThrow(
    "its node shop1 is offline",
  );
});
