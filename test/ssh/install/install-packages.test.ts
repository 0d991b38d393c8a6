// Runs the real script that installs packages, with fake package managers that record their calls.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { installScriptArgv } from "#ssh/install/engine.ts";
import { ensureDependencies } from "#ssh/install/update-agent.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";
import { factsOf } from "../host-facts.ts";

/** Records its name, its last argument, and whether daemon.json exists. `is-active` fails, as before a first start. */
const RECORDER = `#!/bin/sh
[ "$1" != is-active ] || exit 3
for last; do :; done
[ -e "$FOLDER/etc/docker/daemon.json" ] && settings=" (configured)"
echo "\${0##*/} $last$settings" >> "$FOLDER/calls"
`;
const DOCKER = {
  packageManager: "apt",
  packages: ["docker.io"],
  refreshPackageIndex: false,
  withDocker: true,
} as const;

async function install(plan: Parameters<typeof installScriptArgv>[0], dockerFlags = "") {
  const host = new KilledHost([], { "apt-get": RECORDER, dnf: RECORDER, dpkg: RECORDER, systemctl: RECORDER });
  mkdirSync(join(host.folder, "etc/sysconfig"), { recursive: true });
  writeFileSync(join(host.folder, "etc/sysconfig/docker"), dockerFlags);
  expect(await host.shell.exec(installScriptArgv(plan, host.folder))).toMatchObject({ exitCode: 0, stderr: "" });
  const read = (path: string): string => readFileSync(join(host.folder, path), "utf8");
  return { calls: read("calls").trim().split("\n"), read };
}

test("with apt, the installation script writes daemon.json, repairs dpkg, updates the package lists, and installs and starts Docker", async () => {
  expect((await install({ ...DOCKER, refreshPackageIndex: true })).calls).toEqual([
    "dpkg -a (configured)",
    "apt-get update (configured)",
    "apt-get docker.io (configured)",
    "systemctl docker (configured)",
  ]);
});

test("with dnf, daemon.json is written after Docker is installed, because the package brings the distribution's own Docker flags", async () => {
  const { calls } = await install({ ...DOCKER, packageManager: "dnf", packages: ["moby-engine"] });
  expect(calls).toEqual(["dnf moby-engine", "systemctl docker (configured)"]);
});

test("on a host that already has Docker, the installation script leaves Docker alone and disables the distribution's haproxy unit", async () => {
  const { calls } = await install({
    packageManager: "apt",
    packages: ["haproxy", "rsync"],
    refreshPackageIndex: false,
  });
  expect(calls).toEqual(["dpkg -a", "apt-get rsync", "systemctl haproxy"]);
});

const LOGS = { "log-driver": "json-file", "log-opts": { "max-size": "10m", "max-file": "3" } };
/** The file as Fedora's package ships it. */
const FEDORA = `# Modify these options if you want to change the way the docker daemon runs
OPTIONS="--selinux-enabled \\
  --log-driver=journald \\
  --live-restore \\
  --default-ulimit nofile=1024:1024 \\
"
`;

test.each([
  ["nothing is set elsewhere", "", { "live-restore": true, ...LOGS }],
  ["the distribution's options set both", FEDORA, {}],
  ["they set how logs are kept", "OPTIONS=--log-driver=journald", { "live-restore": true }],
  ["they keep containers running", "OPTIONS=--live-restore", LOGS],
  ["they are comments", "#OPTIONS=--live-restore --log-driver=x", { "live-restore": true, ...LOGS }],
])(
  "daemon.json omits settings that the Docker daemon already gets as command-line flags: %s",
  async (_, flags, expected) => {
    const { read } = await install(DOCKER, flags);
    expect(JSON.parse(read("etc/docker/daemon.json"))).toEqual(expected);
  },
);

test("an agent upgrade continues with a note if only rsync cannot be installed, but fails for other packages", async () => {
  const shell = { target: "n1", exec: async () => ({ exitCode: 100, stdout: "E: no mirror\n", stderr: "" }) };
  const upgradeWith = (tools: string) =>
    ensureDependencies(shell, factsOf({ docker: "server 26.1.5 1.45", tools }), () => undefined);
  expect((await upgradeWith("ip\nnft\nwg\nconntrack\nhaproxy")).message).toContain("Install rsync later");
  await expect(upgradeWith("ip\nnft\nwg\nconntrack")).rejects.toThrow("no mirror");
});
