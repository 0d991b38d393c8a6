// Tests when state backups are sent to nodes: soon after a change, at a limited rate, and a last time at shutdown.

import { describe, expect, test } from "vitest";
import { MIN_BACKUP_INTERVAL_MS, StateBackupController } from "#coordinator/state-backups/state-backup-controller.ts";
import type { PackedBackup } from "#core/model/cluster/backup.ts";
import type { Change, Node } from "#core/model/records.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const SERVICE_CHANGE = { op: "delete", kind: "service", id: "s" } as const satisfies Change;
const STATUS_CHANGE = { op: "delete", kind: "taskStatus", id: "t" } as const satisfies Change;

class BackupFixture {
  readonly clock = new FakeClock();
  readonly world = new WorldModel();
  readonly sent: string[] = [];
  readonly full = new Set<string>();
  connected: readonly Node[];
  revision = 1;
  #listener: (changes: readonly Change[], revision: number) => void = () => undefined;
  readonly copies: StateBackupController;

  constructor() {
    this.world.node("n1");
    this.world.node("n2");
    this.connected = [...this.world.state.node.values()];
    const context = controllerContext(this.clock, this.world);
    const onCommit: typeof context.queue.onCommit = (listener) => {
      this.#listener = (changes, revision) => listener(changes, revision, []);
      return () => undefined;
    };
    const observed = { ...context, queue: { ...context.queue, onCommit } };
    this.copies = new StateBackupController(observed, {
      createBackup: async () => this.#backup(),
      encrypt: (_, bytes) => bytes,
      eligibleNodes: () => this.connected,
      send: async ({ name }, file) => {
        if (this.full.has(name)) throw new Error("its disk is almost full");
        this.sent.push(`${name} ${Number(file.split("-")[2]?.split(".")[0])}`);
      },
    });
    this.copies.start();
  }

  #backup(): PackedBackup {
    const about = { format: 1, davitVersion: "1", createdAt: "2026-01-31T00:00:00Z", clusterId: "c", epoch: 1 };
    return { manifest: { ...about, revision: this.revision, files: {} }, bytes: new Uint8Array(10) };
  }

  commit(change: Change): void {
    this.#listener([change], ++this.revision);
  }

  /** Returns the backups that were sent since the last call. */
  takeSent(): readonly string[] {
    return this.sent.splice(0);
  }
}

describe("state backups", () => {
  test("the coordinator sends a backup of its state to every node at startup, then only after changes and at most every two minutes", async () => {
    const sending = new BackupFixture();
    await sending.clock.advance(20_000);
    expect(sending.takeSent()).toEqual(["n1 1", "n2 1"]);
    await sending.clock.advance(10 * MIN_BACKUP_INTERVAL_MS);
    expect(sending.takeSent()).toEqual([]);
    sending.commit(SERVICE_CHANGE);
    await sending.clock.advance(20_000);
    expect(sending.takeSent()).toEqual(["n1 2", "n2 2"]);
    for (let second = 0; second < 300; second++) {
      sending.commit(SERVICE_CHANGE);
      await sending.clock.advance(1_000);
    }
    expect(sending.takeSent()).toHaveLength(4);
  });

  test("status reports from nodes do not trigger a backup of the coordinator's state", async () => {
    const sending = new BackupFixture();
    await sending.clock.advance(20_000);
    sending.takeSent();
    sending.commit(STATUS_CHANGE);
    await sending.clock.advance(MIN_BACKUP_INTERVAL_MS * 2);
    expect(sending.takeSent()).toEqual([]);
  });

  test("a node that connects late also gets a backup of the coordinator's state, and a write that fails on a full disk is reported and retried", async () => {
    const sending = new BackupFixture();
    const all = sending.connected;
    sending.connected = all.slice(0, 1);
    sending.full.add("n1");
    await sending.clock.advance(20_000);
    expect(sending.takeSent()).toEqual([]);
    expect(sending.copies.list()).toEqual([{ node: "n1", problem: "its disk is almost full" }, { node: "n2" }]);
    sending.full.clear();
    sending.connected = all;
    await sending.clock.advance(20_000);
    expect(sending.takeSent()).toEqual(["n1 1", "n2 1"]);
    expect(sending.copies.list()[0]).toEqual({ node: "n1", at: "2026-01-31T00:00:00Z", sizeBytes: 10 });
  });

  test("a coordinator that stops sends a final state backup with the latest changes", async () => {
    const sending = new BackupFixture();
    await sending.clock.advance(20_000);
    sending.takeSent();
    sending.commit(SERVICE_CHANGE);
    await sending.copies.flush();
    expect(sending.takeSent()).toEqual(["n1 2", "n2 2"]);
    await sending.clock.advance(MIN_BACKUP_INTERVAL_MS * 2);
    await settle();
    expect(sending.takeSent()).toEqual([]);
  });
});

test("the list of state backups leaves out edge nodes, which never get one", () => {
  const { world, copies } = new BackupFixture();
  world.edgeNode("pi1", "shop");
  expect(copies.list().map(({ node }) => node)).toEqual(["n1", "n2"]);
});
