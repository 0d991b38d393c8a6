// Creates and parses the recovery key, and uses it to encrypt and decrypt backups of the coordinator's state. Error
// messages call such a backup a "copy". The nodes store these backups but do not have the key. So an attacker with root
// on one node cannot use the backup there to control the other nodes. Users write the key down, so the key has no
// letters that look like digits.

import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import type { StateBackupHeader } from "#core/model/cluster/state-backup.ts";
import type { Random } from "#ports/random.ts";

/** Crockford's base 32. */
const ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const KEY_PATTERN = new RegExp(`^[${ALPHABET}]+$`);
/** The number of characters in a key. Each holds 5 bits (125 in total), and they are shown in groups of five. */
const KEY_LENGTH = 25;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

export function newRecoveryKey(random: Pick<Random, "bytes">): string {
  const letters = Array.from(random.bytes(KEY_LENGTH), (byte) => ALPHABET[byte & 31] ?? "0");
  return formatInGroups(letters.join(""));
}

function formatInGroups(letters: string): string {
  return (letters.match(/.{5}/g) ?? []).join("-");
}

/** Normalises a recovery key that a user typed. Returns undefined if it is malformed. */
export function asRecoveryKey(input: string): string | undefined {
  const letters = input.toUpperCase().replaceAll(/[\s-]/g, "").replaceAll("O", "0").replaceAll(/[IL]/g, "1");
  return letters.length === KEY_LENGTH && KEY_PATTERN.test(letters) ? formatInGroups(letters) : undefined;
}

/** Like `asRecoveryKey`, but throws `invalid_input`. */
export function parseRecoveryKey(input: string): string {
  const key = asRecoveryKey(input);
  if (key !== undefined) return key;
  throw new DavitError(
    "invalid_input",
    "this is not a recovery key: a recovery key has five groups of five letters and digits",
    {
      hint: "it is the one that `davit recovery-key` printed",
    },
  );
}

/** Returns a short fingerprint that identifies the key without revealing it. */
export function recoveryKeyId(key: string): string {
  return createHash("sha256").update(`davit recovery key id ${key}`).digest("hex").slice(0, 8);
}

/**
 * Returns the password with which the key opens a volume's backups. Nodes get this password. It reveals neither the key
 * nor the password of another volume. The manual has the formula, so it must never change.
 */
export function recoveryPassword(key: string, volume: string): string {
  return createHash("sha256").update(`davit backup ${volume} ${key}`).digest("hex");
}

/** Returns a state backup file: one JSON header line, followed by the encrypted backup. */
export function encryptStateBackup(key: string, header: StateBackupHeader, backup: Uint8Array): Uint8Array {
  const headerLine = Buffer.from(`${JSON.stringify({ ...header, keyId: recoveryKeyId(key) })}\n`);
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv("aes-256-gcm", deriveCipherKey(key), nonce).setAAD(headerLine);
  const ciphertext = [cipher.update(backup), cipher.final()];
  return Buffer.concat([headerLine, nonce, cipher.getAuthTag(), ...ciphertext]);
}

/**
 * Decrypts a state backup file. Throws `invalid_input` for a wrong key or a damaged file, and `not_supported` for a
 * newer format.
 */
export function decryptStateBackup(typedKey: string, file: Uint8Array): Uint8Array {
  const key = parseRecoveryKey(typedKey);
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length);
  const headerLine = bytes.subarray(0, bytes.indexOf(10) + 1);
  const { format, davitVersion, keyId } = readHeader(headerLine);
  if (format !== 1)
    throw new DavitError("not_supported", `cannot read the copy: davit ${davitVersion} wrote it in a newer format`, {
      hint: `use davit ${davitVersion} or newer`,
    });
  if (keyId !== recoveryKeyId(key))
    throw new DavitError("invalid_input", "cannot open the copy: it was made with another recovery key", {
      hint: "check the key. Each cluster has its own",
    });
  const [nonceEnd, tagEnd] = [headerLine.length + NONCE_BYTES, headerLine.length + NONCE_BYTES + TAG_BYTES];
  try {
    const decipher = createDecipheriv(
      "aes-256-gcm",
      deriveCipherKey(key),
      bytes.subarray(headerLine.length, nonceEnd),
      {
        authTagLength: TAG_BYTES,
      },
    );
    decipher.setAAD(headerLine).setAuthTag(bytes.subarray(nonceEnd, tagEnd));
    return Buffer.concat([decipher.update(bytes.subarray(tagEnd)), decipher.final()]);
  } catch (cause) {
    throw damagedBackupError(cause);
  }
}

function readHeader(headerLine: Uint8Array): StateBackupHeader & { readonly keyId: string } {
  try {
    const header = JSON.parse(Buffer.from(headerLine).toString("utf8")) as Partial<StateBackupHeader> | null;
    if (typeof header?.format === "number") return header as StateBackupHeader & { readonly keyId: string };
  } catch {
    // Invalid JSON is reported below, like any other invalid header.
  }
  throw damagedBackupError();
}

function damagedBackupError(cause?: unknown): DavitError {
  return new DavitError(
    "invalid_input",
    "cannot open the copy: it is damaged, or not a copy of a coordinator's state",
    {
      hint: "use the copy that another node stores, or a file that `davit backup` created",
      cause,
    },
  );
}

function deriveCipherKey(key: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", key, "", "davit state copy", 32));
}
