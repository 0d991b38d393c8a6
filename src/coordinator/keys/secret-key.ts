// Manages the key that encrypts private data in the store. It is 32 random bytes in a separate file, so that a copy of
// the database alone reveals no secrets. If only the key or only the database exists, davit refuses to start instead of
// creating a new cluster. A new key has a temporary file name until its cluster is saved, so that an interrupted first
// start can be repeated.

import {
  chmodSync,
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { ENCRYPTION_KEY_BYTES } from "#auth/encryption.ts";
import { DavitError } from "#core/base/errors.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import { syncPath } from "#disk/sync.ts";
import type { Random } from "#ports/random.ts";

const KEY_FILE = "secret.key";
const NEW_KEY_FILE = "secret.key.new";
const DATABASE_FILE = "davit.db";

/**
 * Throws if the key exists but the database does not. Call it before opening the database, because opening creates an
 * empty one.
 */
export function checkDataDir(dataDir: string): void {
  const [keyPath, databasePath] = [join(dataDir, KEY_FILE), join(dataDir, DATABASE_FILE)];
  // A new standby has the key, and gets the database from its primary.
  if (existsSync(keyPath) && !existsSync(databasePath) && !existsSync(join(dataDir, MEMBER_FILE)))
    throw missingFileError(databasePath, `${keyPath} exists, but ${DATABASE_FILE} is missing`);
}

/**
 * Reads the key, or creates a key for a new cluster. Throws if the database has a cluster but no key, or if the key
 * exists but the database is empty.
 */
export function loadSecretKey(dataDir: string, random: Random, hasCluster: boolean): Uint8Array {
  const [keyPath, newKeyPath, databasePath] = [
    join(dataDir, KEY_FILE),
    join(dataDir, NEW_KEY_FILE),
    join(dataDir, DATABASE_FILE),
  ];
  if (existsSync(keyPath)) {
    if (hasCluster) return readKey(keyPath);
    const walFile = `${DATABASE_FILE}-wal`;
    throw missingFileError(
      `${DATABASE_FILE} and ${walFile}`,
      `${databasePath} is empty, but ${keyPath} belongs to a cluster. Was the database copied without ${walFile}?`,
    );
  }
  if (hasCluster && !existsSync(newKeyPath))
    throw missingFileError(keyPath, `${databasePath} exists, but its key ${keyPath} is missing`);
  if (!hasCluster) writePrivateFile(newKeyPath, random.bytes(ENCRYPTION_KEY_BYTES));
  return readKey(newKeyPath);
}

/** Renames a new key to its final file name. Call it once the cluster is saved. */
export function finalizeSecretKey(dataDir: string): void {
  if (existsSync(join(dataDir, KEY_FILE))) return;
  renameSync(join(dataDir, NEW_KEY_FILE), join(dataDir, KEY_FILE));
  syncPath(dataDir);
}

function missingFileError(files: string, reason: string): DavitError {
  return new DavitError("storage_failed", `cannot start: ${reason}`, {
    hint: `put ${files} back, or start from a backup (\`davit backup\`). To start a new cluster, choose an empty --data-dir`,
  });
}

function readKey(path: string): Uint8Array {
  if ((statSync(path).mode & 0o077) !== 0) chmodSync(path, 0o600);
  const key = new Uint8Array(readFileSync(path));
  if (key.length === ENCRYPTION_KEY_BYTES) return key;
  throw new DavitError(
    "storage_failed",
    `cannot start: ${path} has ${key.length} bytes instead of ${ENCRYPTION_KEY_BYTES}`,
    {
      hint: "restore the right file, for example from a backup",
    },
  );
}

/**
 * Writes a file that only its owner can read, and syncs it. A key must be on disk before anything is encrypted with it.
 */
export function writePrivateFile(path: string, bytes: Uint8Array): void {
  const file = openSync(path, "w", 0o600);
  writeFileSync(file, bytes);
  fsyncSync(file);
  closeSync(file);
  syncPath(dirname(path));
}
