// Tests the user's DNS hook program with real scripts. A failure is reported with the script's output, and a script
// that hangs times out.

import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createDnsHook } from "#certificates/dns-hook.ts";

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "davit-hook-"));
});
afterEach(() => rm(folder, { recursive: true }));

async function hookOf(script: string): Promise<string> {
  const path = join(folder, "hook");
  await writeFile(path, `#!/bin/sh\n${script}\n`);
  await chmod(path, 0o700);
  return path;
}

test("a DNS hook gets the action, record name and value as arguments, and succeeds when it exits with 0", async () => {
  const hook = createDnsHook(await hookOf(`echo "$@" > ${folder}/asked`));
  await hook("present", "_acme-challenge.shop.example", "proof");
  expect(await Bun.file(join(folder, "asked")).text()).toBe("present _acme-challenge.shop.example proof\n");
});

test.each([
  ["fails", "echo no such zone >&2; exit 4", "exit code 4: no such zone"],
  ["is ended by a signal", "kill -TERM $$", "ended by SIGTERM: "],
  ["hangs in a program of its own", "echo asked; sleep 10", "timed out after 1 s: asked"],
  ["has left one behind that keeps its output", "sleep 10 & echo asked", "timed out after 1 s: asked"],
])("a DNS hook that %s is reported as an error with its output", async (_, script, reason) => {
  const path = await hookOf(script);
  await expect(createDnsHook(path, 1_000)("cleanup", "shop.example", "proof")).rejects.toMatchObject({
    code: "unavailable",
    message: `the DNS hook failed for shop.example: ${path} cleanup: ${reason}`,
  });
});
