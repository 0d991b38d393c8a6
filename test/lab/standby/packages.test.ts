// Tests the Debian package for a primary and its standby on two real hosts. Each test builds on the previous one.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Packer } from "../../../scripts/package/archive.ts";
import { debianPackage } from "../../../scripts/package/debian.ts";
import { testLab } from "../harness/lab.ts";
import { MEMBERS, type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { runsOneFile } from "../harness/running-binary.ts";
import { type Build, buildsInUse, makeBuild } from "./builds.ts";
import { deployShop, runFault } from "./fault.ts";

const lab = testLab();
let cluster: PairCluster;
let folder = "";

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 2, withStandby: false });
  await deployShop(cluster);
  folder = mkdtempSync(join(lab.directory, "data-packages-"));
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

/** Makes a new build, and puts its package on both hosts as /root/davit.deb. */
async function bringPackage(revision: number): Promise<Build> {
  const build = makeBuild(folder, `revision-${revision}`);
  const binaries = [{ kind: "file", path: "davit", content: readFileSync(build.path), isExecutable: true } as const];
  const licenses = Buffer.from("none\n");
  const input = { version: `0.3.0-${revision}`, architecture: "amd64", binaries, licenses } as const;
  const path = join(folder, "davit.deb");
  writeFileSync(path, await debianPackage(input, new Packer(1)));
  for (const host of MEMBERS) await lab.copy(path, host, "/root/davit.deb");
  return build;
}

function installPackage(host: string): Promise<string> {
  return lab.on(host, "apt-get install -y /root/davit.deb 2>&1");
}

async function expectPackagedService(host: string): Promise<void> {
  expect(await lab.on(host, "command -v davit; systemctl is-enabled davit; systemctl show -p ExecStart davit")).toMatch(
    /^\/usr\/bin\/davit\nenabled\n.*path=\/usr\/lib\/davit\/davit /,
  );
}

/** Expects that both members share the package's binary with their agents, and that dpkg finds it unchanged. */
async function expectSharedPackageFiles(): Promise<void> {
  for (const host of MEMBERS) {
    expect(await runsOneFile(lab, host), host).toBe(true);
    expect(await lab.on(host, "dpkg --verify davit")).not.toContain("/usr/lib/davit");
  }
}

test("`davit standby add` uses the davit package that is installed on the host, and replaces that host's empty cluster", async () => {
  const build = await bringPackage(1);
  for (const host of MEMBERS) await installPackage(host);
  await lab.on("n1", "davit upgrade --yes");
  expect(await lab.on("n1", "davit standby add n2")).toContain("both have every change");
  await expectPackagedService("n2");
  expect(await lab.on("n2", "davit service ls")).toContain("shop_web");
  expect(await buildsInUse(cluster)).toEqual([build.sha256]);
  await expectSharedPackageFiles();
});

test.each([
  [2, "standby", "primary"],
  [3, "primary", "standby"],
] as const)(
  "apt installs revision %i on the %s and then on the %s, and no change is lost",
  async (revision, first, second) => {
    const build = await bringPackage(revision);
    await runFault(cluster, {
      name: `apt on the ${first} first`,
      hits: () => [],
      run: async (roles) => {
        await installPackage(roles[first]);
        const { stderr } = await lab.shell(roles[first], "davit upgrade --yes");
        expect(stderr).toContain(`on ${roles[second]} with apt`);
        await cluster.untilSettled();
        await installPackage(roles[second]);
        expect(await lab.on(roles[second], "davit upgrade --yes")).toContain("all nodes run this version");
      },
    });
    expect(await buildsInUse(cluster)).toEqual([build.sha256]);
    await expectSharedPackageFiles();
  },
);

test("`davit install` and the package's installation script succeed on a standby coordinator whose primary is down", async () => {
  const { primary, standby } = await cluster.untilSettled();
  await lab.crash(primary);
  expect(await lab.on(standby, "davit install --log-level debug 2>&1")).toContain("there is no primary");
  await lab.on(standby, "apt-get install -y --reinstall /root/davit.deb 2>&1");
  await lab.start(primary);
  expect((await cluster.untilSettled()).primary).toBe(primary);
});

test("installing the package takes over a standby coordinator that was set up without the package, even after that standby was removed", async () => {
  const { primary, standby } = await cluster.untilSettled();
  for (const isRemovedFirst of [false, true]) {
    await lab.on(primary, `davit standby rm ${standby}`);
    await lab.on(standby, "apt-get purge -y davit 2>&1");
    await lab.on(primary, `davit standby add ${standby}`);
    if (isRemovedFirst) await lab.on(primary, `davit standby rm ${standby}`);
    await installPackage(standby);
    if (isRemovedFirst) await lab.on(primary, `davit standby add ${standby}`);
    await cluster.untilSettled();
    await expectPackagedService(standby);
  }
});
