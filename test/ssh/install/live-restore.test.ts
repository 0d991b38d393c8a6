// Runs the real script that turns on Docker's live-restore, with a fake Docker.

import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ensureLiveRestore } from "#ssh/install/engine.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";

const PROGRAMS = {
  docker: '#!/bin/sh\ncase $1 in info) cat "$FOLDER/state" ;; *) cat "$FOLDER/$1" ;; esac\n',
  // As a process ID, this path leads from /proc to the test's own file with dockerd's command line.
  systemctl:
    '#!/bin/sh\ncase $1 in show) echo "..$FOLDER" ;; reload | restart) cp "$FOLDER/reloaded" "$FOLDER/state" ;; esac\n',
  sleep: "#!/bin/sh\n",
};
const OWN = '{\n  "log-opts": { "max-size": "1m" }\n}\n';
const ON = '{ "live-restore": true }\n';

type Docker = {
  settings?: string;
  state?: string;
  reloaded?: string;
  cmdline?: string;
  isLink?: boolean;
  version?: string;
  ps?: string;
};

async function enable({
  settings,
  isLink,
  ...docker
}: Docker): Promise<{ message: string; settings: string | undefined }> {
  const { folder, shell } = new KilledHost([], PROGRAMS);
  const files = {
    state: "false inactive",
    reloaded: "true inactive",
    cmdline: "dockerd",
    version: "26.1.5",
    ps: "4f2a",
    ...docker,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const path = join(folder, "etc/daemon.json");
  mkdirSync(join(folder, "etc"));
  if (isLink === true) symlinkSync("../linked", path);
  if (settings !== undefined) writeFileSync(path, settings);
  const { message, note } = await ensureLiveRestore(shell, { value: undefined, message: "installed" }, path);
  expect(note === undefined ? "installed" : `installed; ${note}`, "a remark needs no --verbose").toBe(message);
  expect(readdirSync(join(folder, "etc")).filter((name) => name !== "daemon.json")).toEqual([]);
  return { message, settings: existsSync(path) ? readFileSync(path, "utf8") : undefined };
}

test.each<[string, Docker, string]>([
  ["is missing", {}, ON],
  ["is missing beside Docker 28 without containers", { version: "28.5.2", ps: "" }, ON],
  ["has no settings", { settings: "{}" }, ON],
  ["has the owner's settings", { settings: OWN }, OWN.replace("{", '{\n  "live-restore": true,')],
  ["was written by an interrupted join", { settings: ON }, ON],
])("a join turns on live-restore if daemon.json %s", async (_, docker, settings) => {
  expect(await enable(docker)).toEqual({ message: expect.stringContaining("turned on"), settings });
});

test.each<[string, Docker, RegExp]>([
  ["live-restore is on", { state: "true inactive" }, /^installed$/],
  ["the host is in a Swarm", { state: "false active" }, /stays off.*Swarm/],
  ["Docker does not answer", { state: "false " }, /does not answer/],
  ["the owner has turned live-restore off", { settings: '{"live-restore":false}' }, /turns it off/],
  ["a flag turns live-restore off", { cmdline: "dockerd\0--live-restore=false" }, /has the flag/],
  ["Docker 28 has containers", { version: "28.5.2" }, /needs a restart/],
  ["it is a link", { settings: OWN, isLink: true }, /is a link/],
  ["Docker rejects the changed file", { settings: OWN, reloaded: "false inactive" }, /did not load/],
  ["Docker rejects a new file", { reloaded: "false inactive" }, /did not load/],
])("a join leaves daemon.json as it was if %s", async (_, docker, message) => {
  expect(await enable(docker)).toEqual({ message: expect.stringMatching(message), settings: docker.settings });
});
