// Tests the cache of the compressed agent binary. It is built once for all hosts, survives coordinator restarts, and
// always matches the hash in its file name.

import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createAgentBinaryProvider } from "#coordinator/nodes/agent-binary.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

/** Large enough for several chunks, which differ from each other. */
const VERSION_1 = Buffer.from(Array.from({ length: 1_500_000 }, (_, at) => (at * at) % 251));
const VERSION_2 = Buffer.from("version 2");

function coordinator() {
  const folder = mkdtempSync(join(tmpdir(), "davit-agent-"));
  const dataDir = mkdtempSync(join(tmpdir(), "davit-data-"));
  const find = (architecture: string, previous: boolean): string => join(folder, `${architecture}-${previous}`);
  const start = () => createAgentBinaryProvider(dataDir, new FakeClock(), find);
  const write = (content: Uint8Array, previous = false): void => writeFileSync(find("x64", previous), content);
  return { dataDir, start, write, files: () => readdirSync(dataDir).toSorted() };
}

function unpack(gz: Uint8Array): Buffer {
  const { stdout, exitCode } = Bun.spawnSync(["gzip", "-dc"], { stdin: gz });
  expect(exitCode).toBe(0);
  return Buffer.from(stdout);
}

test("the agent binary is compressed only once, even for concurrent joins and after a coordinator restart", async () => {
  const { dataDir, start, write, files } = coordinator();
  write(VERSION_1);
  const binaryFor = start();
  const binary = await binaryFor("x64");
  expect(binary.sha256).toBe(createHash("sha256").update(VERSION_1).digest("hex"));
  expect(files(), "nothing is packed for a host that has it").toEqual([]);
  const again = await binaryFor("x64");
  const [first, second] = await Promise.all([binary.compress(), again.compress()]);
  expect(unpack(first).equals(VERSION_1)).toBe(true);
  expect(second).toBe(first);
  const [name = ""] = files();
  const { ino } = statSync(join(dataDir, name));
  await (await start()("x64")).compress();
  expect([files(), statSync(join(dataDir, name)).ino]).toEqual([[name], ino]);
});

test("a new agent version replaces the cached compressed binary, and partial files left by a killed coordinator are removed", async () => {
  const { dataDir, start, write, files } = coordinator();
  write(VERSION_1);
  write(VERSION_2, true);
  const binaryFor = start();
  const before = await (await binaryFor("x64")).compress();
  writeFileSync(join(dataDir, "agent-x64-0123.gz.new"), "half of it");
  const previous = await binaryFor("x64", true);
  expect(unpack(await previous.compress()).equals(VERSION_2)).toBe(true);
  expect(files()).toEqual([`agent-x64-${previous.sha256.slice(0, 16)}.gz`]);
  expect(unpack(before).equals(VERSION_1), "an upload that is under way goes on").toBe(true);
});

test("when the agent binary is replaced while the coordinator runs, compressing it fails with a clear error and leaves no files", async () => {
  const { start, write, files } = coordinator();
  write(VERSION_1);
  const binary = await start()("x64");
  write(VERSION_2);
  await expect(binary.compress()).rejects.toMatchObject({
    message: expect.stringContaining("was replaced while the coordinator is running"),
    hint: expect.stringContaining("restart the coordinator"),
  });
  expect(files()).toEqual([]);
});
