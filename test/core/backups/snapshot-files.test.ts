// Tests in which data, in which backup and on which node `davit cp --snapshot` looks for a path.

import { expect, test } from "vitest";
import { chooseSnapshot } from "#core/backups/choose-snapshot.ts";
import { locatePath } from "#core/backups/files/locate-path.ts";
import { chooseFileReader } from "#core/backups/files/read-files.ts";
import type { NodeId } from "#core/base/ids.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

function locate({ state }: BackedUpCluster, path: string, slot = 1): string {
  const located = locatePath(state, resolveService(state, "shop_app"), path, slot);
  return `${located.label} ${located.path}`;
}

function shop(): BackedUpCluster {
  const volumes = [
    "db:/db",
    "inner:/db/inner/",
    "./data:/files",
    "bound:/bound",
    "/srv/all:/all",
    "/srv/all/some:/some",
    { type: "volume", source: "db", target: "/part", volume: { subpath: "sub" } },
    { type: "tmpfs", target: "/db/tmp" },
  ];
  const bound = { driver_opts: { type: "none", o: "bind", device: "/srv/bound" } };
  return new BackedUpCluster()
    .compose("shop", { app: { ...on("n2"), volumes, image: "stateful:1" } }, { bound })
    .backUp();
}

test.each([
  ["/db", "shop_db /"],
  ["/db/innermost", "shop_db /innermost"],
  ["/db/inner/a", "shop_inner /a"],
  ["/part/a", "shop_db /sub/a"],
  ["/files/a/b", "shop_data /a/b"],
  ["/bound/a", "n2:/srv/bound /a"],
  ["/some/a", "n2:/srv/all /some/a"],
  ["/data/a", "shop_app:/data /a"],
])("the path %s is looked for in the backups of %s", (path, expected) => {
  expect(locate(shop(), path)).toBe(expected);
});

test.each(["/", "/dbx", "/db/tmp/a"])("the path %s, which is in no data, is refused", (path) => {
  expect(() => locate(shop(), path)).toThrow("it is in no volume or folder of shop_app");
});

test("each replica's path is looked for in its own volume", () => {
  const app = { volumes: ["db:/db"], deploy: { replicas: 2 } };
  const cluster = new BackedUpCluster().compose("shop", { app }, { db: { "x-davit": { per_replica: true } } });
  expect(locate(cluster, "/db/a", 2)).toBe("shop_db.2 /a");
  expect(() => locate(cluster, "/db/a", 3)).toThrow("no data of a replica 3");
});

test("a backup is chosen by the start of its ID, and the latest one is never an incomplete one", () => {
  const snapshots = [
    { id: "aa1", at: "1" },
    { id: "aa2", at: "2" },
    { id: "b", at: "3", isIncomplete: true as const },
  ];
  const choose = (id: string, all = snapshots) => chooseSnapshot("db", { snapshots: all }, id).id;
  expect([choose("latest"), choose("aa1f"), choose("b")]).toEqual(["aa2", "aa1", "b"]);
  expect(() => choose("aa")).toThrow("the IDs of 2 backups of db start with aa");
  expect(() => choose("c")).toThrow(expect.objectContaining({ hint: "name one of b (3), aa2 (2), aa1 (1)" }));
  expect(() => choose("latest", snapshots.slice(2))).toThrow("db has no complete backup");
  expect(() => choose("latest", [])).toThrow("there are no backups of db");
});

test("the node with the repository reads single files, unless it is too old, or an edge node without the volume", () => {
  const cluster = new BackedUpCluster([]);
  const [n1, n2, edge] = [cluster.node("n1"), cluster.node("n2"), cluster.edgeNode("e1", "shop")];
  const nodeOf = (id: NodeId) => cluster.state.node.get(id) ?? expect.fail("no node");
  const reader = (node: NodeId, repositoryNode?: NodeId): string =>
    chooseFileReader(cluster.state, { node: nodeOf(node), repositoryNode: repositoryNode && nodeOf(repositoryNode) })
      .name;
  expect([reader(n1), reader(n1, n2), reader(edge, n2), reader(edge, edge)]).toEqual(["n1", "n2", "n2", "e1"]);
  expect(() => reader(n1, edge)).toThrow("does not get their password");
  cluster.useOldAgent(n2);
  expect(() => reader(n1, n2)).toThrow("the agent of n2 is too old");
});
