// Tests the resolv.conf of a container: two resolvers, the user's own settings, and no search list unless the user sets
// one.

import { expect, test } from "vitest";
import { hasManagedResolvConf, parseNameservers, renderResolvConf } from "#workers/agent/network/dns/resolv-conf.ts";
import { taskAssignmentOf } from "../../agent-world.ts";
import { meshOf } from "../network-fixtures.ts";

const task = taskAssignmentOf(1);
const withRuntime = (runtime: typeof task.container.runtime): typeof task => ({
  ...task,
  container: { ...task.container, runtime },
});

test("a task's resolv.conf lists its own node first and the next node second, wrapping around after the last node", () => {
  expect(renderResolvConf(task, meshOf(3), "n2")).toBe(
    "# web, by davit: written again when it changes\nnameserver 10.210.2.1\nnameserver 10.210.3.1\noptions timeout:1 attempts:3\n",
  );
  expect(renderResolvConf(task, meshOf(3), "n3")).toContain("nameserver 10.210.3.1\nnameserver 10.210.1.1\n");
});

test("a task's resolv.conf lists one resolver in a single-node cluster", () => {
  expect(renderResolvConf(task, meshOf(1), "n1")).toContain("nameserver 10.210.1.1\noptions");
});

test("a task with custom DNS servers uses only its own node's resolver, and keeps its search list and options", () => {
  const own = withRuntime({ dns: ["192.0.2.53"], dnsSearch: ["corp.example", "example"], dnsOptions: ["ndots:2"] });
  expect(renderResolvConf(own, meshOf(3), "n1")).toBe(
    "# web, by davit: written again when it changes\nnameserver 10.210.1.1\nsearch corp.example example\noptions timeout:1 attempts:3 ndots:2\n",
  );
});

test("a task that uses the host network or mounts its own resolv.conf gets no generated resolv.conf", () => {
  expect(hasManagedResolvConf(task)).toBe(true);
  expect(hasManagedResolvConf({ ...task, container: { ...task.container, networkMode: "host" } })).toBe(false);
  const mounts = [{ kind: "bind", source: "/srv/resolv", target: "/etc/resolv.conf", readOnly: true }] as const;
  expect(hasManagedResolvConf({ ...task, container: { ...task.container, mounts } })).toBe(false);
});

test("the host's name servers are read in order, without duplicates and without davit's own resolver", () => {
  const text =
    "# nameserver 9.9.9.9\nsearch corp\nnameserver 127.0.0.53\nnameserver 10.210.1.1\n nameserver 2001:db8::1 # x\nnameserver 127.0.0.53\n";
  expect(parseNameservers(text, new Set(["10.210.1.1"]))).toEqual(["127.0.0.53", "2001:db8::1"]);
});

test("parsing resolv.conf keeps the interface name that follows the address of a link-local name server", () => {
  expect(parseNameservers("nameserver fe80::1%eth0\n", new Set())).toEqual(["fe80::1%eth0"]);
});
