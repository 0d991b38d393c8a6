// Measures how long `davit node add` takes for one bare host. The baseline is a manual installation of the same
// packages on another host. The two alternate.

import type { CoordinatorProcess } from "#test/lab/harness/cluster.ts";
import { joinNodes } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const MAX_RATIO = 1.2;
const PACKAGES = "docker.io iptables ca-certificates";

async function createHost(lab: Lab, name: string): Promise<void> {
  await lab.add(name, "bare");
}

export async function measureJoins(lab: Lab, coordinator: CoordinatorProcess, runs: number): Promise<readonly Row[]> {
  const ours: number[] = [];
  const theirs: number[] = [];
  // Warm-up: the first join after each build packs the agent binary.
  await createHost(lab, "warm");
  await joinNodes(lab, coordinator, ["warm"]);
  await removeNode(lab, coordinator, "warm");
  for (let run = 0; run < runs; run++) {
    await createHost(lab, "hand");
    const byHand = performance.now();
    await lab.on(
      "hand",
      `apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends install ${PACKAGES} >/dev/null`,
    );
    theirs.push(performance.now() - byHand);
    await lab.destroy("hand");
    await createHost(lab, "added");
    const added = performance.now();
    await joinNodes(lab, coordinator, ["added"]);
    ours.push(performance.now() - added);
    await removeNode(lab, coordinator, "added");
  }
  const ratio = median(ours) / median(theirs);
  return [
    {
      what: "node add of one bare host",
      davit: `${seconds(median(ours))} (× ${ratio.toFixed(2)})`,
      floor: `${seconds(median(theirs))} for its packages by hand`,
      target: `≤ ${MAX_RATIO} × the installation`,
      holds: ratio <= MAX_RATIO,
    },
  ];
}

async function removeNode(lab: Lab, coordinator: CoordinatorProcess, name: string): Promise<void> {
  await coordinator.must(["node", "rm", name, "--force"]);
  await lab.destroy(name);
}
