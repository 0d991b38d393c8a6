// Tests which stacks a run of the cluster's backup saves at the same time.

import { expect, onTestFinished, test } from "vitest";
import type { ClusterBackupClient } from "#coordinator/cluster-backups/client.ts";
import { ClusterBackupController } from "#coordinator/cluster-backups/cluster-backup-controller.ts";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { INDEX_LABEL } from "#core/backups/cluster/repository.ts";
import { requestBackup } from "#core/commands/backups/cluster-settings.ts";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const STACKS = "abcde";

/** Five stacks with one volume each. `ownBackup` has further settings for the volume of stack c. */
function setUp(ownBackup: object = {}) {
  const model = new BackedUpCluster();
  for (const name of STACKS) {
    const backup = { repository: "/mnt/own", pause: false, ...(name === "c" && ownBackup) };
    model.compose(name, { db: on("n1", "db:/db") }, { db: { "x-davit": { backup } } });
  }
  model.setBackup();
  const clock = new FakeClock();
  const context = controllerContext(clock, model);
  const nodes = { large: "", failing: "" };
  const [listing, reading, together] = [[] as ListedSnapshot[], new Set<string>(), [] as string[]];
  const add = (label: string, tags: readonly string[]): string => {
    const id = `snapshot${listing.length}`;
    listing.push({ id, atMs: clock.nowMs(), label, tags });
    return id;
  };
  const createSnapshot = async (label: string) => {
    together.push([...reading.add(label.charAt(0))].join(""));
    // No two stacks end at the same time.
    await clock.sleep((STACKS.indexOf(label.charAt(0)) + 1) * 10_000);
    reading.delete(label.charAt(0));
    if (label === nodes.failing) throw new Error("read error");
    return { snapshot: add(label, []), bytes: 1, warnings: [] };
  };
  const client = {
    inspect: async (_: unknown, source: string) => ({ kind: "folder", diskBytes: source === nodes.large ? 1e9 : 1 }),
    open: async ({ sourceVolumeName }: BackupTarget) => ({
      run: async (name: string) => (name === "createSnapshot" ? await createSnapshot(sourceVolumeName) : [...listing]),
    }),
    store: async (_: unknown, tags: string[]) => {
      together.push(`index${[...reading].join("")}`);
      return add(INDEX_LABEL, tags);
    },
  } as unknown as ClusterBackupClient;
  const controller = new ClusterBackupController(context, {
    decrypt: (text) => text,
    recoveryKey: "key",
    client,
    slots: new NodeSlots(),
    commandContext: () => commandContext(clock.nowMs(), "backup"),
    blobs: { read: () => expect.fail("there is no image"), hasLayersOf: () => false },
    encryptedState: async () => new Uint8Array(),
    unrecordedSnapshots: () => undefined,
  });
  controller.start();
  onTestFinished(() => controller.stop());
  /** Returns the stacks that were being read as each one began, and as the index was written. */
  const run = async (): Promise<readonly string[]> => {
    model.apply(requestBackup(false));
    controller.wake();
    for (let turn = 0; turn < 200 && model.backup.run !== undefined; turn++) await clock.advance(1_000);
    expect(model.backup.run).toBeUndefined();
    return together.splice(0);
  };
  return { model, nodes, run };
}

test("stacks are saved one by one until they are known to be small, and then three at a time", async () => {
  const { run } = setUp();
  expect(await run()).toEqual(["a", "b", "c", "d", "e", "index"]);
  expect(await run()).toEqual(["a", "ab", "abc", "bcd", "cde", "index"]);
});

test.each([
  ["is large", "c_db", {}],
  ["runs a command", "", { before: "dump", pause: undefined }],
])("a stack that %s is saved alone", async (_, large, ownBackup) => {
  const { nodes, run } = setUp(ownBackup);
  nodes.large = large;
  await run();
  expect(await run()).toEqual(["a", "ab", "abd", "bde", "c", "index"]);
});

test("a small stack that fails is tried three times, and keeps its earlier backup while the others get new ones", async () => {
  const { model, nodes, run } = setUp();
  await run();
  const before = model.backup.stacks.map(({ entry }) => entry?.atMs);
  nodes.failing = "b_db";
  const begun = (await run()).map((stacks) => (stacks === "index" ? stacks : stacks.at(-1)));
  expect(begun.toSorted()).toEqual(["a", "b", "b", "b", "c", "d", "e", "index"]);
  expect(model.backup.stacks.map(({ failure, entry }, at) => failure ?? entry?.atMs !== before[at])).toEqual([
    true,
    "read error",
    true,
    true,
    true,
  ]);
  expect(model.backup.stacks[1]?.entry?.atMs).toBe(before[1]);
});
