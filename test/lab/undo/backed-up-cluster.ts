// Starts a cluster whose backups go to an SFTP server outside of it, the host `nas`.

import { type Cluster, startCluster } from "../harness/cluster.ts";
import type { Lab } from "../harness/lab.ts";

export async function startClusterWithServer(lab: Lab, nodes = 2): Promise<Cluster> {
  const cluster = await startCluster({ lab, nodes });
  await lab.add("nas", "bare");
  return cluster;
}

export const repositoryIn = (lab: Lab): string => `sftp:root@${lab.ip("nas")}:/srv/backups`;

export async function turnOnBackups({ lab, coordinator }: Cluster): Promise<void> {
  const argv = ["backup", "--to", repositoryIn(lab), "--key-file", lab.identityPath, "--yes"];
  await coordinator.must(argv, { timeoutMs: 600_000 });
}

export const STAGES = ["preparing", "stopping", "swapping", "starting"];
export const VICTIMS = ["the coordinator", "the agent of n1", "the agent of n2"];

export async function kill({ coordinator, lab }: Cluster, victim: string): Promise<void> {
  if (victim === "the coordinator") {
    await coordinator.kill();
    await coordinator.start();
  } else await lab.on(victim.slice(-2), "systemctl kill --kill-who=main --signal=KILL davit-agent");
}
