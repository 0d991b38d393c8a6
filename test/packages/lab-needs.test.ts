// Tests that the demo names everything that a machine lacks, before it downloads anything.

import { cpSync, existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runCommand } from "#test/lab/harness/run-command.ts";
import { ROOT } from "#test/tidy/sources.ts";
import packageJson from "../../package.json" with { type: "json" };
import { labCommands, labObstacles, type Machine } from "../../scripts/lab-needs.mjs";

const DISK = { path: "/lab", fileSystem: "xfs", freeGb: 4 };
const FIT: Machine = {
  nodeVersion: "26.0.0",
  platform: "linux",
  isRoot: true,
  runsBinary: true,
  hasApt: true,
  knowsMirror: true,
  disk: DISK,
};

test.each<readonly [string, Partial<Machine>]>([
  ["Node.js 25.9.0 is too old: install 26 or newer", { nodeVersion: "25.9.0" }],
  ["Node.js 18.20.4 is too old", { nodeVersion: "18.20.4" }],
  ["this is not Linux", { platform: "darwin", isRoot: false }],
  ["not x86_64", { runsBinary: false }],
  ["you are not root", { isRoot: false }],
  ["no apt-get", { hasApt: false, knowsMirror: false }],
  ["set MIRROR", { knowsMirror: false }],
  ["no bridges, no veth", { kernelLacks: ["bridges", "veth"] }],
  ["/lab is on overlayfs", { disk: { ...DISK, fileSystem: "overlayfs" } }],
  ["make room for 4 GB", { disk: { ...DISK, freeGb: 3 } }],
])("the demo's check of the machine reports '%s'", (text, facts) => {
  expect(labObstacles({ ...FIT, ...facts })).toEqual([expect.stringContaining(text)]);
});

test("a machine that has run the demo needs no mirror and less space", () => {
  expect(labObstacles({ ...FIT, isPrepared: true, knowsMirror: false, disk: { ...DISK, freeGb: 3 } })).toEqual([]);
});

test("the demo knows the Debian packages that the lab will install", () => {
  expect(Object.fromEntries(labCommands())).toMatchObject({
    "systemd-nspawn": "systemd-container",
    ping: "iputils-ping",
  });
});

test("in a fresh clone, the demo lists all obstacles together and starts neither npm nor apt", async () => {
  const clone = mkdtempSync(join(tmpdir(), "davit-clone-"));
  for (const name of ["scripts", "package-lock.json"]) cpSync(join(ROOT, name), join(clone, name), { recursive: true });
  const programs = { npm: "touch started", "apt-get": "touch started", unshare: "exit 1", stat: "echo nfs 1 4096" };
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(clone, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const env = { PATH: `${clone}:${process.env["PATH"]}` };
  expect(await runCommand(["sh", "-c", packageJson.scripts.demo], { cwd: clone, env })).toMatchObject({
    exitCode: 1,
    stderr: expect.stringMatching(/(not root|no namespaces)[^]*is on nfs[^]*0\.0 GB free/),
  });
  expect(existsSync(join(clone, "started"))).toBe(false);
});
