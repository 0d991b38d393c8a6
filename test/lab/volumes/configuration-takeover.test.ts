// Tests on real hosts that configuration fails over when its node is lost together with the primary coordinator. The
// standby has never checked those files for writes itself.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { startPairCluster } from "../harness/pair-cluster.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
afterAll(() => lab.down());

test("configuration on the primary's host fails over after the standby has taken over", async () => {
  const cluster = await startPairCluster({ lab, nodes: 3 });
  const { coordinator } = cluster;
  const [site, others] = [new LabStack(cluster, "site"), ["n2", "n3"]];
  const cwd = mkdtempSync(join(tmpdir(), "davit-site-"));
  writeFileSync(
    join(cwd, "compose.yaml"),
    JSON.stringify({ services: { web: { image: site.image("v1"), volumes: ["./conf:/conf"] } } }),
  );
  writeFileSync(join(cwd, "conf"), "good");
  for (const node of others) await coordinator.must(["node", "pause", node]);
  await coordinator.must(["deploy", "--name", "site"], { cwd });
  for (const node of others) await coordinator.must(["node", "activate", node]);
  await waitUntil(
    "the file is checked",
    60_000,
    async () => (await coordinator.get<VolumeView>("/v1/volumes/site_conf")).isConfiguration === true,
  );
  await cluster.untilSettled();
  await lab.crash("n1");
  await cluster.until("n2 has taken over", ({ primary }) => primary === "n2", ["n2"]);
  await site.untilRunning("web", 1, 120_000, others);
  expect(others).toContain((await coordinator.get<VolumeView>("/v1/volumes/site_conf")).nodes[0]);
});
