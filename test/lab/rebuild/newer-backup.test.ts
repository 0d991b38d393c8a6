// Rebuilds a cluster whose stack was updated after the last nightly backup, on a host with another name.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { expectData, startWriters } from "./applications.ts";
import { Owner } from "./owner.ts";

test("a rebuild names the newer backup from before an update, which a later run keeps and the command restores", async () => {
  const owner = new Owner(testLab());
  onTestFinished(() => owner.end());
  await owner.begin();
  const nightly = await owner.backUpUnderWrites("sftp");
  const writers = startWriters(owner.address);
  await waitUntil("the wiki has more writes", 60_000, async () => writers.soFar().wiki.length >= 10);
  await writers.stop();
  const program = join(owner.laptop.home, "wiki/wiki.ts");
  writeFileSync(program, readFileSync(program, "utf8").replace("saved", "stored"));
  const update = await owner.laptop.davit(["deploy", "pages"], { cwd: join(owner.laptop.home, "wiki") });
  expect(update.stdout + update.stderr).toContain("backing up wiki before its update");
  await owner.loseEverything(["n4"]);
  const output = await owner.must(...owner.rebuildCommand("sftp"), "--old-hosts-off");
  console.log(output);
  const [named, ...others] = output.matchAll(
    /(\w+) has a newer backup, from before its update .* To restore it: davit (.*)/g,
  );
  expect([named?.[1], others]).toEqual(["wiki", []]);
  const newer = { ...nightly, wiki: writers.soFar().wiki, counter: writers.soFar().counter };
  await expect(expectData(owner.address, newer, 1)).rejects.toThrow("writes to wiki");
  await owner.must("backup");
  console.log(await owner.must(...(named?.[2]?.split(" ") ?? []), "--yes"));
  await expectData(owner.address, newer, 1);
}, 900_000);
