// Tests on real hosts that an upgrade from 0.3.0 leaves services with host folders alone, and that status tells their risks.

import { afterAll, expect, test } from "vitest";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { upgradeInSteps, containers, lab, must, NODES, startOld, takeDown } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test("an upgrade replaces no task with a host folder, and the restart that status names ties it to its node", async () => {
  const old = await buildOldVersion("0.3.0");
  await cleanLab(lab);
  await lab.up(2, "ready");
  await lab.registryUp();
  await startOld(old, NODES);
  const base = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s" };
  const services = { db: { ...base, volumes: ["/srv/db:/data"] }, web: { ...base, deploy: { replicas: 2 } } };
  const deploy = (binary: string) =>
    must(binary, ["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services }) });
  await must(old, ["node", "pause", "n1"]);
  await deploy(old);
  const before = await containers(["n2"]);

  await upgradeInSteps();
  await deploy(BINARY);
  await must(BINARY, ["node", "activate", "n1"]);
  expect(await containers(["n2"])).toEqual(before);
  const status = await must(BINARY, ["status"]);
  expect(status).toContain("davit service restart shop_db");
  expect(status).toContain("shop_web has all its replicas on one node");

  await must(BINARY, ["service", "restart", "shop_db"]);
  expect(await must(BINARY, ["status"])).not.toContain("shop_db");
}, 500_000);
