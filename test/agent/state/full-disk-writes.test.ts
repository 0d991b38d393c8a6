// Tests the agent's files on a small file system that another program keeps full. It needs root.

import { execFileSync } from "node:child_process";
import { appendFileSync, linkSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { createAgentDisk, diskReserveOf } from "#workers/agent/os/disk.ts";

async function fullDisk() {
  const folder = mkdtempSync(`${tmpdir()}/davit-full-`);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=10m", "davit-full", folder]);
  onTestFinished(() => void execFileSync("umount", [folder]));
  const reserve = diskReserveOf(folder);
  const disk = createAgentDisk(folder, folder, reserve);
  await reserve.fill();
  await disk.write("work.json", "[]");
  const fill = () => {
    for (const bytes of [1 << 20, 4_096])
      expect(() => {
        for (;;) appendFileSync(`${folder}/log`, Buffer.alloc(bytes));
      }).toThrow("ENOSPC");
  };
  fill();
  return { folder, reserve, disk, fill };
}

test("state files of any changing size are written any number of times, and the reserve is whole again afterwards", async () => {
  const { folder, reserve, disk, fill } = await fullDisk();
  for (let round = 0; round < 200; round++) {
    const texts = ["work", "routes", "epoch"].map(
      (name, index) => [`${name}.json`, JSON.stringify("é".repeat(((round + index) * 7_919) % 100_000))] as const,
    );
    await Promise.all(texts.map(([name, text]) => disk.write(name, text)));
    for (const [name, text] of texts) expect((await disk.read(name)) === text).toBe(true);
    fill();
  }
  expect(JSON.parse(readFileSync(`${folder}/work.json`, "utf8"))).toMatch(/^é+$/);
  rmSync(`${folder}/log`);
  await reserve.fill();
  const sizes = readdirSync(`${folder}/reserve`).map((part) => statSync(`${folder}/reserve/${part}`).size);
  expect(sizes).toEqual(Array(32).fill(256 * 1024));
});

test("a file that is larger than a part gets the room of other parts", async () => {
  const { disk } = await fullDisk();
  const text = JSON.stringify("a".repeat(1_000_000));
  await disk.write("routes.json", text);
  expect((await disk.read("routes.json")) === text).toBe(true);
});

test("after a crash in the middle of a write, another write does not overwrite the file that is in use", async () => {
  const { folder, disk } = await fullDisk();
  linkSync(`${folder}/work.json`, `${folder}/reserve/former`);
  await disk.write("epoch.json", "1");
  expect([await disk.read("work.json"), await disk.read("epoch.json")]).toEqual(["[]", "1"]);
});

test("a file that is no JSON gets no spaces", async () => {
  const { folder, disk } = await fullDisk();
  await disk.write("secret", "abc");
  expect(readFileSync(`${folder}/secret`, "utf8")).toBe("abc");
});
