// Tests pushes while the standby's disk is much fuller than the primary's.

import { statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { UPLOAD_RESERVE_BYTES } from "#core/model/services/image.ts";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { classicFiles, digestOf, layerOf, tarOf } from "#test/images/archives.ts";
import { diskOf } from "../harness/host-disk.ts";
import { testLab } from "../harness/lab.ts";
import { startPairCluster } from "../harness/pair-cluster.ts";

const LAYER_BYTES = 20 * 1024 ** 2;

test("old images make room on a standby, which gets each new layer", { timeout: 900_000 }, async () => {
  const lab = testLab();
  const cluster = await startPairCluster({ lab, nodes: 2, disk: "2G" });
  onTestFinished(() => cluster.down());
  const archive = join(lab.directory, "app.tar");
  const stdin = JSON.stringify({ name: "shop", services: { web: { image: "app", deploy: { replicas: 0 } } } });
  const { bavail, bsize } = statfsSync(diskOf(lab, "n2"));
  await lab.on("n2", `fallocate -l ${bavail * bsize - UPLOAD_RESERVE_BYTES - 4.8 * LAYER_BYTES} /root/filler`);

  for (let round = 1; round <= 7; round++) {
    const layer = layerOf(String(round), LAYER_BYTES);
    writeFileSync(archive, await tarOf(classicFiles("app:latest", [layer])));
    await cluster.coordinator.must(["image", "push", archive]);
    await cluster.coordinator.must(["deploy", "-f", "-"], { stdin });
    const files = await lab.on("n2", `ls ${INSTALLED_DATA_DIR}/images`);
    expect(files.split("\n"), `round ${round}`).toContain(digestOf(layer).replace("sha256:", ""));
  }

  expect(await cluster.coordinator.must(["rollout", "history", "shop_web"])).toContain("cannot return");
  expect(await cluster.coordinator.view()).toMatchObject({ isPaired: true });
});
