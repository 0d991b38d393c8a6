// Tests that the cluster's lists keep their order in memory and in the database, and how they come from schema 16.

import { Database } from "bun:sqlite";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LIST_KINDS, listOf, replaceList } from "#core/model/lists.ts";
import { applyChanges, emptyState } from "#core/model/world.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { downgradeStore, openStore } from "#store/open.ts";
import { setList } from "#test/set-list.ts";
import { migrate } from "#workers/store/migrate.ts";
import { commitOf } from "./contract.ts";
import { newDir, open } from "./scratch-store.ts";

const grants = fc.uniqueArray(
  fc.record({ stack: fc.constantFrom("a", "b", "c", "d", "e", "f"), grants: fc.subarray(["privileged", "port=80"]) }),
  { selector: ({ stack }) => stack },
);

test("a replaced list has exactly the new entries in their order, and replacing it again changes nothing", async () => {
  await fc.assert(
    fc.property(grants, grants, (before, after) => {
      const state = emptyState();
      setList(state, "stackGrants", before);
      setList(state, "stackGrants", after);
      expect(listOf(state, "stackGrants")).toEqual(after);
      expect(replaceList(state, "stackGrants", after)).toEqual([]);
    }),
  );
});

test("a change of a long list writes only its own entries, and the order outlasts a restart", async () => {
  const [dir, state] = [newDir(), emptyState()];
  const store = await open(dir);
  await store.beginEpoch({ epoch: 1, nonce: "a" });
  const counts = [];
  for (const names of ["dcba", "dbac", "bace"]) {
    const changes = replaceList(state, "deletedVolume", names.split(""));
    applyChanges(state, changes);
    await store.commit(commitOf(1, changes));
    counts.push(changes.length);
  }
  await store.close();
  expect(counts).toEqual([4, 2, 2]);
  expect(listOf((await (await open(dir)).load()).state, "deletedVolume").join("")).toBe("bace");
});

const pin = { service: "shop_db", stack: "shop", paths: ["/srv"], nodeId: "n1", nodeName: "n1", hostKey: "k" };
const imagePin = { ...pin, serviceId: "s", slot: 0, volumes: { "/data": "v" } };
/** Each list has entries that differ in only one part of their key. */
const OLD_CLUSTER = {
  id: "c",
  name: "shop",
  limits: [{ stack: "shop", values: { tasks: 2 } }, { values: { tasks: 1 } }],
  functionRuntimes: ["a", "b"],
  edgeFunctionRuntimes: ["a"],
  awaitedNodes: [],
  formerlyDeadNodeIds: ["n2"],
  uncheckedHosts: [
    { name: "n9", host: "h", isUnknown: true },
    { name: "n9", host: "h" },
  ],
  dataRollbacks: [{ id: "r", stack: "shop" }],
  possiblyUsedVolumeIds: ["v2", "v1"],
  formerNames: [
    { kind: "volume", name: "a_b" },
    { kind: "secret", name: "a_b" },
  ],
  keptVolumes: [{ name: "data", nodeIds: ["n1"] }],
  folderPins: [
    { ...pin, slot: 2 },
    { ...pin, slot: 1 },
  ],
  imageVolumePins: [imagePin, { ...imagePin, nodeId: "n2" }],
  knownFolders: [
    { nodeId: "n2", path: "/srv" },
    { nodeId: "n1", path: "/srv" },
  ],
  formerMounts: [{ stack: "shop", service: "shop_db", mounts: [] }],
  deletedVolumeNames: ["b", "a"],
  keptHostnames: [
    { service: "shop_db", replica: "2", hostname: "b" },
    { service: "shop_db", replica: "1", hostname: "a" },
  ],
  stagingLeftovers: [
    { nodeId: "n2", name: "x" },
    { nodeId: "n1", name: "x" },
  ],
  unfinishedMoves: [{ id: "m", to: "n1" }],
  notificationChannels: [{ id: "1", name: "chat", sealedAddress: "sealed" }],
  stackGrants: [{ stack: "shop", grants: ["privileged"] }],
  stackProjects: [{ stack: "shop", project: {} }],
  namedConfigs: [{ id: "1", name: "site", file: "f" }],
  invitations: [{ nodeId: "e1", name: "e1" }],
};

function oldDatabase(cluster: object, sql = "") {
  const dir = newDir();
  using database = new Database(join(dir, "davit.db"));
  migrate(
    database,
    MIGRATIONS.filter(({ version }) => version <= 16),
    () => undefined,
  );
  database.run("INSERT INTO cluster (id, record) VALUES ('c', ?)", [JSON.stringify(cluster)]);
  database.exec(`INSERT INTO config_file (id, record) VALUES ('f', '{"id":"f"}'); ${sql}`);
  return dir;
}

test("each list of schema 16 gets its table, and goes back whole", async () => {
  const dir = oldDatabase(OLD_CLUSTER);
  const store = await open(dir);
  const { state } = await store.load();
  await store.close();
  expect([...state.cluster.values()]).toEqual([{ id: "c", name: "shop" }]);
  expect(LIST_KINDS.filter((kind) => state[kind].size === 0)).toEqual([]);
  expect(listOf(state, "restoreWait")).toEqual([{ nodeNames: [], deadNodeIds: ["n2"] }]);
  expect(listOf(state, "notificationChannel")).toEqual([{ id: "1", name: "chat", encryptedAddress: "sealed" }]);
  await downgradeStore(dir, 16);
  using database = new Database(join(dir, "davit.db"));
  const { record } = database.query("SELECT record FROM cluster").get() as { record: string };
  expect(JSON.parse(record)).toEqual(OLD_CLUSTER);
});

test("a named config whose contents an earlier release has deleted is not taken over", async () => {
  const store = await open(oldDatabase({ id: "c", namedConfigs: [{ id: "1", name: "site", file: "gone" }] }));
  expect((await store.load()).state.namedConfig.size).toBe(0);
});

test("a record that has only a sentence for its cause gets the field", async () => {
  const record = JSON.stringify({ id: "v", failed: { backup: { message: "run davit volume backup data --force" } } });
  const store = await open(
    oldDatabase({ id: "c" }, `INSERT INTO volume_backup (id, record) VALUES ('v', '${record}')`),
  );
  expect((await store.load()).state.volumeBackup.get("v")?.lastFailures?.backup?.cause).toBe("refused");
});

test("a standby reads its keys in their present shape before its database is migrated", async () => {
  const key = `INSERT INTO cluster_key (id, record) VALUES ('cluster', '{"id":"cluster","sealedPrivateKey":"k"}')`;
  const dataDir = oldDatabase({ id: "c" }, `${key}; INSERT INTO pair VALUES (1, 0, '{}')`);
  const { store } = await openStore({ dataDir, clock: { nowMs: () => 0 }, defersPairMigration: true });
  const [{ state }, { schema }] = [await store.loadForMember(), await store.head()];
  await store.close();
  expect([schema, state.clusterKey.get("cluster")]).toEqual([16, { id: "cluster", encryptedPrivateKey: "k" }]);
});
