// Restores a lost coordinator from a backup. Measures the time from `davit restore` until a new task is assigned to a
// node, and counts the containers that restart.

import { rmSync } from "node:fs";
import { join } from "node:path";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const MAX_MS = 5_000;
const WAIT_TIMEOUT_MS = 60_000;

export async function measureRestore(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { coordinator, lab, nodes } = cluster;
  const stack = new LabStack(cluster, "kept");
  await stack.mustDeploy({ web: { image: stack.image("v1"), deploy: { replicas: nodes.length } } });
  const file = join(lab.directory, "backup.tar.gz");
  const times: number[] = [];
  let restarted = 0;
  for (let run = 1; run <= runs; run++) {
    const replicas = nodes.length + run;
    const before = await containersOf(cluster);
    await coordinator.must(["backup", file, "--force"]);
    await coordinator.kill();
    rmSync(coordinator.dataDir, { recursive: true });
    const startedMs = performance.now();
    await coordinator.must(["restore", file, "--yes", "--data-dir", coordinator.dataDir]);
    await coordinator.start();
    await coordinator.must(["service", "scale", `kept_web=${replicas}`, "--detach"]);
    await waitUntil("the new task has a node", WAIT_TIMEOUT_MS, async () => {
      const placed = (await stack.tasks("web")).filter(({ node }) => node !== undefined);
      return placed.length === replicas;
    });
    times.push(performance.now() - startedMs);
    await stack.untilRunning("web", replicas, WAIT_TIMEOUT_MS);
    const after = await containersOf(cluster);
    restarted += before.filter((container) => !after.includes(container)).length;
    rmSync(file);
  }
  return [
    {
      what: `restore of ${nodes.length} nodes, until a new task has a node`,
      davit: `${seconds(median(times))}, ${restarted} containers restarted`,
      target: `≤ ${seconds(MAX_MS)}, none`,
      holds: median(times) <= MAX_MS && restarted === 0,
    },
  ];
}

/** Returns the ID and start time of every running container. */
async function containersOf({ lab, nodes }: Cluster): Promise<readonly string[]> {
  const list = "docker ps -q | xargs -r docker inspect -f '{{.Id}} {{.State.StartedAt}}'";
  return (await Promise.all(nodes.map((node) => lab.on(node, list)))).flatMap((text) => text.match(/.+/g) ?? []);
}
