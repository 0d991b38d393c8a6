// Tests how a typed recovery key is parsed, and how it encrypts and decrypts state backups.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  newRecoveryKey,
  decryptStateBackup,
  parseRecoveryKey,
  recoveryPassword,
  encryptStateBackup,
} from "#auth/recovery-key.ts";
import type { StateBackupHeader } from "#core/model/cluster/state-backup.ts";
import { createSystemRandom } from "#system/random.ts";

const HEADER: StateBackupHeader = {
  format: 1,
  clusterId: "c",
  createdAt: "2026-01-31T00:00:00Z",
  davitVersion: "1.2.3",
  epoch: 1,
  revision: 2,
};
const KEY = newRecoveryKey(createSystemRandom());

describe("the recovery key", () => {
  test("a recovery key has five groups of characters and is parsed regardless of case, separators and look-alike characters", () => {
    expect(KEY).toMatch(/^([0-9A-HJKMNP-TV-Z]{5}-){4}[0-9A-HJKMNP-TV-Z]{5}$/);
    expect(
      parseRecoveryKey(` ${KEY.toLowerCase().replaceAll("-", " ").replaceAll("0", "o").replaceAll("1", "l")} `),
    ).toBe(KEY);
    for (const wrong of ["", KEY.slice(1), `${KEY}A`, KEY.replace(/.$/, "U")])
      expect(() => parseRecoveryKey(wrong)).toThrow("not a recovery key");
  });

  test("a state backup encrypted with a recovery key decrypts with that key, unless the backup was modified or truncated", async () => {
    const bytes = fc.uint8Array({ maxLength: 300 });
    await fc.assert(
      fc.property(bytes, fc.nat(), (backup, place) => {
        const copy = encryptStateBackup(KEY, HEADER, backup);
        expect(new Uint8Array(decryptStateBackup(KEY, copy))).toEqual(backup);
        const changed = new Uint8Array(copy);
        changed[place % copy.length] = (changed[place % copy.length] ?? 0) ^ 1;
        expect(() => decryptStateBackup(KEY, changed)).toThrow(/^cannot (open|read) the copy/);
        expect(() => decryptStateBackup(KEY, copy.slice(0, place % copy.length))).toThrow(/^cannot open the copy/);
      }),
    );
  });

  test("a state backup opened with the wrong recovery key is reported as belonging to another key, not as damaged", () => {
    const other = newRecoveryKey(createSystemRandom());
    expect(() => decryptStateBackup(other, encryptStateBackup(KEY, HEADER, new Uint8Array(9)))).toThrow(
      "another recovery key",
    );
  });
});

test("the recovery key's password for backups differs between volumes, and never changes between releases", () => {
  const passwordOf = (volume: string): string => recoveryPassword("AAAAA-BBBBB-CCCCC-DDDDD-EEEEE", volume);
  expect(passwordOf("shop_data")).toBe("c080ffd9463acf0223c099bad2a3b18cf4ac7252dbfe9a53beb66318106185a3");
  expect(passwordOf("blog_data")).not.toBe(passwordOf("shop_data"));
});
