// Tests that the backups of earlier releases restore, and that only new ones claim one moment.

import { afterAll, expect, test } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { upgradeInSteps, containers, lab, must, NODES, startOld, takeDown } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test.each(["0.2.0", "0.4.0"] as const)(
  "a backup of %s restores, and does not count as one of one moment",
  async (version) => {
    const old = await buildOldVersion(version);
    await cleanLab(lab);
    await lab.up(NODES.length, "ready");
    await Promise.all([lab.registryUp(), startOld(old, NODES)]);
    const db = {
      image: `${lab.registry}/web:v1`,
      command: ["sh", "-c", "while sleep 0.02; do date >> /data/log; done"],
      volumes: ["data:/data"],
      stop_grace_period: "0s",
      deploy: { placement: { constraints: ["node.hostname == n2"] } },
    };
    const data = { "x-davit": { backup: { repository: "n1:/srv/backups", keep: { last: 5 } } } };
    const stdin = JSON.stringify({ services: { db }, volumes: { data } });
    const deploy = (binary: string) => must(binary, ["deploy", "-f", "-", "--name", "shop"], { stdin });
    const volume = (binary: string, verb: string, ...flags: string[]) =>
      must(binary, ["volume", verb, "shop_data", ...flags]);
    const inVolume = (script: string) => lab.on("n2", `cd /var/lib/docker/volumes/shop_data/_data; ${script}`);
    await deploy(old);
    await inVolume("echo old > note");
    await volume(old, "backup");
    const before = await containers(["n2"]);

    await upgradeInSteps();
    await deploy(BINARY);
    expect(await volume(BINARY, "backup", "--verify")).toContain("2 files");
    await inVolume("echo new > note");
    expect(await volume(BINARY, "backup")).toContain("it is crash-consistent");
    const snapshots = JSON.parse(await volume(BINARY, "snapshots", "--json")) as SnapshotView[];
    expect(snapshots.map(({ consistency }) => consistency)).toEqual([undefined, "moment"]);
    expect(await containers(["n2"])).toEqual(before);

    await volume(BINARY, "restore", "--snapshot", snapshots[0]?.id ?? "", "--yes");
    expect(await inVolume("ls -A; cat note")).toBe("log\nnote\nold");
  },
  900_000,
);
