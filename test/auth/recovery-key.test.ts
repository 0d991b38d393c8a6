// Tests how a typed recovery key is parsed, and how it encrypts and decrypts state backups.

import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { newRecoveryKey, openCopy, readRecoveryKey, sealCopy } from "../../src/auth/recovery-key.ts";
import type { CopyHeader } from "../../src/core/model/state-copy.ts";
import { createSystemRandom } from "../../src/system/random.ts";

const HEADER: CopyHeader = {
  format: 1,
  clusterId: "c",
  createdAt: "2026-01-31T00:00:00Z",
  davitVersion: "1.2.3",
  epoch: 1,
  revision: 2,
};
const KEY = newRecoveryKey(createSystemRandom());

describe("the recovery key", () => {
  test("a recovery key has five groups and is parsed regardless of case, separators and look-alike characters", () => {
    expect(KEY).toMatch(/^([0-9A-HJKMNP-TV-Z]{5}-){4}[0-9A-HJKMNP-TV-Z]{5}$/);
    expect(
      readRecoveryKey(` ${KEY.toLowerCase().replaceAll("-", " ").replaceAll("0", "o").replaceAll("1", "l")} `),
    ).toBe(KEY);
    for (const wrong of ["", KEY.slice(1), `${KEY}A`, KEY.replace(/.$/, "U")])
      expect(() => readRecoveryKey(wrong)).toThrow("not a recovery key");
  });

  test("a recovery key decrypts a state backup that it encrypted, and rejects a modified or truncated one", () => {
    const bytes = fc.uint8Array({ maxLength: 300 });
    fc.assert(
      fc.property(bytes, fc.nat(), (backup, place) => {
        const copy = sealCopy(KEY, HEADER, backup);
        expect(new Uint8Array(openCopy(KEY, copy))).toEqual(backup);
        const changed = new Uint8Array(copy);
        changed[place % copy.length] = (changed[place % copy.length] ?? 0) ^ 1;
        expect(() => openCopy(KEY, changed)).toThrow(/^cannot (open|read) the copy/);
        expect(() => openCopy(KEY, copy.slice(0, place % copy.length))).toThrow(/^cannot open the copy/);
      }),
    );
  });

  test("a state backup opened with the wrong recovery key is reported as belonging to another key, not as damaged", () => {
    const other = newRecoveryKey(createSystemRandom());
    expect(() => openCopy(other, sealCopy(KEY, HEADER, new Uint8Array(9)))).toThrow("another recovery key");
  });
});
