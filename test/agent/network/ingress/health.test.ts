// Tests the switch behind /.davit/health, against an in-memory proxy.

import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { MAX_BOOT_WAIT_MS } from "#workers/agent/network/ingress/boot-wait.ts";
import { planCheckReset } from "#workers/agent/network/ingress/plan-servers.ts";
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

async function bootWithoutPeers(): Promise<IngressHost> {
  const host = new IngressHost();
  await host.newController().apply(view(SERVICES));
  await host.proxy.runtimeFiles.clear();
  host.proxy.restart();
  host.hasHeardPeers = false;
  await host.newController().apply(view(SERVICES));
  return host;
}

test("after a boot, the health check fails until the other nodes have been heard", async () => {
  const host = await bootWithoutPeers();
  await host.clock.advance(5_000);
  await setImmediate();
  expect(isHealthy(host)).toBe(false);
  host.hasHeardPeers = true;
  await host.clock.advance(500);
  await setImmediate();
  expect(isHealthy(host)).toBe(true);
});

test("a node that is never heard delays the health check only for a limited time", async () => {
  const host = await bootWithoutPeers();
  await host.clock.advance(MAX_BOOT_WAIT_MS - 1_000);
  await setImmediate();
  expect(isHealthy(host)).toBe(false);
  await host.clock.advance(1_500);
  await setImmediate();
  expect(isHealthy(host)).toBe(true);
});

test("a restarted agent keeps the health check passing before it has heard the other nodes", async () => {
  const host = new IngressHost();
  await host.newController().apply(view(SERVICES));
  host.hasHeardPeers = false;
  await host.newController().apply(view(SERVICES));
  expect(isHealthy(host)).toBe(true);
});

test("failed checks from before the mesh worked are forgotten for the servers that are in use and checked", () => {
  const slot = { address: "10.210.1.2", port: 80, weight: 1, secondsSinceChange: 0 };
  const slots = [
    { ...slot, name: "s1", isDisabled: false, isChecked: true },
    { ...slot, name: "s2", isDisabled: true, isChecked: true },
    { ...slot, name: "s3", isDisabled: false, isChecked: false },
    { ...slot, name: "s4", isDisabled: false },
  ];
  expect(planCheckReset(new Map([["b1", slots]]))).toEqual(["set server b1/s1 health up"]);
});
