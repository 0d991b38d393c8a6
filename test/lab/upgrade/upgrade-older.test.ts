// Tests that a cluster from before the last release upgrades in steps, and that a node which was away gets its upgrade.

import { afterAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { waitUntil, BINARY, cleanLab } from "../harness/cluster.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import {
  davit,
  NODES,
  upgradeInSteps,
  containers,
  deployShop,
  lab,
  must,
  startOld,
  takeDown,
  versions,
} from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test("an older host is sent to the last release first, and then upgrades without a restarted container", async () => {
  const old = await buildOldVersion("0.5.0");
  await cleanLab(lab);
  await lab.up(1, "ready");
  await Promise.all([lab.registryUp(), startOld(old, ["n1"])]);
  const image = `${lab.registry}/web:v1`;
  await deployShop(old, image);
  const before = await containers(["n1"]);
  expect((await davit(BINARY, ["upgrade", "--yes"])).stderr).toContain(`install davit ${LAST_RELEASE} first`);
  expect(await versions()).toEqual(["0.5.0", "0.5.0"]);
  await upgradeInSteps();
  expect(await versions()).toEqual([manifest.version, manifest.version]);
  expect(await deployShop(BINARY, image)).toContain("nothing to change");
  expect(await containers(["n1"])).toEqual(before);
}, 600_000);

test("a node that was away for two releases keeps its containers, and gets its upgrade", async () => {
  const old = await buildOldVersion("0.5.0");
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await Promise.all([lab.registryUp(), startOld(old, NODES)]);
  const deploy = { placement: { constraints: ["node.hostname == n2"] } };
  const db = { image: `${lab.registry}/web:v1`, volumes: ["data:/data"], deploy };
  const stdin = JSON.stringify({ services: { db }, volumes: { data: {} } });
  await must(old, ["deploy", "-f", "-", "--name", "shop"], { stdin });
  const before = await containers(["n2"]);
  await lab.cut("n2");
  await waitUntil("n2 is lost", 120_000, async () => (await must(old, ["node", "ls", "--json"])).includes('"lost"'));
  await upgradeInSteps();
  await lab.heal();
  await waitUntil("status names the outdated agent", 120_000, async () =>
    (await davit(BINARY, ["status", "--json"])).stdout.includes("gets no new tasks"),
  );
  expect(await containers(["n2"])).toEqual(before);
  await must(BINARY, ["upgrade", "--yes"]);
  expect(await versions()).toEqual([manifest.version, manifest.version, manifest.version]);
  expect(await containers(["n2"])).toEqual(before);
}, 900_000);
