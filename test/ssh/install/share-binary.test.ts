// Tests the real script that makes the binaries of a host's coordinator and agent one file. Owners and file systems need
// a host, and are tested in test/lab/cluster/shared-binary.test.ts.

import { createHash } from "node:crypto";
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import type { HostCommands } from "#ports/host-shell.ts";
import { AGENT_BINARY, DEBIAN_BINARY_PATH, INSTALLED_BINARY } from "#ssh/base/paths.ts";
import { uploadBinary } from "#ssh/install/binary.ts";
import { shareAgentBinary, shareCoordinatorBinary } from "#ssh/install/share-binary.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";

const PROGRAMS = ["rm", "stat", "id", "ln", "nice", "cmp", "sync", "mv"];
const OLD = "#!/bin/sh\n# old\n";
const NEW = "#!/bin/sh\n# new\n";
const SAME_BUILD = { [AGENT_BINARY]: OLD, [INSTALLED_BINARY]: OLD };

/** Creates a host with these binaries. Its shell moves the paths in a script's arguments into the host's folder. */
function hostWith(binaries: Readonly<Record<string, string>>, ownPrograms: Readonly<Record<string, string>> = {}) {
  const programs = PROGRAMS.filter((name) => !(name in ownPrograms));
  const host = new KilledHost(programs, { selinuxenabled: "#!/bin/sh\nexit 1\n", ...ownPrograms });
  const place = (path: string): string => join(host.folder, path);
  for (const [path, text] of Object.entries(binaries)) {
    mkdirSync(dirname(place(path)), { recursive: true });
    writeFileSync(place(path), text);
    chmodSync(place(path), 0o755);
  }
  const shell: HostCommands = {
    target: "n1",
    exec: (argv, options) =>
      host.shell.exec(
        argv.map((word) => (word.startsWith("/") ? place(word) : word)),
        options,
      ),
  };
  return {
    host,
    shell,
    place,
    inode: (path: string): number => lstatSync(place(path)).ino,
    read: (path: string): string => readFileSync(place(path), "utf8"),
    agentFolder: (): readonly string[] => readdirSync(dirname(place(AGENT_BINARY))),
  };
}

test.each([INSTALLED_BINARY, DEBIAN_BINARY_PATH])(
  "an agent gets the file of the coordinator %s if both are the same build, and a second call changes nothing",
  async (coordinator) => {
    const { shell, inode, agentFolder } = hostWith({ [AGENT_BINARY]: OLD, [coordinator]: OLD });
    const before = inode(coordinator);
    expect([await shareAgentBinary(shell, coordinator), await shareAgentBinary(shell, coordinator)]).toEqual([
      true,
      false,
    ]);
    expect([inode(AGENT_BINARY), inode(coordinator), agentFolder()]).toEqual([before, before, ["davit"]]);
  },
);

test("a coordinator gets the file of its host's agent if both are the same build", async () => {
  const { shell, inode } = hostWith(SAME_BUILD);
  const before = inode(AGENT_BINARY);
  await shareCoordinatorBinary(shell, INSTALLED_BINARY);
  expect([inode(AGENT_BINARY), inode(INSTALLED_BINARY)]).toEqual([before, before]);
});

test("an agent that has gone back gets the file that its coordinator will go back to", async () => {
  const previous = `${INSTALLED_BINARY}.previous`;
  const { shell, inode, read } = hostWith({ [AGENT_BINARY]: OLD, [INSTALLED_BINARY]: NEW, [previous]: OLD });
  await shareAgentBinary(shell, INSTALLED_BINARY);
  expect([inode(AGENT_BINARY), read(AGENT_BINARY), read(INSTALLED_BINARY)]).toEqual([inode(previous), OLD, NEW]);
});

test.each([
  [INSTALLED_BINARY, AGENT_BINARY],
  [AGENT_BINARY, INSTALLED_BINARY],
])("an upload to %s leaves %s alone, although they were one file", async (upgraded, other) => {
  const { shell, inode, read } = hostWith(SAME_BUILD);
  expect(await shareAgentBinary(shell, INSTALLED_BINARY)).toBe(true);
  const before = inode(other);
  await uploadBinary(shell, upgraded, { gz: gzipSync(NEW), sha256: createHash("sha256").update(NEW).digest("hex") });
  await shareCoordinatorBinary(shell, INSTALLED_BINARY);
  expect([read(upgraded), read(other), inode(other)]).toEqual([NEW, OLD, before]);
});

type Change = (coordinator: string, agent: string) => void;

test.each<[string, Change]>([
  ["the coordinator is another build", (coordinator) => writeFileSync(coordinator, NEW)],
  ["a group may write to the coordinator's binary", (coordinator) => chmodSync(coordinator, 0o775)],
  ["only its owner may run the coordinator's binary", (coordinator) => chmodSync(coordinator, 0o700)],
  ["a group may write to the agent's binary", (_, agent) => chmodSync(agent, 0o775)],
  ["the coordinator's binary is missing", (coordinator) => renameSync(coordinator, `${coordinator}.away`)],
  [
    "the coordinator's binary is a symbolic link",
    (coordinator) => {
      renameSync(coordinator, `${coordinator}.away`);
      symlinkSync(`${coordinator}.away`, coordinator);
    },
  ],
])("agent and coordinator share no file if %s", async (_, change) => {
  const { shell, place, inode, agentFolder } = hostWith(SAME_BUILD);
  change(place(INSTALLED_BINARY), place(AGENT_BINARY));
  const before = inode(AGENT_BINARY);
  expect(await shareAgentBinary(shell, INSTALLED_BINARY)).toBe(false);
  await shareCoordinatorBinary(shell, INSTALLED_BINARY);
  expect([inode(AGENT_BINARY), lstatSync(place(AGENT_BINARY)).nlink, agentFolder()]).toEqual([before, 1, ["davit"]]);
});

test("agent and coordinator share no file under SELinux, which gives their paths different labels", async () => {
  const { shell, inode } = hostWith(SAME_BUILD, { selinuxenabled: "#!/bin/sh\n" });
  await shareAgentBinary(shell, INSTALLED_BINARY);
  expect(inode(AGENT_BINARY)).not.toBe(inode(INSTALLED_BINARY));
});

test("a coordinator in a folder of the user's choice shares no file with the agent", async () => {
  const coordinator = "/home/admin/davit";
  const { shell, inode } = hostWith({ [AGENT_BINARY]: OLD, [coordinator]: OLD });
  await shareAgentBinary(shell, coordinator);
  await shareCoordinatorBinary(shell, coordinator);
  expect(inode(AGENT_BINARY)).not.toBe(inode(coordinator));
});

test("an agent that is upgraded while its binary is compared with the coordinator's keeps the new build", async () => {
  const next = `${AGENT_BINARY}.next`;
  const upgradingCmp = `#!/bin/sh\nmv "$FOLDER${next}" "$FOLDER${AGENT_BINARY}"\n`;
  const { shell, read } = hostWith({ ...SAME_BUILD, [next]: NEW }, { cmp: upgradingCmp });
  expect([await shareAgentBinary(shell, INSTALLED_BINARY), read(AGENT_BINARY)]).toEqual([false, NEW]);
});

test("when the sharing of a binary is killed at any step, both binaries stay intact and the next attempt finishes", async () => {
  const whole = hostWith(SAME_BUILD);
  await shareAgentBinary(whole.shell, INSTALLED_BINARY);
  const count = whole.host.started;
  expect(count).toBeGreaterThan(8);
  for (let at = 1; at <= count; at++) {
    const { host, shell, inode, read, agentFolder } = hostWith(SAME_BUILD);
    host.killAt = at;
    await shareAgentBinary(shell, INSTALLED_BINARY);
    expect([read(AGENT_BINARY), read(INSTALLED_BINARY)], `killed at ${at}`).toEqual([OLD, OLD]);
    host.killAt = Infinity;
    await shareAgentBinary(shell, INSTALLED_BINARY);
    expect([inode(AGENT_BINARY), agentFolder()], `killed at ${at}`).toEqual([inode(INSTALLED_BINARY), ["davit"]]);
  }
});
