// Tests which data a backup of the whole cluster saves, and why it leaves the rest out.

import { expect, test } from "vitest";
import type { ClusterData } from "#core/backups/cluster/data.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

const GLOBAL = { deploy: { mode: "global" } };
const bound = (device: string): object => ({ driver_opts: { type: "none", o: "bind", device } });
const ownBackup = (settings: object): object => ({ "x-davit": { backup: { repository: "/mnt/own", ...settings } } });

function causes(data: readonly ClusterData[]): Record<string, string> {
  return Object.fromEntries(data.map(({ name, leftOut }) => [name, leftOut ?? "saved"]));
}

test("volumes, project folders, bound volumes, host folders and an image's volumes are all saved, each on its node", () => {
  const cluster = new BackedUpCluster().compose(
    "shop",
    {
      db: on("n1", "db:/db", "./data:/files", "bound:/bound"),
      web: { ...on("n2", "/srv/uploads/:/uploads"), image: "stateful:1" },
    },
    { bound: bound("/srv/bound/") },
  );
  expect(cluster.data().map(({ kind, name, node, stack, leftOut }) => [kind, name, node, stack, leftOut])).toEqual([
    ["host_folder", "/srv/bound", "n1", "shop", undefined],
    ["volume", "shop_data", "n1", "shop", undefined],
    ["volume", "shop_db", "n1", "shop", undefined],
    ["host_folder", "/srv/uploads", "n2", "shop", undefined],
    ["image_volume", "shop_web:/data", "n2", "shop", undefined],
  ]);
});

test.each([
  ["read_only", { volumes: ["/srv/a:/a:ro"] }, {}],
  ["logs", { volumes: ["/var/log/shop:/a"] }, {}],
  ["placeholder", { volumes: ["/srv/{{.Task.Slot}}:/a"] }, {}],
  ["unpinned", { volumes: ["/srv/a:/a"], "x-davit": { unpinned: ["/a"] } }, {}],
  ["global", { volumes: ["/srv/a:/a", "a:/b"], ...GLOBAL }, {}],
  ["replicas", { image: "stateful:1", deploy: { replicas: 2 } }, {}],
  ["repository", { volumes: ["/mnt:/a"] }, {}],
  ["device", { volumes: ["a:/a"] }, { a: { driver_opts: { type: "ext4", device: "/dev/sdb1" } } }],
  ["other_storage", { volumes: ["a:/a"] }, { a: { driver_opts: { type: "nfs", o: "addr=nas", device: ":/a" } } }],
])("data that is left out as '%s' is listed, and cannot be included", (cause, keys, declared) => {
  const cluster = new BackedUpCluster().compose("shop", { app: keys }, declared);
  const include = cluster.data().map(({ name }) => name);
  for (const data of [cluster.data(), cluster.data({ include })])
    expect(new Set(data.map(({ leftOut }) => leftOut))).toEqual(new Set([cause]));
});

test("system paths, volumes in memory and volumes that no task has used are not listed", () => {
  const cluster = new BackedUpCluster().compose(
    "shop",
    {
      app: { volumes: ["/var/run/docker.sock:/docker.sock", "memory:/memory"] },
      idle: { volumes: ["unused:/unused"], deploy: { replicas: 0 } },
    },
    { memory: { driver_opts: { type: "tmpfs", device: "tmpfs" } } },
  );
  expect(cluster.data().filter(({ leftOut }) => leftOut !== "other_storage")).toEqual([]);
});

test("a folder on a network share is left out", () => {
  const cluster = new BackedUpCluster().compose("shop", { app: on("n1", "/net/a:/a", "/network:/b") });
  const { nodeStatus } = cluster.state;
  for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, networkMounts: ["/net"] });
  expect(causes(cluster.data())).toEqual({ "/net/a": "share", "/network": "saved" });
});

test("the data of a preview is left out", () => {
  const cluster = new BackedUpCluster().compose("shop", { app: on("n1", "/srv/a:/a", "db:/db") });
  const { service, volume } = cluster.state;
  for (const one of service.values()) service.set(one.id, { ...one, expiresAtMs: 1e12 });
  for (const one of volume.values()) volume.set(one.id, { ...one, expiresAtMs: 1e12 });
  expect(causes(cluster.data())).toEqual({ "/srv/a": "preview", shop_db: "preview" });
});

test("the data of an edge node is left out, even if it is included", () => {
  const cluster = new BackedUpCluster().compose("shop", { app: on("n2", "/srv/a:/a", "db:/db") });
  cluster.edgeNode("n2", "home");
  expect(causes(cluster.data({ include: ["/srv/a", "shop_db"] }))).toEqual({ "/srv/a": "edge", shop_db: "edge" });
});

test("a folder that holds the repository is left out only on the repository's node", () => {
  const cluster = new BackedUpCluster().compose("shop", { a: on("n1", "/srv:/a"), b: on("n2", "/srv:/a") });
  expect(cluster.data({ repository: "n2:/srv/backups" }).map(({ node, leftOut }) => [node, leftOut])).toEqual([
    ["n1", undefined],
    ["n2", "repository"],
  ]);
});

test("the volumes of replicas are saved only on request, and one name includes them all", () => {
  const cluster = new BackedUpCluster().compose(
    "shop",
    { app: { volumes: ["part:/a"], deploy: { replicas: 2 } } },
    { part: { "x-davit": { per_replica: true } } },
  );
  expect(Object.values(causes(cluster.data()))).toEqual(["per_replica", "per_replica"]);
  expect(Object.values(causes(cluster.data({ include: ["shop_part"] })))).toEqual(["saved", "saved"]);
});

test("the live files of a service that backs up a dump are saved only on request", () => {
  const cluster = new BackedUpCluster().compose(
    "shop",
    { db: on("n1", "live:/live", "dump:/dump"), web: on("n1", "files:/files") },
    { dump: ownBackup({ before: ["dump"] }) },
  );
  expect(causes(cluster.data())).toEqual({ shop_dump: "saved", shop_files: "saved", shop_live: "dump" });
  expect(causes(cluster.data({ include: ["shop_live"] }))["shop_live"]).toBe("saved");
});

test("an excluded stack keeps the data that is included by name", () => {
  const cluster = new BackedUpCluster()
    .compose("shop", { app: on("n1", "db:/db", "/srv/a:/a") })
    .compose("wiki", { app: on("n1", "db:/db", "cache:/cache") });
  expect(causes(cluster.data({ exclude: ["shop", "wiki_cache"], include: ["/srv/a"] }))).toEqual({
    "/srv/a": "saved",
    shop_db: "excluded",
    wiki_cache: "excluded",
    wiki_db: "saved",
  });
});

test("a folder is saved once for all services that use it or a folder inside it, but once on each node", () => {
  const cluster = new BackedUpCluster()
    .compose("shop", { a: on("n1", "/srv/a/inner:/a"), b: on("n1", "/srv/a:/a:ro"), c: on("n2", "/srv/a:/a") })
    .compose("wiki", { a: on("n1", "/srv/a:/a", "/srv/ab:/b") });
  const found = cluster
    .backUp()
    .data()
    .map(({ name, node, services, leftOut }) => ({
      place: `${node}:${name}`,
      services: services.map((service) => service.name),
      leftOut,
    }));
  expect(found).toEqual([
    { place: "n1:/srv/a", services: ["shop_a", "shop_b", "wiki_a"] },
    { place: "n2:/srv/a", services: ["shop_c"] },
    { place: "n1:/srv/ab", services: ["wiki_a"] },
  ]);
});

test("a folder inside one that is left out is saved by itself", () => {
  const cluster = new BackedUpCluster().compose("shop", { a: on("n1", "/srv:/a"), b: on("n1", "/srv/db:/a") });
  expect(causes(cluster.data({ exclude: ["/srv"] }))).toEqual({ "/srv": "excluded", "/srv/db": "saved" });
});

test("a folder inside one that turns out to be too large is saved by itself", () => {
  const cluster = new BackedUpCluster().compose("shop", { db: on("n1", "/srv/db:/a") });
  cluster.backUp().compose("files", { all: on("n1", "/srv:/a") });
  cluster.repository.bytes.set("/srv", 1e12).set("/srv/db", 7);
  const { stacks } = cluster.backUp().backup;
  expect(stacks.flatMap(({ entry }) => entry?.data ?? [])).toMatchObject([{ name: "/srv/db", bytes: 7 }]);
});

test("the VOLUME of a migration's image is left out unless it is included, so its node cannot fail a backup", () => {
  const depends_on = { migrate: { condition: "service_completed_successfully" } };
  const model = new BackedUpCluster().compose("shop", {
    migrate: { image: "stateful:1", restart: "no" },
    web: { depends_on },
  });
  expect(model.data()).toMatchObject([{ name: "shop_migrate:/data", leftOut: "migration" }]);
  expect(model.data({ include: ["shop_migrate:/data"] })).toMatchObject([{ leftOut: undefined }]);
});
