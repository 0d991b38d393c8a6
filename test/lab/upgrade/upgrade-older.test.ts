// Tests upgrading a host from each release before the last one, and downgrading it again.

import { afterAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { containers, deployShop, lab, must, startOld, takeDown, versions } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test.each(["0.1.0", "0.2.0", "0.3.0", "0.4.0"] as const)(
  "a host with version %s is upgraded and downgraded again without a restarted container",
  async (version) => {
    const old = await buildOldVersion(version);
    await cleanLab(lab);
    await lab.up(1, "ready");
    await Promise.all([lab.registryUp(), startOld(old, ["n1"])]);
    const image = `${lab.registry}/web:v1`;
    await deployShop(old, image);
    const before = await containers(["n1"]);
    // the new CLI sends no fields that the old coordinator would reject
    const exposing = JSON.stringify({ services: { db: { image: "db", expose: ["5432"] } } });
    await must(BINARY, ["deploy", "-f", "-", "--name", "exposing", "--dry-run"], { stdin: exposing });
    await must(BINARY, ["upgrade", "--yes"]);
    expect(await versions()).toEqual([manifest.version, manifest.version]);
    expect(await deployShop(BINARY, image)).toContain("nothing to change");
    await must(BINARY, ["upgrade", "--back", "--yes"]);
    expect(await versions()).toEqual([version, version]);
    expect(await containers(["n1"])).toEqual(before);
  },
  600_000,
);
