// Makes the backups of volumes, tries them, and restores them. Each run is found anew from the state, and may be cut off and done again. So a
// coordinator that starts in the middle continues.

import { accessTo, backupSecrets, keepPassword, PASSWORD_SECRET } from "../../core/commands/backup-secrets.ts";
import type { CommandContext } from "../../core/commands/command.ts";
import {
  backupPlace,
  type BackupStage,
  nextDueMs,
  stageOfBackup,
  startDueBackups,
} from "../../core/commands/due-backups.ts";
import {
  backupArrived,
  backupMade,
  backupOf,
  repositoryOf,
  runFailed,
  runWaits,
  backupVerified,
} from "../../core/commands/volume-backups.ts";
import { DavitError, type ErrorCode, reasonOf } from "../../core/model/errors.ts";
import type { NodeId, VolumeId } from "../../core/model/ids.ts";
import type { Volume } from "../../core/model/records.ts";
import type { SecretValue } from "../../core/model/secret.ts";
import type { BackupRun } from "../../core/model/volume-backup.ts";
import type { State, World } from "../../core/model/world.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Draft } from "../commit-queue.ts";
import { Chores } from "./chores.ts";
import type { BackupPlace, ResticHosts, Snapshot } from "./restic-hosts.ts";

/** Schedules are looked at so often, however far away their next time is: the clock may be set. */
const LOOK_EVERY_MS = 30_000;
const SHORTEST_WAIT_MS = 1_000;
/** Errors that come again, however often one tries. */
const FINAL: ReadonlySet<ErrorCode> = new Set(["invalid_input", "conflict", "not_found", "not_supported", "in_use"]);

type Build = (state: State) => Draft & { readonly result: void };

export type VolumeBackupsInput = {
  readonly state: () => State;
  readonly worldOf: (state: State) => World;
  readonly commit: (build: Build) => Promise<unknown>;
  /** Calls back after each commit and each change of presence. */
  readonly onChange: (listener: () => void) => () => void;
  readonly clock: Clock;
  readonly log: Log;
  readonly context: () => CommandContext;
  readonly hosts: ResticHosts;
  readonly unseal: (sealed: string) => string;
  /** A password that nobody has had before, sealed as a secret of this name. */
  readonly newPassword: (name: string) => SecretValue;
};

export class VolumeBackups {
  readonly #input: VolumeBackupsInput;
  readonly #ignore: () => void;
  readonly #chores: Chores;
  #timer: Timer | undefined;
  #isStarting = false;
  #isStopped = false;

  constructor(input: VolumeBackupsInput) {
    this.#input = input;
    this.#chores = new Chores(input.clock, () => this.#work());
    this.#ignore = input.onChange(() => {
      if (nextDueMs(input.state(), 0) === 0) this.start();
      else this.#work();
    });
  }

  /** Starts what is due, and looks again when the next backup is. */
  start(): void {
    if (this.#isStopped) return;
    const { clock, commit, log, state, worldOf, context } = this.#input;
    const { nowMs, nextTick, newId } = context();
    const startDue = startDueBackups({ worldOf, nowMs, nextTick, newId });
    if (!this.#isStarting && startDue(state()).changes.length > 0) {
      this.#isStarting = true;
      void commit(startDue)
        .catch((error: unknown) => log.warn("cannot start backups that are due", { reason: reasonOf(error) }))
        .finally(() => (this.#isStarting = false));
    }
    this.#work();
    const delayMs = Math.min(LOOK_EVERY_MS, nextDueMs(state(), nowMs) - nowMs);
    this.#timer?.cancel();
    this.#timer = clock.after(Math.max(SHORTEST_WAIT_MS, delayMs), () => this.start());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#ignore();
    this.#chores.stop();
  }

  /** The backups that a volume has now, read through a node. */
  async snapshots(volumeId: VolumeId, nodeId: NodeId): Promise<readonly Snapshot[]> {
    const { state, worldOf, hosts } = this.#input;
    const stage = backupPlace(worldOf(state()), backupOf(state(), volumeId), nodeId, "read");
    if (stage.kind !== "go") throw new DavitError("unavailable", `list the backups: ${stage.why}`);
    return await hosts.snapshots(this.#placeOf(stage));
  }

  /** One run of a volume at a time: they would wait for each other anyway. */
  #work(): void {
    if (this.#isStopped) return;
    const world = this.#input.worldOf(this.#input.state());
    for (const record of world.state.volumeBackup.values()) {
      const { id, run } = record;
      if (run === undefined) continue;
      const stage = stageOfBackup(world, record, run);
      if (stage.kind !== "wait") this.#chores.start(id, () => this.#carry(id, run, stage));
      else if (run.message !== stage.why) this.#input.commit(runWaits(id, run.id, stage.why)).catch(() => undefined);
    }
  }

  async #carry(id: VolumeId, run: BackupRun, stage: BackupStage): Promise<boolean> {
    const { commit, log, clock } = this.#input;
    try {
      if (stage.kind !== "go") throw new DavitError("conflict", stage.why);
      await this.#do(run, stage);
      return true;
    } catch (error) {
      if (this.#isStopped) return true;
      const message = reasonOf(error);
      log.warn("a backup of a volume failed", { volume: id, work: run.kind, reason: message });
      const isFinal = error instanceof DavitError && FINAL.has(error.code);
      await commit(runFailed({ id, runId: run.id, nowMs: clock.nowMs() }, message, isFinal)).catch(() => undefined);
      return this.#input.state().volumeBackup.get(id)?.run?.id !== run.id;
    }
  }

  async #do(run: BackupRun, stage: Extract<BackupStage, { kind: "go" }>): Promise<void> {
    const { commit, hosts, clock, state, worldOf, context, newPassword } = this.#input;
    const { volume } = stage;
    const record = backupOf(state(), volume.id);
    if (run.kind === "backup" && volume.backup?.password === undefined) {
      const value = newPassword(PASSWORD_SECRET);
      await commit((now) => keepPassword(now, value, context()));
    }
    const place = this.#placeOf(stage);
    const ending = (): { id: VolumeId; runId: BackupRun["id"]; nowMs: number } => {
      return { id: volume.id, runId: run.id, nowMs: clock.nowMs() };
    };
    const bytes = record.last?.bytes ?? 0;
    if (run.kind === "verify") {
      const passed = await hosts.verify(place, bytes);
      await commit(backupVerified({ ...ending(), ...passed }));
    } else if (run.kind === "restore") {
      await hosts.restore(place, run.snapshot ?? "latest", bytes);
      const isInContact = (id: NodeId): boolean => worldOf(state()).presence.get(id) === "ready";
      await commit(backupArrived(ending(), { isInContact, worldOf }, context()));
    } else {
      const repository = repositoryOf(volume, record) ?? "";
      const isNew = record.used?.repository !== repository;
      const made = await hosts.backUp(place, {
        ...optionsOf(volume),
        ...(isNew ? { newFormat: await hosts.newFormat([...state().node.values()]) } : {}),
      });
      const description = [`${mebibytes(made.addedBytes)} of ${mebibytes(made.bytes)} were new`, made.note];
      const told = description.filter((text) => text !== "").join("; ");
      const used = accessTo(repository, volume);
      await commit(backupMade({ ...ending(), ...made, used, description: told }));
    }
  }

  #placeOf({ node, volume, repository, repositoryNode }: Extract<BackupStage, { kind: "go" }>): BackupPlace {
    const { state, unseal } = this.#input;
    return { node, volume, repository, repositoryNode, secrets: backupSecrets(state(), volume, unseal) };
  }
}

function optionsOf({ backup }: Volume): Parameters<ResticHosts["backUp"]>[1] {
  const { keep = {}, service, before, after } = backup ?? {};
  return { service, before, after, keep: Object.entries(keep).map(([name, count]) => `--keep-${name}=${count}`) };
}

function mebibytes(bytes: number): string {
  return `${(bytes / 1_048_576).toFixed(1)} MiB`;
}
