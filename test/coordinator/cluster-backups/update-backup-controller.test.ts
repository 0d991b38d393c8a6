// Tests when the backup before an update waits or fails, and that old backups are removed around it.

import { expect, onTestFinished, test } from "vitest";
import type { ClusterBackupClient } from "#coordinator/cluster-backups/client.ts";
import { UpdateBackupController } from "#coordinator/cluster-backups/update-backup-controller.ts";
import { writeIndex } from "#coordinator/cluster-backups/write-index.ts";
import { clusterTargetOf } from "#coordinator/volumes/backup-targets.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { INDEX_LABEL, indexTags } from "#core/backups/cluster/repository.ts";
import { requestBackup } from "#core/commands/backups/cluster-settings.ts";
import { isAnswered, updateSnapshotsOf } from "#core/commands/backups/update-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { BackedUpCluster, composeStack, on, REPOSITORY } from "#test/fakes/backed-up-cluster.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const KEYS = { decrypt: (text: string) => text, recoveryKey: "key" };
const NEW_CODE = { stack: "shop", code: ["v2"], images: [] };
const LIVE = { db: { "x-davit": { backup: { repository: "/mnt/own", pause: false } } } };

/** Stands in for the nodes. Each operation takes the time that `takesMs` has for it. */
function setUp(takesMs: { open?: number; listRepository?: number; createSnapshot?: number } = {}) {
  const model = new BackedUpCluster().compose("shop", { db: on("n1", "db:/db") }, LIVE);
  model.setBackup();
  const clock = new FakeClock();
  const context = controllerContext(clock, model);
  const repository = {
    listing: [] as ListedSnapshot[],
    removed: [] as string[],
    signals: [] as AbortSignal[],
    isRemoving: false,
    report: (_progress: BackupProgress): void => undefined,
  };
  const wait = async (name: keyof typeof takesMs) => takesMs[name] && (await clock.sleep(takesMs[name]));
  const operations = {
    listRepository: () => wait("listRepository").then(() => repository.listing),
    createSnapshot: () => wait("createSnapshot").then(() => ({ snapshot: "made", bytes: 1, warnings: [] })),
    removeSnapshots: ({ snapshots }: { snapshots: string[] }) => repository.removed.push(...snapshots),
  };
  const client = {
    inspect: async () => ({ kind: "folder", diskBytes: 1, isEmpty: false }),
    open: async ({ signal, onProgress }: { signal?: AbortSignal; onProgress?: typeof repository.report }) => {
      if (onProgress) repository.report = onProgress;
      if (signal) repository.signals.push(signal);
      await wait("open");
      return { run: async (name: keyof typeof operations, input: never) => operations[name](input) };
    },
    store: async (_: unknown, tags: string[]) => {
      repository.listing = [...repository.listing, { id: "index", atMs: 0, label: INDEX_LABEL, tags }];
      return "index";
    },
  } as unknown as ClusterBackupClient;
  const controller = new UpdateBackupController(context, {
    ...KEYS,
    client,
    slots: new NodeSlots(),
    isRemovingBackups: () => repository.isRemoving,
    commandContext: () => commandContext(clock.nowMs(), "update"),
    store: { prepareImage: () => Promise.reject(new Error("no such image")) },
  });
  controller.start();
  onTestFinished(() => controller.stop());
  const after = async (ms: number) => (await clock.advance(ms), await clock.advance(0), controller.attemptOf("shop"));
  /** Ends a nightly run in a repository that has these snapshots, and returns those that it removes. */
  const removedByRun = async (...ids: string[]): Promise<readonly string[]> => {
    repository.listing = ids.map((id) => ({ id, atMs: 0, label: "shop_db", tags: [] }));
    model.apply(requestBackup(false));
    const [node = expect.fail("no node")] = model.state.node.values();
    await writeIndex({
      client,
      queue: context.queue,
      blobs: { read: () => expect.fail("there is no image"), hasLayersOf: () => false },
      encryptedState: async () => new Uint8Array(),
      run: { id: model.backup.run?.id ?? "", repository: REPOSITORY },
      targetOf: (label) => clusterTargetOf({ ...KEYS, state: model.state }, model.backup, node, label),
      list: async () => repository.listing,
      onStep: () => undefined,
      unrecordedSnapshots: () => controller.unrecordedSnapshots,
      nowMs: () => model.nowMs,
    });
    return repository.removed.splice(0);
  };
  const update = () =>
    model.update(deployStack(composeStack("shop", { db: { ...on("n1", "db:/db"), image: "db:v2" } }, LIVE)));
  return { model, controller, repository, after, removedByRun, update };
}

const MADE = { trouble: undefined, entry: { data: [{ snapshot: "made" }] } };

test.each([
  ["listRepository", 59_000, MADE],
  ["listRepository", 70_000, { trouble: "the repository has not answered for 60 s", entry: undefined }],
  ["createSnapshot", 1_790_000, MADE],
  ["createSnapshot", 1_810_000, { trouble: "it has made no progress for 30 minutes", entry: undefined }],
])("a backup whose step %s takes %i ms ends with %j", async (step, takesMs, result) => {
  const { controller, after } = setUp({ [step]: takesMs });
  controller.begin(NEW_CODE);
  expect(await after(takesMs + 1_000)).toMatchObject(result);
});

test("a backup waits as long as it makes progress", async () => {
  const { controller, after, repository } = setUp({ createSnapshot: 3_000_000 });
  controller.begin(NEW_CODE);
  await after(1_500_000);
  repository.report({ doneBytes: 1, totalBytes: 2 });
  expect(await after(1_501_000)).toMatchObject(MADE);
});

test.each([
  [20_000, MADE],
  [40_000, { trouble: expect.stringContaining("does not answer") }],
])("a backup whose node reconnects after %i ms ends with %j", async (awayMs, result) => {
  const { controller, after, model } = setUp();
  const ids = [...model.state.node.values()].map(({ id }) => id);
  for (const id of ids) model.presence.set(id, "silent");
  controller.begin(NEW_CODE);
  expect((await after(1_000))?.waitsFor).toContain("does not answer");
  await after(awayMs);
  for (const id of ids) model.presence.set(id, "ready");
  expect(await after(2_000)).toMatchObject(result);
});

test("a backup waits for the removal of old backups, which locks the repository", async () => {
  const { controller, after, repository } = setUp();
  repository.isRemoving = true;
  controller.begin(NEW_CODE);
  expect([(await after(3_000_000))?.waitsFor, repository.signals]).toEqual(["old backups are being removed", []]);
  repository.isRemoving = false;
  expect(await after(1_000)).toMatchObject(MADE);
});

test("a second update joins the running backup, and its end cancels the work on the nodes", async () => {
  const { controller, after, repository } = setUp({ createSnapshot: 600_000 });
  controller.begin(NEW_CODE);
  await after(60_000);
  controller.begin(NEW_CODE);
  expect([(await after(0))?.ageMs, new Set(repository.signals).size]).toEqual([undefined, 1]);
  controller.end("shop");
  expect([await after(0), [...new Set(repository.signals)].map(({ aborted }) => aborted)]).toEqual([undefined, [true]]);
});

test("a result serves an update for 30 s, and is forgotten after an hour", async () => {
  const { controller, after } = setUp();
  controller.begin(NEW_CODE);
  await controller.waitFor("shop", 1_000);
  expect([isAnswered(await after(30_000)), isAnswered(await after(1))]).toEqual([true, false]);
  expect(await after(3_600_000)).toBeUndefined();
});

test("a result is forgotten when the stack gets other versions", async () => {
  const { controller, update, after } = setUp();
  controller.begin(NEW_CODE);
  await controller.waitFor("shop", 1_000);
  update();
  expect(await after(0)).toBeUndefined();
});

test("the backup fails if another cluster writes to the repository", async () => {
  const { controller, repository } = setUp();
  const tags = indexTags([], { writerId: "other", runId: "run", snapshots: [] });
  repository.listing = [{ id: "index", atMs: 0, label: INDEX_LABEL, tags }];
  controller.begin(NEW_CODE);
  await controller.waitFor("shop", 1_000);
  expect(controller.attemptOf("shop")).toMatchObject({
    entry: undefined,
    trouble: expect.stringContaining("another cluster"),
  });
});

test("a nightly run removes nothing while an update is backed up, and then spares its snapshots", async () => {
  const { controller, after, removedByRun } = setUp({ createSnapshot: 5_000 });
  controller.begin(NEW_CODE);
  expect(await removedByRun("stray", "made")).toEqual([]);
  await after(5_000);
  expect(await removedByRun("stray", "made")).toEqual(["stray"]);
});

test("a nightly run spares the backup before an update for a week, and then removes only that", async () => {
  const { model, update, removedByRun } = setUp();
  const nightly = model.backUp().backup.stacks[0]?.entry?.data[0]?.snapshot ?? expect.fail("no backup");
  const [snapshot = expect.fail("no backup")] = updateSnapshotsOf(update().state);
  expect(await removedByRun(nightly, snapshot, "stray")).toEqual(["stray"]);
  model.nowMs += 7 * 86_400_000;
  expect(await removedByRun(nightly, snapshot)).toEqual([snapshot]);
});
