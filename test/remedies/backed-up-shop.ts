// Serves a cluster whose volume shop_data is on n1 and has its backups on n2. The backup controller is real, and works on
// a repository in memory.

import { expect, onTestFinished } from "vitest";
import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import type { ResticClient } from "#coordinator/volumes/clients/restic-client.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeBackupController } from "#coordinator/volumes/volume-backup-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import type { BackupSpec } from "#core/model/services/service-spec.ts";
import type { Snapshot, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { expectRemedyEnds, paste, type PasteOptions, problemsOf } from "./owner.ts";

export class BackedUpShop {
  readonly serving: Serving;
  /** Undefined while the repository does not exist. */
  snapshots: Snapshot[] | undefined;
  /** While this is set, each access to the repository fails with it. */
  error: string | undefined;
  volumeBytes = 100;
  restoredSnapshot: string | undefined;
  #backupCount = 0;
  readonly #clock: FakeClock;
  readonly #controller: VolumeBackupController;

  static async deploy(settings: Partial<BackupSpec> = {}): Promise<BackedUpShop> {
    const shop = new BackedUpShop(await serve());
    const { backend, client } = shop.serving;
    backend.model.node("n1");
    const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })]);
    const backup = { repository: "n2:/srv/kept", keep: { last: 5 }, ...settings };
    await deploy(client, { ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, backup })) });
    backend.run(10_000);
    backend.model.node("n2");
    return shop;
  }

  constructor(serving: Serving) {
    this.serving = serving;
    const { backend } = serving;
    this.#clock = new FakeClock(0, backend.model.nowMs);
    const context = controllerContext(this.#clock, backend.model);
    const queue = { ...context.queue, commit: backend.mutate.bind(backend) as typeof context.queue.commit };
    this.#controller = new VolumeBackupController(
      { ...context, queue },
      {
        slots: new NodeSlots(),
        commandContext: () => commandContext(this.#clock.nowMs()),
        restic: this.#restic(),
        decrypt: () => btoa("password"),
        recoveryKey: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE",
        newPassword: (name) => backend.encryptSecret(name, Buffer.from("password")),
        onRestoreEnded: () => undefined,
      },
    );
    Object.assign(backend, { volumeSnapshots: this.#listSnapshots });
    this.#controller.start();
    onTestFinished(() => this.#controller.stop());
  }

  readonly #listSnapshots: Serving["backend"]["volumeSnapshots"] = ({ id }, nodeId) =>
    this.#controller.listSnapshots(id, nodeId);

  #restic(): ResticClient {
    const open = (): Snapshot[] => {
      if (this.error !== undefined) throw new DavitError("conflict", this.error);
      if (this.snapshots !== undefined) return this.snapshots;
      throw new DavitError("unavailable", "Fatal: unable to open config file: Lstat: file does not exist");
    };
    return {
      requireInstalled: async () => undefined,
      readFiles: () => expect.fail("no remedy reads single files"),
      createRepository: async () => void (this.snapshots ??= []),
      listSnapshots: async () => [...open()],
      verify: async () => ({ files: open().length, bytes: 1 }),
      restore: async (_target, _volume, snapshot) => {
        const atMs = open().at(-1)?.atMs ?? 0;
        this.restoredSnapshot = snapshot;
        return { id: snapshot, atMs };
      },
      backUp: async (_target, { refuseIfEmpty }) => {
        const [snapshot, bytes] = [`aaa${++this.#backupCount}`, this.volumeBytes];
        if (refuseIfEmpty && bytes === 0) throw new DavitError("conflict", "it is empty", { kind: "backup_refused" });
        open().push({ id: snapshot, atMs: this.#clock.nowMs(), bytes });
        return { snapshot, bytes, addedBytes: bytes, warnings: [], notes: [], hasRecoveryPassword: true };
      },
    };
  }

  /** Skips this time, and then lets the controller work for a minute. */
  async work(skippedMs = 0): Promise<void> {
    const { backend } = this.serving;
    const { nodeStatus, volumeTransfer } = backend.model.state;
    for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, protocol: PROTOCOL_VERSION });
    this.#clock.stepWall(backend.model.nowMs + skippedMs - this.#clock.nowMs());
    this.#controller.wake();
    for (let second = 0; second < 60; second++) await this.#clock.advance(1_000);
    backend.model.nowMs = this.#clock.nowMs();
    for (const { id } of volumeTransfer.values()) await backend.mutate(completeTransfer(id));
  }

  run(command: string): Promise<string> {
    return paste(this.serving, `davit ${command}`, { work: () => this.work() });
  }

  expectRemedyEnds(kind: Parameters<typeof expectRemedyEnds>[1], options: PasteOptions = {}): Promise<string> {
    return expectRemedyEnds(this.serving, kind, { work: () => this.work(), answers: ["y"], ...options });
  }

  async problemKinds(): Promise<readonly string[]> {
    return (await problemsOf(this.serving)).filter(({ subject }) => subject.kind === "volume").map(({ kind }) => kind);
  }

  async view(): Promise<VolumeBackupView> {
    return (await this.serving.client("GET /v1/volumes/{ref}", { ref: "shop_data" })).backup ?? {};
  }

  changeRecord(change: (record: VolumeBackup) => VolumeBackup): void {
    const { volumeBackup } = this.serving.backend.model.state;
    for (const record of volumeBackup.values()) volumeBackup.set(record.id, change(record));
  }

  /** Adds a node named n2 with a new ID, as a join does. */
  rejoin(): void {
    const { model } = this.serving.backend;
    const node = model.state.node.get(model.node("rejoined")) ?? expect.fail("no node");
    model.state.node.set(node.id, { ...node, name: "n2" });
  }
}
