// Tests that the ingress leaves ports 80 and 443 to the owner's programs, against an in-memory proxy.

import { expect, test } from "vitest";
import type { NetworkView } from "#ports/node-network.ts";
import { IngressHost, route, view } from "./controller-fixture.ts";

const CONTAINER = `0::/system.slice/docker-${"a".repeat(64)}.scope`;
const IN_HOST_NETWORK = { hostPorts: [], container: { networkMode: "host" } };

const site = (more: object = {}): NetworkView => view({ web: { routes: [route("a.test")] } }, more);

test("a program keeps its port while it is stopped, also after a reboot, until the owner hands the port over", async () => {
  const host = new IngressHost();
  host.owners["80/tcp"] = "nginx (pid 7)";
  host.proxy.isEnabled = true;
  const first = host.newController();
  await first.apply(site({ tasks: [IN_HOST_NETWORK] }));
  expect([host.proxy.isEnabled, first.fatalError]).toEqual([false, "port 80 is taken by nginx (pid 7)"]);
  host.owners = {};
  const second = host.newController();
  await second.apply(view({}));
  await second.apply(site());
  expect([host.proxy.workers.size, second.fatalError]).toEqual([0, "port 80 is kept free for nginx, which had it"]);
  await second.apply(site({ node: { ingress: "on" } }));
  expect([host.proxy.workers.size, second.reportedProblem]).toEqual([1, undefined]);
});

test.each([
  ["UnitFileState=disabled ActiveState=inactive Job= TriggeredBy=", true],
  ["UnitFileState=masked ActiveState=failed", true],
  ["LoadState=not-found UnitFileState= ActiveState=inactive", true],
  ["UnitFileState=enabled ActiveState=inactive", false],
  ["UnitFileState=disabled ActiveState=activating", false],
  ["UnitFileState=disabled ActiveState=inactive Job=7", false],
  ["UnitFileState=disabled ActiveState=inactive TriggeredBy=nginx.socket", false],
  ["", false],
])("if systemd shows %j for the program that had the port, the ingress takes it: %s", async (properties, takes) => {
  const host = new IngressHost();
  host.owners["80/tcp"] = "nginx (pid 7)";
  await host.newController().apply(site());
  host.owners = {};
  await host.newController().apply(site());
  host.proxy.otherUnits["nginx.service"] = properties.replaceAll(" ", "\n");
  await host.newController().apply(site());
  expect(host.proxy.workers.size).toBe(Number(takes));
});

test.each([
  ["davit's own proxy", "0::/system.slice/davit-ingress.service", []],
  ["a process that has just ended", undefined, []],
  ["a task in the host's network", CONTAINER, [IN_HOST_NETWORK]],
  ["a task that publishes it", "0::/docker.service", [{ hostPorts: [{ published: 80, protocol: "tcp" }] }]],
])("the ingress starts by itself once its port is left by %s", async (_holder, cgroup, tasks) => {
  const host = Object.assign(new IngressHost(), { cgroup });
  host.owners["80/tcp"] = "proxy (pid 7)";
  await host.newController().apply(site({ tasks }));
  expect(host.proxy.workers.size).toBe(0);
  host.owners = {};
  await host.newController().apply(site());
  expect(host.proxy.workers.size).toBe(1);
});

test("a node that is taken out of the ingress stops its proxy, and reports no problem", async () => {
  const host = new IngressHost();
  const controller = host.newController();
  await controller.apply(site());
  await controller.apply(site({ node: { ingress: "off" } }));
  expect([host.proxy.workers.size, host.proxy.isEnabled, controller.reportedProblem]).toEqual([0, false, undefined]);
});
