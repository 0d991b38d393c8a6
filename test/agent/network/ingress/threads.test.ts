// Tests how many threads the ingress proxy gets, against an in-memory proxy.

import { expect, test } from "vitest";
import { endpoint, IngressHost, route, view } from "./controller-fixture.ts";

test("the proxy has one thread on two cores, and gets more with one reload when the host has grown", async () => {
  const host = new IngressHost();
  const web = { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] };
  const startWith = async (coreCount: number) => {
    host.coreCount = coreCount;
    await host.newController().apply(view({ web }));
    return [host.files.texts.get("haproxy.cfg")?.includes("\n  nbthread 1\n"), host.proxy.reloads];
  };
  expect(await startWith(2)).toEqual([true, 0]);
  expect(await startWith(2)).toEqual([true, 0]);
  expect(await startWith(4)).toEqual([false, 1]);
});
