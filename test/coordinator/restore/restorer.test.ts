// Tests restoring a backup with the real database. A real agent that has accepted later coordinator epochs must accept
// the restored coordinator.

import { Database } from "bun:sqlite";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { encrypt } from "#auth/encryption.ts";
import { unpackBackup } from "#cli/commands/cluster/backup-file.ts";
import { createRestorer, type RestorerInput } from "#coordinator/restore/restorer.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change, Node } from "#core/model/records.ts";
import type { Restorer, UnpackedBackup } from "#ports/restorer.ts";
import { openStore, replaceStoreData } from "#store/open.ts";
import { packBackup } from "#store/pack-backup.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { CLUSTER_ID, NODE_ID, sectionsOf, taskAssignmentOf, NODE } from "#test/agent/agent-world.ts";
import type { AgentWorld } from "#test/agent/agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "#test/agent/coordinator-side.ts";
import { createLink } from "#test/agent/link.ts";
import { refusal } from "#test/api/serving.ts";

const SECRET = new Uint8Array(32).fill(5);
const CLOCK = { nowMs: () => 1_800_000_000_000 };
const EDGE_FIELDS = { edge: { site: "shop", meshKey: "key" } };

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

function folder(): string {
  const made = mkdtempSync(join(tmpdir(), "davit-restore-"));
  onTestFinished(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

function chainTo(last: number, branch = "a", from: EpochHistory = []): EpochHistory {
  const rest = Array.from({ length: last - from.length }, (_, at) => from.length + at + 1);
  return [...from, ...rest.map((epoch) => ({ epoch, nonce: `${epoch}${branch}` }))];
}

/** Writes the data directory of a coordinator that has one node and has started with these epochs. */
async function writeData(dataDir: string, chain: EpochHistory, nodeFields: Partial<Node> = {}): Promise<void> {
  const { store } = await openStore({ dataDir, clock: CLOCK });
  for (const epoch of chain) await store.beginEpoch(epoch);
  const side = new CoordinatorSide(keys, chain, agentWith(keys).clock);
  const { kid, publicJwk, privateJwk } = keys.issuer;
  const changes: readonly Change[] = [
    {
      op: "put",
      kind: "cluster",
      record: { id: CLUSTER_ID as never, name: "default", createdAtMs: 0, addressPool: "10.210.0.0/16" },
    },
    { op: "put", kind: "node", record: { ...side.node, ...nodeFields } },
    {
      op: "put",
      kind: "issuerKey",
      record: { id: kid, publicJwk, encryptedPrivateJwk: encrypt(SECRET, privateJwk), createdAtMs: 0 },
    },
  ];
  await store.commit({ epoch: chain.length, atMs: 0, changes, preconditions: [], events: [], audit: [] });
  await store.close();
  writeFileSync(join(dataDir, "secret.key"), SECRET, { mode: 0o600 });
}

async function backupOf(chain: EpochHistory): Promise<UnpackedBackup> {
  const dataDir = folder();
  await writeData(dataDir, chain);
  const { store, snapshot } = await openStore({ dataDir, clock: CLOCK });
  const { bytes, revision } = await snapshot();
  await store.close();
  const about = { davitVersion: "1", createdAt: "2026-01-31T00:00:00Z", clusterId: CLUSTER_ID, epoch: 1, revision };
  return await unpackBackup([(await packBackup(about, { "davit.db": bytes, "secret.key": SECRET })).bytes]);
}

/** Returns an agent that runs a task and has accepted these epochs. */
async function nodeAfter(chain: EpochHistory, listStoredImages?: AgentWorld["listStoredImages"]): Promise<AgentWorld> {
  const world = await Object.assign(agentWith(keys), { listStoredImages }).start();
  const side = new CoordinatorSide(keys, chain, world.clock);
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  const { opening } = side.connect(world);
  const session = await opening;
  session.sendAssignments();
  await world.clock.advance(3_000);
  session.close("the machine is gone");
  await world.clock.advance(7_000);
  return world;
}

/** Returns a restorer that reaches this node. Without one, no node responds. */
function restorerFor(world: AgentWorld | undefined, changes: Partial<RestorerInput> = {}): Restorer {
  return createRestorer({
    clock: world?.clock ?? agentWith(keys).clock,
    random: createSystemRandom(),
    nextRunTime: createNextRunCalculator(),
    hasher: createHasher(),
    files: { open: (dataDir) => openStore({ dataDir, clock: CLOCK }), replace: replaceStoreData },
    openNodeConnections: () => ({
      close: () => undefined,
      dialer: {
        openControlStream: async () => {
          if (world === undefined) throw new Error("no answer");
          const link = createLink();
          world.core.accept(link.agent);
          return link.coordinator;
        },
      },
    }),
    ...changes,
  });
}

/** Starts the coordinator's next epoch from this data. Throws if the node rejects it. */
async function startWith(dataDir: string, world: AgentWorld): Promise<void> {
  const { store } = await openStore({ dataDir, clock: CLOCK });
  const { epochHistory } = await store.load();
  const next = { epoch: (epochHistory.at(-1)?.epoch ?? 0) + 1, nonce: "restored" };
  await store.beginEpoch(next);
  await store.close();
  await new CoordinatorSide(keys, [...epochHistory, next], world.clock).connect(world).opening;
}

describe("davit restore", () => {
  test("after a backup is restored into a new directory, a node accepts the restored coordinator even if the node has seen later coordinator epochs", async () => {
    const world = await nodeAfter(chainTo(4));
    const dataDir = join(folder(), "new");
    const backup = await backupOf(chainTo(2));
    const prepared = await restorerFor(world).prepare({ dataDir, backup, force: false });
    expect(prepared.preview.nodes).toMatchObject([{ name: "n1", taskCount: 1, problem: "" }]);
    expect(await prepared.finish()).toBeUndefined();
    expect(readdirSync(dataDir).toSorted()).toEqual(["davit.db", "lock", "secret.key"]);
    await startWith(dataDir, world);
    expect(world.engine.running).toHaveLength(1);
    expect(world.createCalls).toBe(1);
  });

  test("when the coordinator's disk is reverted to a snapshot, running a restore without a backup file makes nodes accept the coordinator, even after several starts", async () => {
    const world = await nodeAfter(chainTo(4));
    const dataDir = folder();
    await writeData(dataDir, chainTo(6, "b", chainTo(2)));
    await expect(startWith(dataDir, world)).rejects.toMatchObject({ code: "forked_history" });
    const prepared = await restorerFor(world).prepare({ dataDir, force: false });
    await prepared.finish();
    await startWith(dataDir, world);
  });

  test("a coordinator restore lists the pushed images that exist only on a node, and saves the list for `davit status`", async () => {
    const reference = `davit.invalid/app:1-${"b".repeat(32)}`;
    const world = await nodeAfter(chainTo(2), async () => [reference]);
    const push = { reference, name: "app:1", stack: "shop", pushedAtMs: 1 };
    await world.core.imagePushes.record([push, { ...push, reference: "removed" }]);
    await world.core.imagePushes.record([], [reference]);
    expect(await world.core.imagePushes.list()).toEqual([push]);
    const dataDir = folder();
    const prepared = await restorerFor(world).prepare({ dataDir, backup: await backupOf(chainTo(2)), force: false });
    expect(prepared.preview.notes.join()).toContain("davit image push app:1 --stack shop");
    await prepared.finish();
    const { store } = await openStore({ dataDir, clock: CLOCK });
    const { state } = await store.load();
    await store.close();
    expect(clusterOf(state).restore).toMatchObject({ missing: [{ reference }], uncheckedNodes: [] });
  });

  test.each(["fails", "hangs"])(
    "a node whose Docker %s still reports its tasks during a coordinator restore",
    async (fault) => {
      const world: AgentWorld = await nodeAfter(chainTo(2), () => {
        if (fault === "fails") return Promise.reject(new Error("Docker is down"));
        queueMicrotask(() => void world.clock.advance(4_000));
        return new Promise(() => undefined);
      });
      const backup = await backupOf(chainTo(2));
      const prepared = await restorerFor(world).prepare({ dataDir: folder(), backup, force: false });
      await prepared.discard();
      expect(prepared.preview.nodes).toMatchObject([{ taskCount: 1 }]);
      expect(prepared.preview.notes.join()).toContain("did not list their images: n1");
    },
  );

  test("a restore is refused while another coordinator is connected to the nodes, unless it is forced", async () => {
    const world = await agentWith(keys).start();
    const opening = new CoordinatorSide(keys, chainTo(3), world.clock).connect(world).opening;
    await opening;
    await world.clock.advance(10);
    const dataDir = join(folder(), "new");
    const backup = await backupOf(chainTo(2));
    // Time advances only while the restorer waits for the lease to expire.
    const clock = {
      nowMs: () => world.clock.nowMs(),
      bootMs: () => world.clock.bootMs(),
      bootId: () => "boot",
      after: () => ({ cancel: () => undefined }),
      sleep: (delayMs: number) => world.clock.advance(delayMs),
    };
    expect(await refusal(restorerFor(world, { clock }).prepare({ dataDir, backup, force: false }))).toMatchObject({
      code: "conflict",
      message: expect.stringContaining("connected to n1"),
    });
    expect(existsSync(dataDir)).toBe(false);
    const prepared = await restorerFor(world).prepare({ dataDir, backup, force: true });
    await prepared.finish();
    await startWith(dataDir, world);
  });

  test("a restore is not refused because an edge node still has the lease of the previous coordinator", async () => {
    const world = await agentWith(keys).start();
    await new CoordinatorSide(keys, chainTo(3), world.clock).connect(world).opening;
    await world.clock.advance(10);
    const dataDir = folder();
    await writeData(dataDir, chainTo(2), EDGE_FIELDS);
    const prepared = await restorerFor(world).prepare({ dataDir, force: false });
    expect(prepared.preview.nodes).toMatchObject([{ name: "n1", problem: "" }]);
    await prepared.finish();
    await startWith(dataDir, world);
  });

  test("a restore waits at most 15 s for an edge node", async () => {
    const { clock } = agentWith(keys);
    const dataDir = folder();
    await writeData(dataDir, chainTo(2), EDGE_FIELDS);
    const openControlStream = (): Promise<never> => {
      queueMicrotask(() => void clock.advance(15_000));
      return new Promise(() => undefined);
    };
    const connections = {
      close: () => undefined,
      dialer: { openControlStream },
    };
    const restorer = restorerFor(undefined, { clock, openNodeConnections: () => connections });
    const prepared = await restorer.prepare({ dataDir, force: false });
    await prepared.discard();
    expect(prepared.preview.nodes).toMatchObject([{ problem: "it did not answer within 15 s" }]);
  });

  test("a coordinator restore replaces newer data only when forced, keeps the replaced files, and detects when the backup has already been restored", async () => {
    const dataDir = folder();
    await writeData(dataDir, chainTo(3));
    const backup = await backupOf(chainTo(2));
    const restorer = restorerFor(undefined);
    expect(await refusal(restorer.prepare({ dataDir, backup, force: false }))).toMatchObject({
      code: "out_of_sequence",
      message: expect.stringContaining("newer than the backup"),
    });
    const kept = await (await restorer.prepare({ dataDir, backup, force: true })).finish();
    expect(readdirSync(kept ?? "").toSorted()).toEqual(["davit.db", "secret.key"]);
    expect(await refusal(restorer.prepare({ dataDir, backup, force: false }))).toMatchObject({
      code: "already_exists",
    });
  });

  test("a coordinator restore that is discarded before it finishes leaves no data directory behind", async () => {
    const dataDir = join(folder(), "new");
    const backup = await backupOf(chainTo(2));
    await (await restorerFor(undefined).prepare({ dataDir, backup, force: false })).discard();
    expect(existsSync(dataDir)).toBe(false);
  });

  test("when a restore is interrupted while moving files into place, a second run finishes it", async () => {
    const backup = await backupOf(chainTo(2));
    for (const left of [[], ["secret.key"], ["restoring/davit.db"], ["secret.key", "restoring/davit.db"]]) {
      const world = await nodeAfter(chainTo(3));
      const dataDir = folder();
      mkdirSync(join(dataDir, "restoring"));
      for (const name of left) writeFileSync(join(dataDir, name), SECRET);
      await (await restorerFor(world).prepare({ dataDir, backup, force: false })).finish();
      await startWith(dataDir, world);
      expect(world.core.isConnected).toBe(true);
    }
  });

  test("a restore reports a database that is damaged or from a newer davit, and changes nothing", async () => {
    const backup = await backupOf(chainTo(1));
    const bytes = backup.files.get("davit.db") ?? new Uint8Array();
    const newer = join(folder(), "davit.db");
    writeFileSync(newer, bytes);
    const database = new Database(newer);
    database.exec("INSERT INTO migration (version, name, hash) VALUES (999, 'later', 'x')");
    database.close();
    const changed = { "is damaged": bytes.slice(0, 20_000), "written by a newer davit": await Bun.file(newer).bytes() };
    for (const [problem, content] of Object.entries(changed)) {
      const dataDir = join(folder(), "new");
      const files = new Map([...backup.files, ["davit.db", content] as const]);
      const refused = refusal(restorerFor(undefined).prepare({ dataDir, backup: { ...backup, files }, force: false }));
      expect(await refused).toMatchObject({ code: "storage_failed", message: expect.stringContaining(problem) });
      // The database worker may still be shutting down, so an empty folder may remain.
      const left = existsSync(dataDir) ? readdirSync(dataDir, { recursive: true }) : [];
      expect(left.filter((name) => name !== "restoring")).toEqual([]);
    }
  });
});

test("an agent refuses to send its stored state to a client whose token was signed by another issuer", async () => {
  const world = await nodeAfter(chainTo(1));
  const stranger = { ...keys, issuer: (await createKeys()).issuer };
  const side = new CoordinatorSide(stranger, chainTo(1), world.clock);
  const link = createLink();
  world.core.accept(link.agent);
  const token = await side.trust.storedStateToken(side.node, "nonce", undefined);
  link.coordinator.send({ type: "storedStateRequest", token, offset: 0 });
  await new Promise<void>((resolve) => link.coordinator.onClose(() => resolve()));
  expect(link.agent.sent.map(({ type }) => type)).toEqual(["challenge", "refuse"]);
  expect(side.node.id).toBe(NODE_ID);
});
