// Tests the traffic statistics of a node's ingress. The totals must never decrease, although each proxy worker's
// counters are lost when it exits.

import { beforeEach, describe, expect, test } from "vitest";
import type { IngressController } from "#workers/agent/network/ingress/ingress-controller.ts";
import { IngressHost, endpoint, route, view } from "./controller-fixture.ts";
import type { FakeProxy } from "./fake-proxy.ts";

describe("ingress traffic statistics", () => {
  let host: IngressHost;
  let proxy: FakeProxy;
  beforeEach(() => {
    host = new IngressHost();
    ({ proxy } = host);
  });
  const one = { routes: [route("one.test")], endpoints: [endpoint("10.210.1.2")] };
  const two = { routes: [route("two.test")], endpoints: [endpoint("10.210.1.3")] };
  const requestsOf = async (part: IngressController): Promise<Readonly<Record<string, number>>> =>
    Object.fromEntries((await part.trafficStats()).map(({ serviceId, figures }) => [serviceId, figures.requests]));

  test("the routes of a service are counted separately if it has several", async () => {
    const part = host.newController();
    await part.apply(view({ one: { ...one, routes: [route("one.test"), route("api.test")] }, two }));
    for (const count of [2, 3]) {
      proxy.answer("api.test/", count);
      await part.trafficStats();
    }
    expect(part.routeCounters()).toEqual({
      "one.test/": { requests: 0, errors: 0 },
      "api.test/": { requests: 5, errors: 0 },
    });
  });

  test("traffic totals are kept per service and never decrease across proxy reloads, proxy crashes and agent restarts", async () => {
    const part = host.newController();
    await part.apply(view({ one, two }));
    proxy.answer("one.test/", 5);
    proxy.answer("two.test/", 2);
    expect(await requestsOf(part)).toEqual({ one: 5, two: 2 });
    expect((await part.trafficStats())[0]?.figures).toMatchObject({
      answers: { "2": 5 },
      bytesIn: 500,
      bytesOut: 1_000,
      firstByteMs: 4,
      tookMs: 9,
    });
    proxy.hasOpenSessions = true;
    proxy.reload();
    proxy.answer("one.test/", 3);
    expect(await requestsOf(part)).toEqual({ one: 8, two: 2 });
    proxy.answer("one.test/", 1);
    // The restarted agent finds the saved totals, and the same workers keep counting.
    const next = host.newController();
    await next.apply(view({ one, two }));
    expect(await requestsOf(next)).toEqual({ one: 9, two: 2 });
    await next.apply(view({ one, two }));
    expect(await requestsOf(next)).toEqual({ one: 9, two: 2 });
    // The agent and the proxy are both killed. All totals reported so far are on disk.
    proxy.restart();
    proxy.answer("two.test/", 1);
    const last = host.newController();
    await last.apply(view({ one, two }));
    expect(await requestsOf(last)).toEqual({ one: 9, two: 3 });
  });

  test("concurrent reads of the traffic totals count no request twice, and a service that is added again starts at zero", async () => {
    const part = host.newController();
    await part.apply(view({ one, two }));
    proxy.answer("one.test/", 5);
    expect(await Promise.all([requestsOf(part), requestsOf(part)])).toEqual([
      { one: 5, two: 0 },
      { one: 5, two: 0 },
    ]);
    await part.apply(view({ two }));
    await part.apply(view({ one, two }));
    expect(await requestsOf(part)).toEqual({ one: 0, two: 0 });
    proxy.workers.clear();
    expect(await requestsOf(part)).toEqual({ one: 0, two: 0 });
    await part.apply(view({}));
    expect(await part.trafficStats()).toEqual([]);
  });
});
