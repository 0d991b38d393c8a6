// Tests that volume backups and restores finish, however often the coordinator is killed and restarted.

import { randomBytes } from "node:crypto";
import fc from "fast-check";
import { expect, test } from "vitest";
import { volumeBackupView } from "../../../src/api/volumes/volume-backups.ts";
import { createSecretEncrypter } from "../../../src/auth/secret-values.ts";
import { decrypt } from "../../../src/auth/encryption.ts";
import { NodeSlots } from "../../../src/coordinator/volumes/node-slots.ts";
import type { BackupTarget } from "../../../src/coordinator/volumes/repository-client.ts";
import { VolumeBackupController } from "../../../src/coordinator/volumes/volume-backup-controller.ts";
import { ensureDefaultPassword } from "../../../src/core/commands/volumes/backup-secrets.ts";
import { promoteVolumeReplica } from "../../../src/core/commands/volumes/promote-volume-replica.ts";
import { createToken } from "../../../src/core/commands/tokens.ts";
import { deployStack } from "../../../src/core/commands/stacks/deploy-stack.ts";
import { hasProtectedBackups } from "../../../src/core/backups/holds.ts";
import {
  backUpVolume,
  cancelRestore,
  restoreVolume,
  verifyBackup,
} from "../../../src/core/commands/volumes/volume-backups.ts";
import { completeTransfer, cancelTransfer } from "../../../src/core/commands/volumes/transfer-stages.ts";
import { importVolume, moveVolume } from "../../../src/core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "../../../src/core/commands/volumes/volumes.ts";
import { type Snapshot, type VolumeBackup, PASSWORD_SECRET } from "../../../src/core/model/volume-backup.ts";
import { applyChanges, type State, type World } from "../../../src/core/model/world.ts";
import { blockVolumesUntilReported } from "../../../src/core/restore/block-volumes.ts";
import { Shop } from "../../core/commands/shop-with-data.ts";
import { commandContext } from "../../fakes/command-context.ts";
import { controllerContext } from "../../fakes/controller-context.ts";
import { FakeClock } from "../../fakes/fake-clock.ts";
import { serviceOf, stackOf } from "../../fakes/stacks.ts";
import { pinFrom } from "../../fakes/pins.ts";

/** The outcome of the next call to a node: it succeeds, or the coordinator dies before it receives the result. */
type CallOutcome = "works" | "dies";

const KEY = new Uint8Array(randomBytes(32));

class Scenario {
  readonly shop = new Shop();
  readonly clock = new FakeClock();
  readonly done: string[] = [];
  readonly passwords = new Set<string | undefined>();
  readonly addedPasswords: string[] = [];
  /** The folders in which a repository exists, and what the last restore has read. */
  readonly repositories = new Set<string>();
  readonly snapshots: Snapshot[] = [];
  refusesEmpty = false;
  readsAllFiles: boolean | undefined;
  volumeBytes = 5;
  fileCounts: { readonly files?: number; readonly unchangedFiles?: number } = {};
  hasAppliedRetention = false;
  keep = {};
  keptIds: readonly string[] = [];
  listingError = "unable to open config file";
  restoredFrom: BackupTarget | undefined;
  restoredSnapshot = "";
  foreignSnapshot: Snapshot | undefined;
  download = Promise.resolve();
  upload = Promise.resolve();
  readonly #fates: CallOutcome[];
  readonly context = controllerContext(this.clock, this.shop.world);
  #part: VolumeBackupController;

  constructor(fates: readonly CallOutcome[]) {
    this.#fates = [...fates];
    this.#part = this.#start();
  }

  worldOf = (state: State): World => ({ ...this.shop.world.world(), state });

  #start(): VolumeBackupController {
    const call = async (what: string, secrets: Readonly<Record<string, string>>): Promise<void> => {
      this.done.push(what);
      this.passwords.add(secrets["RESTIC_PASSWORD"]);
      if (this.#fates.shift() !== "dies") return;
      this.#part.stop();
      this.#part = this.#start();
      await new Promise(() => undefined);
    };
    const part = new VolumeBackupController(this.context, {
      slots: new NodeSlots(),
      commandContext: () => commandContext(this.clock.nowMs()),
      decrypt: (encrypted) => decrypt(KEY, encrypted),
      onRestoreEnded: () => undefined,
      recoveryKey: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE",
      newPassword: (name) => createSecretEncrypter(KEY)(name, new Uint8Array(randomBytes(8))),
      restic: {
        requireInstalled: () => Promise.reject(new Error("restic is not installed")),
        createRepository: async ({ repository }) => {
          if ("path" in repository) this.repositories.add(repository.path);
        },
        backUp: async (
          { secrets },
          { retentionPolicy, refuseIfEmpty, keepsAllUntilMs, recoveryPasswords = [], readsAllFiles, heldUntilMs },
        ) => {
          this.snapshots.push({ id: `a${this.snapshots.length}`, atMs: this.clock.nowMs(), bytes: 5 });
          this.refusesEmpty = refuseIfEmpty;
          this.readsAllFiles = readsAllFiles;
          this.keptIds = this.snapshots
            .filter(({ atMs }) => atMs <= (keepsAllUntilMs ?? -Infinity))
            .map(({ id }) => id);
          this.addedPasswords.push(...recoveryPasswords);
          await call("backup", secrets);
          await this.upload;
          this.hasAppliedRetention = heldUntilMs({ bytes: this.volumeBytes, ...this.fileCounts }) < Infinity;
          this.keep = this.hasAppliedRetention ? retentionPolicy : {};
          return {
            snapshot: this.snapshots.at(-1)?.id ?? "",
            bytes: this.volumeBytes,
            ...this.fileCounts,
            hasRecoveryPassword: true,
            ...(this.foreignSnapshot && { foreignSnapshot: this.foreignSnapshot }),
            addedBytes: 5,
            warnings: [],
            notes: [],
          };
        },
        restore: async (target, _volume, snapshot) => {
          this.restoredSnapshot = snapshot;
          this.restoredFrom = target;
          await this.download;
          await call("restore", target.secrets);
          return { id: "aa", atMs: 0 };
        },
        listSnapshots: async ({ repository }) => {
          if ("path" in repository && this.repositories.has(repository.path)) return this.snapshots;
          throw new Error(this.listingError);
        },
        verify: ({ signal }) =>
          new Promise((_, reject) => signal?.addEventListener("abort", () => reject(new Error("aborted")))),
      },
    });
    queueMicrotask(() => part.start());
    return part;
  }

  list(mayInstall: boolean): Promise<readonly unknown[]> {
    const [node] = this.shop.world.state.node.values();
    return this.#part.listSnapshots(this.record.id, node?.id ?? expect.fail("no node"), { mayInstall });
  }

  get record(): VolumeBackup {
    return [...this.shop.world.state.volumeBackup.values()][0] ?? expect.fail("no record");
  }

  get warnings(): readonly string[] | undefined {
    const { state } = this.shop.world;
    return volumeBackupView(state, state.volume.get(this.record.id) ?? expect.fail("no volume"))?.warnings;
  }

  /** Requests a backup and returns its error, or "" if it succeeds. */
  async backUp(options: { readonly repository?: string; readonly force?: true } = {}): Promise<string> {
    this.shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf: this.worldOf, ...options }));
    await this.run();
    return this.record.lastFailures?.backup?.message ?? "";
  }

  /** Runs until no backup or restore is pending. Returns false if that does not happen. */
  async run(): Promise<boolean> {
    for (let turn = 0; turn < 30; turn++) {
      await this.clock.advance(70_000);
      const [record] = this.shop.world.state.volumeBackup.values();
      if (record !== undefined && record.run === undefined) return true;
    }
    return false;
  }
}

test("after the coordinator is killed, it repeats an interrupted volume backup or restore with the same password, but never a finished one", async () => {
  const fates = fc.array(fc.constantFrom<CallOutcome>("works", "dies"), { maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(fates, async (given) => {
      const story = new Scenario(given);
      const { shop, worldOf } = story;
      for (let turn = 0; turn < 2; turn++) {
        shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf }));
        expect(await story.run()).toBe(true);
      }
      shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
      expect(await story.run()).toBe(true);
      expect(shop.world.state.volumeTransfer.size).toBe(1);
      expect(story.passwords.size).toBe(1);
      expect([...new Set(story.done)]).toEqual(["backup", "restore"]);
      const deaths = given.slice(0, story.done.length).filter((fate) => fate === "dies").length;
      expect(story.done.length).toBe(3 + deaths);
    }),
    { seed: 5, numRuns: 20 },
  );
});

test("only the first backup after a failed trial restore reads all files again", async () => {
  const story = new Scenario([]);
  const { shop, worldOf, clock } = story;
  const backUp = async (): Promise<boolean | undefined> => {
    await clock.advance(1_000);
    shop.run(backUpVolume({ ref: "data", repository: "/old", worldOf }));
    await story.run();
    return story.readsAllFiles;
  };
  expect(await backUp()).toBe(false);
  const { volumeBackup } = shop.world.state;
  const lastFailures = { verify: { atMs: clock.nowMs(), message: "ledger differs" } };
  for (const record of volumeBackup.values()) volumeBackup.set(record.id, { ...record, lastFailures });
  expect([await backUp(), await backUp()]).toEqual([true, false]);
});

/** Makes a backup to /old, changes the volume's repository to `configured`, and restores. */
async function restoreAfterChange(configured: string, existing: readonly string[]): Promise<Scenario> {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  shop.run(backUpVolume({ ref: "data", repository: "/old", worldOf }));
  await story.run();
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: configured } });
  story.repositories.clear();
  for (const path of existing) story.repositories.add(path);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  expect(await story.run()).toBe(true);
  return story;
}

test.each([
  ["/new", ["/old"], "/old"],
  ["typo:/new", ["/old"], "/old"],
  ["/new", ["/old", "/new"], "/old"],
  ["/new", ["/new"], "/new"],
])(
  "after a repository change, a volume restore tries the repository of the last backup first (new: %s, existing: %j, restored from: %s)",
  async (configured, existing, path) => {
    const { restoredFrom, context } = await restoreAfterChange(configured, existing);
    expect(restoredFrom?.repository).toMatchObject({ path });
    expect(restoredFrom?.lastBackup).toMatchObject({ otherRepository: path === "/old" ? undefined : "/old" });
    expect(context.events.map(({ message }) => message).join()).toContain("backup aa of volume data has arrived");
  },
);

test.each([
  ["/old", "/new"],
  ["/new", undefined],
])(
  "a restore looks for the newer backup that a node has reported, until the next backup (repository: %s)",
  async (path, otherRepository) => {
    const story = new Scenario([]);
    const { shop, worldOf } = story;
    await story.backUp({ repository: "/old" });
    const newerBackup = { repository: "/new", snapshot: "b1", atMs: story.clock.nowMs() };
    shop.world.state.volumeBackup.set(story.record.id, { ...story.record, newerBackup });
    const { volume } = shop.world.state;
    for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: path } });
    shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
    await story.run();
    expect(story.restoredFrom).toMatchObject({ repository: { path }, lastBackup: { snapshot: "b1", otherRepository } });
    shop.world.state.volumeTransfer.clear();
    await story.backUp({ repository: path, force: true });
    expect(story.record.newerBackup).toBeUndefined();
  },
);

test("when neither a volume's previous backup repository nor its new one can be read, the restore's error names both", async () => {
  const { context } = await restoreAfterChange("/new", []);
  expect(context.events.find(({ type }) => type === "volume.restore_failed")?.message).toMatch(
    /\/old \(has the last backup\): unable .*; \/new: unable/,
  );
});

test("the coordinator passes the period in which backups failed to a volume restore, even if davit 0.2.0 recorded the failure", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf }));
  await story.run();
  const { volumeBackup } = shop.world.state;
  const [record = expect.fail("no record")] = volumeBackup.values();
  volumeBackup.set(record.id, { ...record, lastFailures: { backup: { atMs: 77, message: "unreadable" } } });
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  const span = { fromMs: record.lastBackup?.atMs, untilMs: 77 };
  expect(story.restoredFrom?.failedBackups).toMatchObject({ lastCompleteSnapshotId: "a0", span });
});

/** Returns a new volume whose repository has a backup of an earlier volume with its name. */
function volumeAfterMistake(): Scenario {
  const story = new Scenario([]);
  story.snapshots.push({ id: "01d", atMs: story.clock.nowMs(), bytes: 5 });
  return story;
}

test("a new volume is not backed up to a repository with backups of an earlier volume of the same name, unless the user passes --force", async () => {
  const story = volumeAfterMistake();
  for (let turn = 0; turn < 2; turn++)
    expect(await story.backUp()).toMatch(
      /has 1 backup of an earlier volume named data.*restore data --from \/mnt.*--force/,
    );
  expect(story.done).toEqual([]);
  expect(await story.backUp({ force: true })).toBe("");
  expect(story.refusesEmpty).toBe(false);
  expect(await story.backUp()).toBe("");
  expect(story.refusesEmpty).toBe(true);
});

test.each([
  ["is backed up once its restore is complete", completeTransfer, /^$/],
  [
    "is still not backed up if its restore was cancelled",
    (id: never) => cancelTransfer(id, "cancelled"),
    /earlier volume named data/,
  ],
])(
  "a new volume whose backup repository already has backups needs a completed restore before its first backup (case: the volume %s)",
  async (_, finish, expected) => {
    const story = volumeAfterMistake();
    const { shop, worldOf } = story;
    await story.backUp();
    shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
    await story.run();
    // The refusal must not make the recent backup look like one that failed.
    expect(story.restoredFrom?.failedBackups?.span).toBeUndefined();
    for (const id of shop.world.state.volumeTransfer.keys()) shop.run(finish(id as never));
    expect(await story.backUp()).toMatch(expected);
  },
);

test("backups continue without asking for confirmation in a repository that davit 0.2.0 used, or that the user has moved", async () => {
  const story = new Scenario([]);
  await story.backUp();
  const { ownedRepositories: _own, ...released } = story.record;
  story.shop.world.state.volumeBackup.set(released.id, released);
  expect([await story.backUp(), await story.backUp({ repository: "/moved" })]).toEqual(["", ""]);
});

test("a volume that starts empty after the user gave up its data is not backed up to the repository with its earlier backups", async () => {
  const story = new Scenario([]);
  await story.backUp();
  story.shop.remove(story.shop.dataNode);
  story.shop.forget();
  expect(await story.backUp()).toContain("the volume is new");
});

test("after `volume forget --node` gives up a volume's data on its current node, the volume counts as new and is not backed up to its existing repository", async () => {
  const story = new Scenario([]);
  await story.backUp();
  story.shop.run(abandonVolumeData({ ref: "data", node: story.shop.dataNode, isConnected: () => true }));
  expect(await story.backUp()).toContain("the volume is new");
});

test("after a volume has lost most of its data, no old backups of the volume are removed until the user agrees", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  const backUp = async (bytes: number, options = {}): Promise<unknown> => {
    story.volumeBytes = bytes;
    await story.backUp(options);
    return [story.hasAppliedRetention, story.warnings?.join()];
  };
  for (const bytes of [100, 60]) expect(await backUp(bytes)).toEqual([true, undefined]);
  for (const bytes of [5, 200]) expect(await backUp(bytes)).toEqual([false, expect.stringContaining("--snapshot a1")]);
  for (const options of [{ force: true }, {}]) expect(await backUp(100, options)).toEqual([true, undefined]);
});

test.each([
  ["no loss", [100, 100]],
  ["an earlier loss", [1_000, 100]],
])("a forced backup removes no old backups if it finds a new loss of data after %s was reported", async (_, sizes) => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  for (const bytes of sizes) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.volumeBytes = 5;
  for (const options of [{ force: true } as const, {}]) {
    await story.backUp(options);
    expect(story.hasAppliedRetention).toBe(false);
    expect(story.warnings).toEqual([expect.stringContaining("--snapshot a1")]);
  }
  await story.backUp({ force: true });
  expect([story.hasAppliedRetention, story.warnings]).toEqual([true, undefined]);
});

test("the warning about a loss of data ends with the restore that it advises", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  expect(story.warnings).toEqual([expect.stringContaining("--snapshot a0")]);
  shop.run(restoreVolume({ ref: "data", snapshot: "00a0", worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  expect(story.warnings).toBeUndefined();
});

test("after a volume has lost most of its data, a backup to a new repository or without `keep` does not re-enable the removal of old backups", async () => {
  const story = new Scenario([]);
  const { volume } = story.shop.world.state;
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.snapshots.length = 0;
  for (const backup of [{ repository: "/other", keep: { last: 1 } }, { repository: "/mnt" }]) {
    for (const one of volume.values()) volume.set(one.id, { ...one, backup });
    expect(await story.backUp({ repository: backup.repository })).toBe("");
  }
  keepOnlyLastBackup(story);
  await story.backUp();
  expect(story.hasAppliedRetention).toBe(false);
});

test("a `keep` that is added after a loss of data does not remove the backup from before that loss", async () => {
  const story = new Scenario([]);
  for (const bytes of [100, 5, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
    expect(story.warnings).toBeUndefined();
  }
  keepOnlyLastBackup(story);
  await story.backUp();
  expect([story.hasAppliedRetention, story.warnings]).toEqual([false, [expect.stringContaining("--snapshot a0")]]);
});

function finishTransfers({ shop }: Scenario): void {
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
}

test("a volume restore clears the warning that the volume has lost most of its data, and the earlier backups are still kept", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf: story.worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  story.volumeBytes = 100;
  await story.backUp();
  expect([story.warnings, story.keptIds]).toEqual([undefined, ["a0", "a1"]]);
});

const CHANGES_OF_DATA: Readonly<Record<string, (story: Scenario) => void>> = {
  "a promotion": ({ shop, record: { id }, worldOf }) => {
    shop.world.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: shop.other, snapshotAtMs: 1 });
    shop.world.lose(shop.dataNode);
    shop.run(promoteVolumeReplica("data", worldOf));
  },
  "an import": ({ shop, worldOf }) => shop.run(importVolume({ ref: "data", worldOf })),
  "the loss of the backups' record": ({ shop }) => shop.world.state.volumeBackup.clear(),
};

test.each(Object.keys(CHANGES_OF_DATA))(
  "after %s, the earlier backups are kept until the user forces a backup after davit has named them",
  async (change) => {
    const story = new Scenario([]);
    keepOnlyLastBackup(story);
    for (let count = 0; count < 2; count++) await story.backUp();
    CHANGES_OF_DATA[change]?.(story);
    finishTransfers(story);
    for (const options of [{ force: true } as const, {}]) {
      expect([await story.backUp(options), story.keptIds]).toEqual(["", ["a0", "a1"]]);
      expect(story.context.events.at(-1)?.message).toContain(
        "backup a1 and older ones may have data that the volume lacks",
      );
    }
    for (const options of [{ force: true } as const, {}])
      expect([await story.backUp(options), story.keptIds]).toEqual(["", []]);
  },
);

test("the retention policy still removes old backups after a volume move", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  await story.backUp();
  shop.run(moveVolume({ ref: "data", node: shop.other, worldOf }));
  finishTransfers(story);
  expect([await story.backUp(), story.keptIds]).toEqual(["", []]);
});

test.each([false, true])(
  "the backups of davit 0.2.0 are kept until the user agrees, because it did not record a change of the data (moved since: %s)",
  async (isMoved) => {
    const story = new Scenario([]);
    const { shop, worldOf } = story;
    keepOnlyLastBackup(story);
    await story.backUp();
    const { origin: _origin, ...lastBackup } = story.record.lastBackup ?? expect.fail("no backup");
    shop.world.state.volumeBackup.set(story.record.id, { ...story.record, lastBackup });
    if (isMoved) shop.run(moveVolume({ ref: "data", node: shop.other, worldOf }));
    finishTransfers(story);
    for (let count = 0; count < 2; count++) expect([await story.backUp(), story.keptIds]).toEqual(["", ["a0"]]);
    expect(isProtected(story)).toBe(false);
    expect([await story.backUp({ force: true }), story.keptIds]).toEqual(["", []]);
  },
);

function isProtected({ shop: { world } }: Scenario): boolean {
  return [...world.state.volume.values()].some((volume) => hasProtectedBackups(world.state, volume));
}

test("backups count as protected from the moment of a restore until the user lets them go", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  await story.backUp();
  expect(isProtected(story)).toBe(false);
  story.shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf: story.worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  expect(isProtected(story)).toBe(true);
  await story.backUp();
  expect(isProtected(story)).toBe(true);
  await story.backUp({ force: true });
  expect(isProtected(story)).toBe(false);
});

test.each([
  ["ab".repeat(32), 2],
  ["chosen by a user", 1],
])(
  "a backup repository gets the recovery key's password once, and the default password only if davit 0.2.0 generated the repository's password (%s)",
  async (text, added) => {
    const story = new Scenario([]);
    const value = createSecretEncrypter(KEY)(PASSWORD_SECRET, Buffer.from(text));
    story.shop.run((state, context) => ensureDefaultPassword(state, value, context));
    for (let count = 0; count < 2; count++) await story.backUp();
    expect(story.addedPasswords).toHaveLength(added);
  },
);

function keepOnlyLastBackup({ shop }: Scenario): void {
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: "/mnt", keep: { last: 1 } } });
}

test("after nearly all files of a volume are rewritten, old backups are kept until the user confirms, and continued rewrites need no new confirmation", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  const backUp = async (unchangedFiles: number, options = {}): Promise<unknown> => {
    story.fileCounts = { files: 100, unchangedFiles };
    await story.backUp(options);
    return [story.hasAppliedRetention, story.warnings?.join()];
  };
  for (const count of [0, 10]) expect(await backUp(count)).toEqual([true, undefined]);
  for (const count of [9, 100, 0])
    expect(await backUp(count)).toEqual([false, expect.stringContaining("--snapshot a1")]);
  for (const options of [{ force: true }, {}]) expect(await backUp(0, options)).toEqual([true, undefined]);
});

test("a folder whose dumps are all rewritten before every backup does not stop the removal of old backups", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  story.fileCounts = { files: 20, unchangedFiles: 0 };
  for (let count = 0; count < 3; count++) await story.backUp();
  expect([story.hasAppliedRetention, story.warnings]).toEqual([true, undefined]);
});

test("the first backup of a restored volume removes no old backups if the volume has lost most of its data since the restore", async () => {
  const story = volumeAfterMistake();
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  expect(await story.backUp()).toContain("the volume is new");
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
  story.volumeBytes = 1;
  expect(await story.backUp()).toBe("");
  expect(story.hasAppliedRetention).toBe(false);
  expect(story.warnings?.join()).toContain("--snapshot 01d");
});

/** Sets the volume's repository as a deployment does, and returns the obstacles that are known a minute later. */
async function obstaclesAfterDeployment(story: Scenario, repository: string): Promise<string> {
  const { state } = story.shop.world;
  const [stored = expect.fail("no volume")] = state.volume.values();
  const volume = { ...stored, backup: { repository } };
  state.volume.set(volume.id, volume);
  await story.clock.advance(60_000);
  return volumeBackupView(state, volume)?.obstacles?.join() ?? "";
}

test.each([
  ["Stat: Access Denied.", true],
  ["Stat: The AWS Access Key Id you provided does not exist in our records.", true],
  ["Stat: The specified key does not exist.", false],
  ["Stat: The specified bucket does not exist", false],
  ["Lstat: file does not exist", false],
  ["stat /mnt/data/config: no such file or directory", false],
])(
  "a deployment reports an unreadable backup repository, but not one that does not exist yet (error: '%s', reported: %s)",
  async (reason, isReported) => {
    const story = new Scenario([]);
    story.listingError = `Fatal: unable to open config file: ${reason}`;
    expect(await obstaclesAfterDeployment(story, "/mnt")).toBe(
      isReported ? `/mnt cannot be read: ${story.listingError}` : "",
    );
    expect([story.repositories.size, story.shop.world.state.secret.size]).toEqual([0, 0]);
  },
);

test("a failed check of a backup repository is cleared when the settings change or a later check succeeds", async () => {
  const story = new Scenario([]);
  story.repositories.add("/good");
  expect(await obstaclesAfterDeployment(story, "/bad")).toContain("/bad cannot be read");
  expect(await obstaclesAfterDeployment(story, "/good")).toBe("");
  expect(await obstaclesAfterDeployment(story, "/bad")).toContain("/bad cannot be read");
  story.repositories.add("/bad");
  await story.clock.advance(900_000);
  expect(await obstaclesAfterDeployment(story, "/bad")).toBe("");
});

test("a backup repository is checked again when the volume has changed its node", async () => {
  const story = new Scenario([]);
  story.listingError = "repository does not exist";
  await story.backUp();
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
  story.repositories.clear();
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
  story.shop.run(moveVolume({ ref: "data", worldOf: story.worldOf }));
  finishTransfers(story);
  expect(await obstaclesAfterDeployment(story, "/mnt")).toMatch(/^\/mnt cannot be read.*NODE:\/mnt$/);
});

test("when a new volume's repository contains earlier backups, davit reports this soon after the deployment, until the user decides what to do", async () => {
  const story = volumeAfterMistake();
  story.repositories.add("/mnt");
  expect(await obstaclesAfterDeployment(story, "/mnt")).toContain("has 1 backup of an earlier volume named data");
  expect(story.context.events.map(({ type }) => type)).toEqual(["secret.created", "volume.backup_blocked"]);
  await story.backUp({ force: true });
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
});

test.each([
  ["a forced backup", (story: Scenario) => story.backUp({ force: true })],
  [
    "a deployment",
    ({ shop }: Scenario) => {
      const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "data" })]);
      const backup = { repository: "/mnt", keep: { last: 1 } };
      return shop.run(deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, backup })) }));
    },
  ],
])(
  "after a coordinator restore, the `keep` setting removes no backups until %s confirms the removal",
  async (_, confirm) => {
    const story = new Scenario([]);
    const { state } = story.shop.world;
    keepOnlyLastBackup(story);
    await story.backUp();
    const { changes } = blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] });
    applyChanges(
      state,
      changes.filter(({ kind }) => kind === "volumeBackup"),
    );
    for (let round = 0; round < 2; round++) {
      await story.backUp();
      expect([story.keep, story.warnings]).toEqual([{}, [expect.stringContaining("was restored")]]);
    }
    await confirm(story);
    expect(story.warnings).toBeUndefined();
    await story.backUp();
    expect([story.keep, story.warnings]).toEqual([{ last: 1 }, undefined]);
  },
);

test("listing backups fails on a node without restic if the request does not allow installing restic", async () => {
  const story = new Scenario([]);
  await story.backUp();
  await expect(story.list(false)).rejects.toThrow("restic is not installed");
  expect(await story.list(true)).toHaveLength(1);
});

test("a volume's first backup to a node's folder fails if another volume's backups have disappeared from that folder, unless the user forces it", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  const repository = "n2:/srv/backups";
  expect(await story.backUp({ repository })).toBe("");
  shop.run(deployStack(stackOf("wiki", [serviceOf("wiki", "db", { replicas: 1, volume: "pages" })])));
  shop.settle();
  story.repositories.clear();
  story.listingError = "unable to open config file: Lstat: file does not exist";
  shop.run(backUpVolume({ ref: "pages", repository, worldOf }));
  await story.run();
  expect(story.context.events.at(-1)?.message).toContain("no longer has the backups of data");
  expect(story.repositories.size).toBe(0);
  shop.run(backUpVolume({ ref: "pages", repository, force: true, worldOf }));
  await story.run();
  expect(story.context.events.at(-1)?.type).toBe("volume.backed_up");
});

test.each([
  ["n1:/srv", true],
  ["/srv", true],
  ["n2:/srv", false],
])("a backup to %s says whether it is on the volume's own node: %s", async (repository, isOnOwnNode) => {
  const story = new Scenario([]);
  await story.backUp({ repository });
  expect(story.context.events.at(-1)?.message.includes("both are lost with that node")).toBe(isOnOwnNode);
});

test("a volume backup reports the other nodes that have separate data of the volume, which the backup does not include", async () => {
  const story = new Scenario([]);
  const { shop, context } = story;
  await story.backUp();
  expect(context.events.at(-1)?.message).not.toContain("separate data");
  const pin = shop.pin ?? expect.fail("no pin");
  shop.world.state.volumePin.set(
    pin.id,
    pinFrom({
      ...pin,
      nodeIds: [shop.dataNode, shop.other],
      tiedNodeIds: [shop.dataNode],
    }),
  );
  await story.backUp();
  expect(context.events.at(-1)?.message).toContain("only the data on n1, not the separate data on n2");
});

test("a restore does not wait for the end of a trial restore", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  shop.run(verifyBackup({ ref: "data", worldOf }));
  await story.run();
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  expect([story.restoredSnapshot, story.record.lastFailures]).toEqual(["latest", undefined]);
});

test("cancelling a restore aborts its download, and a download that still completes replaces no data", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  const { promise, resolve } = Promise.withResolvers<void>();
  story.download = promise;
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  expect([await story.run(), story.restoredFrom?.signal?.aborted]).toEqual([false, false]);
  shop.run(cancelRestore("data"));
  await story.run();
  expect(story.restoredFrom?.signal?.aborted).toBe(true);
  resolve();
  await story.run();
  expect([shop.world.state.volumeTransfer.size, story.record.lastFailures]).toEqual([0, undefined]);
});

test("later backups keep the backup of another cluster that one of them has found, and all older ones", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  await story.backUp();
  story.foreignSnapshot = { id: "f0", atMs: story.clock.nowMs() - 1 };
  story.snapshots.push(story.foreignSnapshot);
  await story.backUp({ force: true });
  story.foreignSnapshot = undefined;
  await story.backUp();
  expect(story.keptIds).toEqual(["a0", "f0"]);
  await story.backUp({ force: true });
  expect(story.keptIds).toEqual([]);
});

test("the stacks of a confined token make four backups on a node at a time, and delay no other stack's", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  const { promise, resolve } = Promise.withResolvers<void>();
  story.upload = promise;
  shop.run(createToken({ name: "ci", role: "deployer", stack: "pr*", confined: true }));
  for (const ref of [...shop.addVolumes(3, "pr1"), ...shop.addVolumes(3, "pr2"), "data"])
    shop.run(backUpVolume({ ref, repository: "/mnt", force: true, worldOf }));
  const runs = () => [...shop.world.state.volumeBackup.values()].flatMap(({ run }) => run ?? []);
  await story.run();
  expect(story.done.filter((step) => step === "backup")).toHaveLength(5);
  expect(runs().filter(({ message }) => message === "n1 is busy with 4 other backups")).toHaveLength(2);
  resolve();
  for (let turn = 0; turn < 10; turn++) await story.clock.advance(70_000);
  expect(runs()).toEqual([]);
});

test("a restore does not wait for backups that hang", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  story.upload = new Promise(() => undefined);
  for (const ref of shop.addVolumes(17, "blog"))
    shop.run(backUpVolume({ ref, repository: "/mnt", force: true, worldOf }));
  await story.run();
  expect(story.done.filter((step) => step === "backup")).toHaveLength(1 + 16);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  expect(story.restoredFrom).toBeDefined();
});

test("a restore that is requested during a backup takes the backup before, and the running one removes none", async () => {
  const story = new Scenario([]);
  const { shop, worldOf, clock } = story;
  await story.backUp();
  const upload = Promise.withResolvers<void>();
  story.upload = upload.promise;
  shop.run(backUpVolume({ ref: "data", worldOf }));
  await clock.advance(70_000);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  upload.resolve();
  await story.run();
  expect([story.snapshots.length, story.restoredSnapshot, story.hasAppliedRetention]).toEqual([2, "a0", false]);
});

test.each([
  [1, false],
  [25, true],
])("backups remove old ones only from a day after a failed restore on (%s h)", async (hours, removes) => {
  const story = new Scenario([]);
  await story.backUp();
  const lastFailures = { restore: { atMs: story.clock.nowMs() - hours * 3_600_000, message: "no space" } };
  story.shop.world.state.volumeBackup.set(story.record.id, { ...story.record, lastFailures });
  await story.backUp();
  expect(story.hasAppliedRetention).toBe(removes);
});
