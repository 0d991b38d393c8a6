// Tests that files are replaced whole, and with the right mode.

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { replaceFile, replaceFileSync } from "#disk/replace-file.ts";

function oldFile(): string {
  const path = join(mkdtempSync(join(tmpdir(), "davit-replace-")), "file");
  writeFileSync(path, "old", { mode: 0o644 });
  return path;
}

test.each([replaceFile, replaceFileSync])("a replaced file is private, and no other file is left", async (replace) => {
  const path = oldFile();
  await replace(path, "new");
  expect([readFileSync(path, "utf8"), statSync(path).mode & 0o777]).toEqual(["new", 0o600]);
  expect(readdirSync(dirname(path))).toEqual(["file"]);
});

test("the umask does not restrict the mode that a caller asks for", async () => {
  const path = oldFile();
  await replaceFile(path, "new", { mode: 0o666 });
  expect(statSync(path).mode & 0o777).toBe(0o666);
});

test("a file keeps its old contents if the new ones cannot be written", async () => {
  const path = oldFile();
  mkdirSync(`${path}.new`);
  await expect(replaceFile(path, "new")).rejects.toThrow("EISDIR");
  expect(() => replaceFileSync(path, "new")).toThrow("EISDIR");
  expect(readFileSync(path, "utf8")).toBe("old");
});
