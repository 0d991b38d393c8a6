// Tests that requests to the API do not wait for edge nodes that have nothing to do with them, or do not answer.

import { expect, test } from "vitest";
import { FakeClock } from "../fakes/fake-clock.ts";
import { templateFor, withSites } from "../fakes/sites.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { collect, serve, until } from "./serving.ts";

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
