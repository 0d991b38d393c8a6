// Tests the switch behind /.davit/health, against an in-memory proxy.

import { expect, test } from "vitest";
import { IngressHost, route, view } from "./controller-fixture.ts";

const SERVICES = { web: { routes: [route("a.test")] } };
const isHealthy = ({ proxy }: IngressHost) => proxy.current.maps.get("health.map")?.has("/.davit/health");

test("the health check changes without a reload, also on a full disk, and a restart of the proxy keeps it", async () => {
  const host = new IngressHost();
  const controller = host.newController();
  await controller.apply(view(SERVICES));
  host.files.isFull = true;
  for (const isUnavailable of [true, false]) {
    await controller.apply(view(SERVICES, { isUnavailable }));
    expect([isHealthy(host), host.proxy.reloads]).toEqual([!isUnavailable, 0]);
    host.proxy.restart();
    expect(isHealthy(host)).toBe(!isUnavailable);
  }
});

test("after a boot, the health check fails until the agent has set up the network", async () => {
  const host = new IngressHost();
  await host.newController().apply(view(SERVICES));
  await host.proxy.runtimeFiles.clear();
  host.proxy.restart();
  expect(isHealthy(host)).toBe(false);
  await host.newController().apply(view(SERVICES));
  expect(isHealthy(host)).toBe(true);
});
