// Defines a test fixture: the real volume backup controller with a fake restic client, in a coordinator that can be
// killed at any call.

import { randomBytes } from "node:crypto";
import { expect } from "vitest";
import { volumeBackupView } from "#api/views/volumes/backup-views.ts";
import { decrypt } from "#auth/encryption.ts";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeBackupController } from "#coordinator/volumes/volume-backup-controller.ts";
import { type BackUpInput, backUpVolume } from "#core/commands/backups/volume-backups.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import type { Snapshot, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import type { State, World } from "#core/model/world.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

/** The outcome of the next call to a node: it succeeds, or the coordinator dies before it receives the result. */
export type CallOutcome = "works" | "dies";

export const KEY = new Uint8Array(randomBytes(32));

export class Scenario {
  readonly shop = new Shop();
  readonly clock = new FakeClock();
  readonly done: string[] = [];
  readonly passwords = new Set<string | undefined>();
  readonly addedPasswords: string[] = [];
  /** The folders in which a repository exists, and what the last restore has read. */
  readonly repositories = new Set<string>();
  readonly snapshots: Snapshot[] = [];
  /** The secrets of each attempt to create or list a repository. */
  readonly logins: Pick<BackupTarget, "repository" | "secrets">[] = [];
  loginError: string | undefined;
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
        readFiles: async function* ({ node }) {
          yield Buffer.from(node.name);
          return "read";
        },
        createRepository: async ({ repository, secrets }) => {
          this.logins.push({ repository, secrets });
          if (this.loginError !== undefined) throw new Error(this.loginError);
          if ("path" in repository) this.repositories.add(repository.path);
        },
        backUp: async (
          { secrets, onProgress },
          { retentionPolicy, refuseIfEmpty, keepsAllUntilMs, recoveryPasswords = [], readsAllFiles, heldUntilMs },
        ) => {
          this.snapshots.push({ id: `a${this.snapshots.length}`, atMs: this.clock.nowMs(), bytes: 5 });
          this.refusesEmpty = refuseIfEmpty;
          onProgress?.({ doneBytes: 2, totalBytes: 5 });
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
        listSnapshots: async ({ repository, secrets }) => {
          this.logins.push({ repository, secrets });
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

  get controller(): VolumeBackupController {
    return this.#part;
  }

  get record(): VolumeBackup {
    return [...this.shop.world.state.volumeBackup.values()][0] ?? expect.fail("no record");
  }

  get warnings(): readonly string[] | undefined {
    const { state } = this.shop.world;
    return volumeBackupView(state, state.volume.get(this.record.id) ?? expect.fail("no volume"))?.warnings;
  }

  /** Requests a backup and returns its error, or "" if it succeeds. */
  async backUp(options: Omit<BackUpInput, "ref" | "worldOf"> = {}): Promise<string> {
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

/** Returns a new volume whose repository has a backup of an earlier volume with its name. */
export function volumeAfterMistake(): Scenario {
  const story = new Scenario([]);
  story.snapshots.push({ id: "01d", atMs: story.clock.nowMs(), bytes: 5 });
  return story;
}

export function finishTransfers({ shop }: Scenario): void {
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
}
