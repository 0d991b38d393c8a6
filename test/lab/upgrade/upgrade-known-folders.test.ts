// Tests on a real host that an upgrade takes note of the folders of running tasks, and restarts none of them.

import { afterAll, expect, test } from "vitest";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { buildOldVersion, LAST_RELEASE } from "../harness/old-version.ts";
import { containers, davit, lab, must, startOld, takeDown } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test("a task from before the upgrade waits for its disk after a reboot", async () => {
  const old = await buildOldVersion(LAST_RELEASE);
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await startOld(old, ["n1"]);
  const mount = "mount --bind /srv/real /mnt/disk";
  await lab.on("n1", `mkdir -p /srv/real/db /mnt/disk && echo precious >/srv/real/db/row && ${mount}`);
  const services = { db: { image: `${lab.registry}/web:v1`, volumes: ["/mnt/disk/db:/data"] } };
  await must(old, ["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services }) });
  const before = await containers(["n1"]);
  const until = (text: string, ...argv: string[]) =>
    waitUntil(`davit ${argv[0]} says ${text}`, 120_000, async () => (await davit(BINARY, argv)).stdout.includes(text));

  await must(BINARY, ["upgrade", "--yes"]);
  await waitUntil("the node knows the folder", 60_000, async () =>
    (await lab.on("n1", "grep -rls knownFolders /var/lib/davit* --include work.json || true")).includes("/"),
  );
  expect(await containers(["n1"])).toEqual(before);
  await lab.reboot("n1");
  await until("/mnt/disk/db on n1 is missing", "status");
  await lab.on("n1", mount);
  await until("precious", "exec", "shop_db", "cat", "/data/row");
}, 500_000);
