// Tests the wait for cloud-init, with its status files in a temporary folder.

import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { waitForCloudInit } from "#ssh/preflight/cloud-init.ts";
import { LOCAL_SHELL } from "#ssh/shell/local-shell.ts";

test.each([
  ["waits for a cloud-init that runs", new Date(), true],
  ["does not wait for a cloud-init that has hung long ago", new Date(0), false],
  ["does not wait on a host without cloud-init", undefined, false],
])("a join %s", async (_title, stageStart, waits) => {
  const folder = mkdtempSync(join(tmpdir(), "davit-cloud-init-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  if (stageStart !== undefined) {
    writeFileSync(join(folder, "status.json"), "");
    utimesSync(join(folder, "status.json"), stageStart, stageStart);
  }
  let hasWaited = false;
  await waitForCloudInit(
    LOCAL_SHELL,
    "n1",
    () => ((hasWaited = true), writeFileSync(join(folder, "result.json"), "")),
    folder,
  );
  expect(hasWaited).toBe(waits);
});
