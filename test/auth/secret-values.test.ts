// Tests the values that are derived from the cluster's key.

import { expect, test } from "vitest";
import { deriveBackupPassword } from "#auth/secret-values.ts";

test("the default password of volume backups depends only on the cluster's key, and never changes between releases", () => {
  const passwordOf = (byte: number): string =>
    Buffer.from(deriveBackupPassword(new Uint8Array(32).fill(byte))).toString();
  expect(passwordOf(1)).toBe("93c687a002d82e32222ee6cdf9f5ba7d54e6a600917ded1c2aa0fc55183306ba");
  expect(passwordOf(2)).not.toBe(passwordOf(1));
});
