// Tests that acknowledged commits are durable. It kills the writer at varying times, traces its system calls, truncates
// the write-ahead log and fills the disk.

import { execFileSync, spawn, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import type { Store } from "#ports/store.ts";
import { openStore } from "#store/open.ts";
import { StoreDatabase } from "#workers/store/store-database.ts";
import { PAIR } from "./durability-writer.ts";

const WRITER = join(import.meta.dirname, "durability-writer.ts");
const KILLS = Number(process.env["DAVIT_DURABILITY_ROUNDS"] ?? 200);
const made: string[] = [];
afterAll(() => {
  for (const dir of made) rmSync(dir, { recursive: true, force: true });
});

function newDir(): string {
  const dir = mkdtempSync(join(tmpdir(), "davit-durable-"));
  made.push(dir);
  return dir;
}

type WriterRun = { readonly loaded: readonly number[]; readonly acknowledged: number };

/** Starts a writer process and kills it `killAfterMs` after its first acknowledgement. */
function runAndKillWriter(dataDir: string, killAfterMs: number): Promise<WriterRun> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [WRITER, dataDir], { stdio: ["ignore", "pipe", "pipe"] });
    let said = "";
    let failed = "";
    let isToBeKilled = false;
    child.stderr.on("data", (data) => void (failed += String(data)));
    child.stdout.on("data", (data) => {
      said += String(data);
      if (isToBeKilled || !said.includes("ack ")) return;
      isToBeKilled = true;
      setTimeout(() => child.kill("SIGKILL"), killAfterMs);
    });
    child.on("error", reject);
    child.on("close", () => {
      if (!isToBeKilled) return reject(new Error(`the writer ended by itself: ${failed}`));
      const whole = said.split("\n").slice(0, -1);
      const loaded = whole[0]?.split(" ").slice(1).map(Number) ?? [];
      resolve({ loaded, acknowledged: Number(whole.findLast((line) => line.startsWith("ack "))?.split(" ")[1] ?? 0) });
    });
  });
}

/** Returns the index of the two paired records in the database, after checking that they are equal. */
function indexIn(dataDir: string): number {
  const database = new StoreDatabase(dataDir);
  const rows = new Map(database.load().records.map(([kind, records]) => [kind, records]));
  database.close();
  const logins = rows.get("registryLogin") as readonly { readonly id: string; readonly index: number }[];
  const [left, right] = PAIR.map((id) => logins.find((login) => login.id === id)?.index ?? 0);
  expect(left).toBe(right);
  return left ?? 0;
}

/** Commits until the disk is full. Returns the number of records stored. */
async function fill(store: Store): Promise<number> {
  let stored = 0;
  const fillUp = async (): Promise<void> => {
    for (let at = 1; at < 100; at++) {
      const record = { id: `login-${at}`, index: 1, username: "x".repeat(100_000), sealedPassword: "" };
      const changes = [{ op: "put", kind: "registryLogin", record }] as const;
      await store.commit({ epoch: 1, atMs: 1, changes, preconditions: [], events: [], audit: [] });
      stored = at;
    }
  };
  await expect(fillUp()).rejects.toMatchObject({
    code: "storage_failed",
    message: expect.stringMatching(/disk is full/),
  });
  return stored;
}

describe("durability of acknowledged commits", () => {
  test(`after the process is killed ${KILLS} times during writes, all acknowledged commits are intact and no unrequested commit appears`, async () => {
    const lanes = [newDir(), newDir()];
    const runLane = async (dataDir: string, kills: number): Promise<void> => {
      let acknowledged = 0;
      for (let kill = 0; kill < kills; kill++) {
        const lifetime = await runAndKillWriter(dataDir, (kill * 7) % 23);
        const [left = -1, right = -2] = lifetime.loaded;
        expect(left).toBe(right);
        expect(left).toBeGreaterThanOrEqual(acknowledged);
        // At most one commit was in flight at the kill, and one more acknowledgement may have been cut off in the pipe.
        expect(left).toBeLessThanOrEqual(acknowledged + 2);
        acknowledged = lifetime.acknowledged;
      }
      expect(indexIn(dataDir)).toBeGreaterThanOrEqual(acknowledged);
    };
    await Promise.all(lanes.map((dataDir) => runLane(dataDir, Math.ceil(KILLS / lanes.length))));
  }, 240_000);

  test("a commit is acknowledged only after the write-ahead log is synced, as strace shows", () => {
    const dir = newDir();
    const log = join(dir, "calls");
    const traced = ["-f", "-e", "trace=openat,pwrite64,fdatasync,fsync,write", "-o", log];
    const run = spawnSync("strace", [...traced, process.execPath, WRITER, join(dir, "data"), "25"], {
      encoding: "utf8",
    });
    if (run.error !== undefined) throw new Error(`strace is needed (apt-get install strace): ${run.error.message}`);
    expect(run.stdout).toContain("ack 25");
    const wal = new Set<string>();
    let isDirty = true;
    let acknowledgements = 0;
    for (const line of readFileSync(log, "utf8").split("\n")) {
      const opened = /openat\(.*davit\.db-wal".* = (\d+)$/.exec(line)?.[1];
      if (opened !== undefined) wal.add(opened);
      const [, call = "", fd = ""] = /(pwrite64|fdatasync|fsync|write)\((\d+)/.exec(line) ?? [];
      if (call === "pwrite64" && wal.has(fd)) isDirty = true;
      if ((call === "fdatasync" || call === "fsync") && wal.has(fd)) isDirty = false;
      if (call === "write" && fd === "1" && line.includes("ack ")) {
        acknowledgements += 1;
        expect(isDirty).toBe(false);
        isDirty = true;
      }
    }
    expect(wal.size).toBeGreaterThan(0);
    expect(acknowledgements).toBe(25);
  }, 60_000);

  test("when the write-ahead log is truncated at any point, the database recovers the commits up to that point", async () => {
    const dir = newDir();
    const source = join(dir, "source");
    const commits = 12;
    const { store } = await openStore({ dataDir: source, clock: { nowMs: () => 1 } });
    await store.beginEpoch({ epoch: 1, nonce: "n" });
    for (let index = 1; index <= commits; index++) {
      const changes = PAIR.map(
        (id) =>
          ({ op: "put", kind: "registryLogin", record: { id, index, username: "", sealedPassword: "" } }) as const,
      );
      await store.commit({ epoch: 1, atMs: 1, changes, preconditions: [], events: [], audit: [] });
    }
    const wal = join(source, "davit.db-wal");
    const pageBytes = readFileSync(wal).readUInt32BE(8);
    const frameBytes = 24 + pageBytes;
    const frames = Math.floor((statSync(wal).size - 32) / frameBytes);
    let before = 0;
    for (let frame = 0; frame <= frames; frame++) {
      for (const part of [0, Math.floor(frameBytes / 2)]) {
        const copy = join(dir, `cut-${frame}-${part}`);
        mkdirSync(copy);
        copyFileSync(join(source, "davit.db"), join(copy, "davit.db"));
        copyFileSync(wal, join(copy, "davit.db-wal"));
        truncateSync(join(copy, "davit.db-wal"), Math.min(32 + frame * frameBytes + part, statSync(wal).size));
        const found = indexIn(copy);
        expect(found).toBeGreaterThanOrEqual(before);
        before = found;
        rmSync(copy, { recursive: true });
      }
    }
    expect(before).toBe(commits);
    await store.close();
  }, 120_000);

  test("on a full disk a commit is rejected with a clear message, earlier commits stay, and commits resume once there is space", async () => {
    if (process.getuid?.() !== 0) throw new Error("this test mounts a small file system: run it as root");
    const dir = newDir();
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=3m", "davit-full", dir]);
    try {
      const { store } = await openStore({ dataDir: dir, clock: { nowMs: () => 1 } });
      await store.beginEpoch({ epoch: 1, nonce: "n" });
      const stored = await fill(store);
      expect(stored).toBeGreaterThan(0);
      expect((await store.load()).state.registryLogin.size).toBe(stored);
      // The same store accepts commits again as soon as there is space.
      const smaller = {
        op: "put",
        kind: "registryLogin",
        record: { id: "login-1", index: 2, username: "", sealedPassword: "" },
      } as const;
      execFileSync("mount", ["-o", "remount,size=6m", dir]);
      await store.commit({ epoch: 1, atMs: 1, changes: [smaller], preconditions: [], events: [], audit: [] });
      expect((await store.load()).state.registryLogin.get("login-1")?.index).toBe(2);
      await store.close().catch(() => undefined);
    } finally {
      execFileSync("umount", ["-l", dir]);
    }
  });

  test("acknowledged commits survive closing the store on a full disk", async () => {
    if (process.getuid?.() !== 0) throw new Error("this test mounts a small file system: run it as root");
    const dir = newDir();
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=3m", "davit-full", dir]);
    try {
      const { store } = await openStore({ dataDir: dir, clock: { nowMs: () => 1 } });
      await store.beginEpoch({ epoch: 1, nonce: "n" });
      const stored = await fill(store);
      await store.close().catch(() => undefined);
      execFileSync("mount", ["-o", "remount,size=6m", dir]);
      const again = await openStore({ dataDir: dir, clock: { nowMs: () => 1 } });
      expect((await again.store.load()).state.registryLogin.size).toBe(stored);
      await again.store.close();
    } finally {
      execFileSync("umount", ["-l", dir]);
    }
  });
});
