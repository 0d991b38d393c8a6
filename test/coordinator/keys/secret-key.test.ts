// Tests which data directories a coordinator accepts. The secret key and the database belong together, and a directory
// with only one of them never becomes a new cluster.

import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { checkDataDir, finalizeSecretKey, loadSecretKey } from "#coordinator/keys/secret-key.ts";

/** Returns a fake random source that produces a different key on each call. */
function randomOf(): Parameters<typeof loadSecretKey>[1] {
  let next = 0;
  return { bytes: (length) => new Uint8Array(length).fill(++next), fraction: () => 0 };
}

function dataDir(...files: readonly string[]): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-key-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  for (const file of files) writeFileSync(join(folder, file), new Uint8Array(32).fill(9));
  return folder;
}

test("a coordinator's first start creates a key file with mode 0600, and renames it to secret.key only after the new cluster is saved in the database", () => {
  const folder = dataDir();
  checkDataDir(folder);
  const key = loadSecretKey(folder, randomOf(), false);
  expect(existsSync(join(folder, "secret.key"))).toBe(false);
  finalizeSecretKey(folder);
  expect(new Uint8Array(readFileSync(join(folder, "secret.key")))).toEqual(key);
  expect(statSync(join(folder, "secret.key")).mode & 0o777).toBe(0o600);
  expect(loadSecretKey(folder, randomOf(), true)).toEqual(key);
});

test("a coordinator's first start can be repeated if it was interrupted before the new cluster was saved in the database", () => {
  const folder = dataDir("davit.db");
  const random = randomOf();
  loadSecretKey(folder, random, false);
  checkDataDir(folder);
  expect(loadSecretKey(folder, random, false)).toEqual(new Uint8Array(32).fill(2));
});

test("when a coordinator's first start is interrupted after the new cluster was saved in the database, the next start uses the same secret key", () => {
  const folder = dataDir("davit.db");
  const random = randomOf();
  const key = loadSecretKey(folder, random, false);
  expect(loadSecretKey(folder, random, true)).toEqual(key);
  finalizeSecretKey(folder);
  expect(loadSecretKey(folder, random, true)).toEqual(key);
});

test("a data directory with a secret key but no database is rejected, and no database is created", () => {
  const folder = dataDir("secret.key");
  expect(() => checkDataDir(folder)).toThrow("davit.db is missing");
  expect(existsSync(join(folder, "davit.db"))).toBe(false);
});

test("a data directory with a secret key and an empty database is rejected with an error that mentions the write-ahead log", () => {
  const folder = dataDir("secret.key", "davit.db");
  expect(() => loadSecretKey(folder, randomOf(), false)).toThrow("davit.db-wal");
  expect(new Uint8Array(readFileSync(join(folder, "secret.key")))).toEqual(new Uint8Array(32).fill(9));
});

test("a database without its secret key is rejected, and no new key is created", () => {
  const folder = dataDir("davit.db");
  expect(() => loadSecretKey(folder, randomOf(), true)).toThrow("secret.key is missing");
  expect(existsSync(join(folder, "secret.key.new"))).toBe(false);
});
