// Tests the packages as users install them: the Debian package on bare hosts, which become coordinators, and the npm
// package on this machine.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VersionView } from "#contract/cluster/system.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { type Entry, Packer } from "../../../scripts/package/archive.ts";
import { debianPackage } from "../../../scripts/package/debian.ts";
import { npmPackage } from "../../../scripts/package/npm.ts";
import { BINARY, cleanLab, CoordinatorProcess, joinNodes, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import { runOrThrow } from "../harness/run-command.ts";

/** The coordinator hosts: a bare Debian 13 and a bare Debian 12. */
const [HOME, OTHER] = ["c1", "c2"] as const;
const DATA = "/var/lib/davit-coordinator";
const lab = testLab();
const packer = new Packer(1);
let folder = "";
let compose = "";
let current: Uint8Array = new Uint8Array();

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(2, "ready");
  await Promise.all([lab.add(HOME, "bare", { isNewer: true }), lab.add(OTHER, "bare")]);
  await lab.registryUp();
  current = readFileSync(BINARY);
  folder = mkdtempSync(join(lab.directory, "data-packages-"));
  compose = JSON.stringify({ services: { web: { image: `${lab.registry}/web:v1`, deploy: { replicas: 2 } } } });
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await lab.down();
});

function program(path: string, content: Uint8Array): Entry {
  return { kind: "file", path, content, isExecutable: true };
}

/** Builds a Debian package from a binary and copies it to the coordinator hosts. */
async function bringPackage(version: string, binary: Uint8Array): Promise<void> {
  const binaries = [program("davit", binary)];
  const input = { version, architecture: "amd64", binaries, licenses: Buffer.from("none\n") } as const;
  const path = join(folder, `davit_${version}_amd64.deb`);
  writeFileSync(path, await debianPackage(input, packer));
  for (const host of [HOME, OTHER]) await lab.copy(path, host, `/root/${basename(path)}`);
}

function install(version: string, host: string = HOME): Promise<string> {
  return lab.on(host, `apt-get install -y --allow-downgrades /root/davit_${version}_amd64.deb 2>&1`);
}

async function untilNodeIsReady(): Promise<void> {
  await waitUntil("the coordinator has its node", 30_000, async () => {
    const { exitCode, stdout } = await lab.shell(HOME, "davit node ls --json");
    return exitCode === 0 && (JSON.parse(stdout) as readonly NodeView[])[0]?.presence === "ready";
  });
}

/** Lists a host's containers with their start times, so that a restart is detected. */
function containers(host: string): Promise<string> {
  const script =
    "docker ps -q --no-trunc --filter label=davit.cluster | xargs docker inspect -f '{{.Id}} {{.State.StartedAt}}' | sort";
  return lab.on(host, script);
}

test("the Debian package installs a working coordinator, supports upgrade and downgrade in place, and keeps the data when it is purged", async () => {
  await bringPackage("0.6.0-1", readFileSync(await buildOldVersion(LAST_RELEASE)));
  await bringPackage("0.7.0-1", current);
  await install("0.6.0-1");
  await waitUntil(
    "the coordinator answers",
    60_000,
    async () => (await lab.shell(HOME, "davit node ls")).exitCode === 0,
  );
  await lab.copy(lab.identityPath, HOME, "/root/.ssh/id_ed25519");
  await lab.on(HOME, `davit node add root@${lab.ip("n1")} --accept-host-key`);
  await lab.on(HOME, `echo '${compose}' | davit deploy -f - --name shop`);
  const before = await containers("n1");
  expect(before.split("\n")).toHaveLength(2);

  expect(await install("0.7.0-1")).toContain("davit upgrade");
  await untilNodeIsReady();
  expect(await lab.on(HOME, "davit upgrade --yes")).toContain("all nodes run this version");
  expect(await lab.on(HOME, "davit upgrade --back --yes")).toContain("apt");
  await install("0.6.0-1");
  await untilNodeIsReady();

  await lab.on(HOME, "apt-get purge -y davit");
  expect(
    await lab.on(HOME, `ls ${DATA}; ls /usr/lib/davit /etc/default/davit; systemctl is-active davit`).catch(String),
  ).toMatch(/davit\.db.*inactive/s);
  await install("0.7.0-1");
  expect(await lab.on(HOME, "davit node ls"), "the first command finds the coordinator").toContain("n1");
  await untilNodeIsReady();
  const tasks = JSON.parse(await lab.on(HOME, "davit stack ps shop --json")) as readonly TaskView[];
  expect(tasks.map(({ state }) => state)).toEqual(["running", "running"]);
  expect(await containers("n1")).toBe(before);
});

test("the Debian package takes over a coordinator set up by davit install, and keeps its options and data", async () => {
  await lab.copy(BINARY, OTHER, "/root/davit");
  // npm installs its command at this path
  await lab.on(OTHER, "ln -s ../lib/node_modules/davit/bin/davit.mjs /usr/local/bin/davit");
  await lab.on(OTHER, "/root/davit install --data-dir /srv/davit --listen off");
  expect(await lab.on(OTHER, "readlink /usr/local/bin/davit; systemctl show -p ExecStart davit")).toMatch(
    /davit\.mjs\n.*path=\/usr\/local\/lib\/davit-coordinator\/davit /,
  );
  await lab.on(OTHER, "rm /usr/local/bin/davit && /root/davit install");
  const clusterOf = async (): Promise<string | undefined> => {
    const said = await lab.on(OTHER, "DAVIT_HOST=/srv/davit/davit.sock /root/davit version --json");
    return (JSON.parse(said) as { readonly coordinator?: VersionView }).coordinator?.clusterId;
  };
  const cluster = await clusterOf();
  expect(cluster).toHaveLength(25);
  await install("0.7.0-1", OTHER);
  expect(await lab.on(OTHER, "command -v davit; systemctl show -p FragmentPath,ExecStart davit")).toMatch(
    /^\/usr\/bin\/davit\n.*\/usr\/lib\/davit\/davit up.*=(\/usr)?\/lib\/systemd\/system\/davit.service/s,
  );
  expect(await clusterOf()).toBe(cluster);
  expect((await lab.shell(OTHER, "/root/davit install")).stderr).toContain("apt remove davit");
});

test("the npm package, installed from its tarball, joins a host and deploys a stack", async () => {
  const file = join(folder, "davit.tgz");
  writeFileSync(file, await npmPackage([program("davit-linux-x64", current)], [], packer));
  const prefix = join(folder, "npm");
  mkdirSync(prefix);
  await runOrThrow(["npm", "install", "--global", "--prefix", prefix, "--ignore-scripts", "--offline", file], {
    cwd: folder,
  });
  const options = ["--listen", "off"];
  const coordinator = new CoordinatorProcess(join(folder, "coordinator"), options, join(prefix, "bin", "davit"));
  await coordinator.start();
  try {
    await joinNodes(lab, coordinator, ["n2"]);
    await coordinator.must(["deploy", "-f", "-", "--name", "shop"], { stdin: compose });
    expect((await containers("n2")).split("\n")).toHaveLength(2);
  } finally {
    await coordinator.stop();
  }
});
