// Tests the names that programs know from Docker Compose: their own, those of starting tasks, and those of containers.

import { expect, test } from "vitest";
import type { IngressRoutes } from "#core/model/network/routes.ts";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { endpoint, inNetworks, service, viewOf } from "../firewall/views.ts";

const [OLD, NEW, SECOND, THIRD] = ["10.210.1.10", "10.210.1.11", "10.210.2.10", "10.210.3.10"];
const [MAIL, NEIGHBOUR, STRANGER] = ["10.210.1.20", "10.210.1.30", "10.210.1.40"];
const standing = "waiting";
const replicas = [
  endpoint(OLD),
  endpoint(NEW, { standing }),
  endpoint(SECOND, { slot: 2 }),
  endpoint(THIRD, { slot: 3, standing }),
];
const services = [
  service(1, "db", replicas, { dottedHostname: "routed.example.com" }),
  service(2, "mail", [endpoint(MAIL, { standing })], { dottedHostname: "mail.example.com" }),
  service(3, "neighbour", [endpoint(NEIGHBOUR)], { stack: "blog" }),
  service(4, "stranger", [endpoint(STRANGER)], { networks: inNetworks("back") }),
];
const ingress = [{ routes: [{ host: "routed.example.com" }] } as unknown as IngressRoutes];
const zone = new Zone(viewOf(services, { ingress }), (items) => items);

test.each([
  ["a task's own name is itself and the other ready replicas, not its predecessor", NEW, "db", [NEW, SECOND]],
  ["a task lists the starting tasks of its service", OLD, "tasks.db", [OLD, NEW, SECOND, THIRD]],
  ["another service lists only ready tasks", MAIL, "tasks.db", [OLD, SECOND]],
  ["a stack lists starting tasks while none is ready", OLD, "tasks.mail", [MAIL]],
  ["another stack lists no starting tasks", NEIGHBOUR, "tasks.mail", []],
  ["of two tasks in a slot, the ready one has the slot's name", MAIL, "1.tasks.db", [OLD]],
  ["a container's name is the service if it has one replica", OLD, "shop-mail-1", ["10.210.224.2"]],
  ["a container's name is one task if there are several", MAIL, "shop-db-3", [THIRD]],
  ["a replica that does not exist has no name", MAIL, "shop-db-4", "nxdomain"],
  ["a container's name does not resolve in another network", STRANGER, "shop-mail-1", "nxdomain"],
  ["a host name with dots is its service", NEIGHBOUR, "mail.example.com", ["10.210.224.2"]],
  ["a host name with dots stays public in another network", STRANGER, "mail.example.com", "forward"],
  ["a host name that the ingress serves stays public", MAIL, "routed.example.com", "forward"],
])("when a task looks up a name, %s", (_, from, name, expected) => {
  const answer = zone.answer(zone.identifyClient(from), name, "A");
  const addresses =
    answer.kind === "found" ? answer.records.map((one) => one.type === "A" && one.address) : answer.kind;
  expect(addresses).toEqual(expected);
});

test("a host name with dots keeps its public mail records", () => {
  expect(zone.answer(zone.identifyClient(OLD), "mail.example.com", "MX").kind).toBe("forward");
});

test("two tasks of a service on one node share no cached answers", () => {
  const [first, second] = [OLD, NEW]
    .map((address) => zone.identifyClient(address))
    .map((one) => "cacheScope" in one && one.cacheScope);
  expect(first).not.toBe(second);
});
