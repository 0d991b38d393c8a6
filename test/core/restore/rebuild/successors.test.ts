// Tests which new host takes the place of each old node, and which labels it inherits.

import { expect, test } from "vitest";
import { FORMER_NAMES_LABEL, type OldNode, type RebuildItem } from "#core/model/cluster/rebuild.ts";
import { INGRESS_LABEL } from "#core/model/nodes/ingress-label.ts";
import {
  chooseSuccessors,
  inheritedLabels,
  type NewHost,
  type RebuildNeeds,
} from "#core/restore/rebuild/successors.ts";

const old = (name: string, labels = {}): OldNode => ({ name, labels, architecture: "x86_64" });

function host(name: string, freeBytes = 100, architecture = "x86_64"): NewHost {
  return { name, architecture, disks: [{ mountPoint: "/", freeBytes }] };
}

function data(node: string, source: string, bytes = 1): RebuildItem {
  const kind = source.startsWith("/") ? "host_folder" : "volume";
  return { kind, name: source, source, node, bytes, stacks: [], services: [source], state: "pending" };
}

function choose(hosts: readonly NewHost[], needs: Partial<RebuildNeeds> = {}): object | string {
  const chosen = chooseSuccessors({ oldNodes: [old("n1"), old("n2")], items: [], services: [], ...needs }, hosts);
  return typeof chosen === "string" ? chosen : Object.fromEntries(chosen);
}

test("a host with an old node's name takes its place, and the other nodes are spread in order", () => {
  expect(choose([host("a"), host("b"), host("c")])).toEqual({ n1: "a", n2: "b" });
  expect(choose([host("n2"), host("a")])).toEqual({ n1: "a", n2: "n2" });
  expect(choose([host("a")])).toEqual({ n1: "a", n2: "a" });
});

test("the largest data goes to the largest host if the order of the hosts does not fit", () => {
  const items = [data("n1", "small", 40), data("n2", "large", 90)];
  expect(choose([host("a", 100), host("b", 50)], { items })).toEqual({ n1: "b", n2: "a" });
  expect(choose([host("a", 100)], { items })).toContain("a has 100 B free in /, and would need 130 B");
});

test("a folder needs space on its own disk, and data that was left out needs none", () => {
  const disks = [...host("a", 10).disks, { mountPoint: "/srv", freeBytes: 50 }];
  const hosts = [{ ...host("a"), disks }];
  const leftOut = { ...data("n1", "db", 999), state: "left_out" } as const;
  expect(choose(hosts, { items: [data("n1", "/srv/a", 50), leftOut] })).toEqual({ n1: "a", n2: "a" });
  expect(choose(hosts, { items: [data("n1", "/srv/a", 51)] })).toContain("free in /srv");
  expect(choose(hosts, { items: [data("n1", "/srv2", 11)] })).toContain("free in /,");
});

test("nodes with the same or nested folders never share a host", () => {
  const items = [data("n1", "/srv"), data("n3", "/srv/a")];
  const oldNodes = [old("n1"), old("n2"), old("n3")];
  expect(choose([host("a"), host("b")], { oldNodes, items })).toEqual({ n1: "a", n2: "b", n3: "b" });
  expect(choose([host("a")], { oldNodes, items })).toContain("/srv of n1 and /srv/a of n3 would collide on a");
});

test("data goes to a host that can run its stored image, and each stored image needs such a host", () => {
  const services = [{ name: "db", constraints: [], platform: "linux/arm64" }];
  const items = [data("n1", "db")];
  expect(choose([host("a"), host("b", 100, "aarch64")], { services, items })).toEqual({ n1: "b", n2: "a" });
  expect(choose([host("a")], { services, items })).toContain("a cannot run the image of db");
  expect(choose([host("a")], { services })).toBe("the image of db needs a host for linux/arm64");
});

test("a host inherits all names and labels of its old nodes, and serves HTTP if one of them did", () => {
  const first = old("n1", { zone: "a", [INGRESS_LABEL]: "false", [FORMER_NAMES_LABEL]: "n0" });
  expect(inheritedLabels("n2", [first, old("n2", { zone: "b", disk: "ssd" })])).toEqual({
    zone: "a",
    disk: "ssd",
    [FORMER_NAMES_LABEL]: "n1,n0,n2",
  });
  expect(inheritedLabels("n2", [old("n2", { zone: "b" })])).toEqual({ zone: "b" });
});
