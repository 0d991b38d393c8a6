// Backs up databases on n1 while they move money, restores each backup on n2, and checks it there.

import { expect } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../cluster.ts";
import type { Lab } from "../lab.ts";
import { runOrThrow } from "../run-command.ts";
import { LabStack } from "../stack.ts";
import { audit } from "./audit.ts";
import { type Database, DATABASES, databaseService, pushDatabaseImage } from "./databases.ts";
import { startTransfers, type Transfers } from "./transfers.ts";

const REPOSITORY = "n2:/srv/backups";

export type CheckedBackup = {
  readonly database: string;
  readonly consistency: string | undefined;
  readonly pauseMs: number | undefined;
  readonly faults: readonly string[];
};

export type BankOptions = {
  readonly stack: string;
  /** The number of backups of each database. The run ends earlier when one has wrong data. */
  readonly backups: number;
  /** More keys for `x-davit.backup`. */
  readonly settings?: object;
};

export async function startBankCluster(lab: Lab): Promise<Cluster> {
  const cluster = await startCluster({ lab, nodes: 2 });
  await pushDatabaseImage(lab);
  return cluster;
}

export async function runBank(cluster: Cluster, options: BankOptions): Promise<readonly CheckedBackup[]> {
  const stack = new LabStack(cluster, options.stack);
  const volume = { "x-davit": { backup: { repository: REPOSITORY, ...options.settings } } };
  await stack.mustDeploy(
    Object.fromEntries(DATABASES.map((database) => [database.name, databaseService(cluster.lab, database, "n1")])),
    Object.fromEntries(DATABASES.map(({ name }) => [name, volume])),
  );
  const checked: CheckedBackup[] = [];
  async function backUpRepeatedly(database: Database): Promise<void> {
    const transfers = await openAccounts(stack, database);
    try {
      for (let round = 1; round <= options.backups && !checked.some(isWrong); round++)
        checked.push(await checkBackup(stack, database, transfers, round));
    } finally {
      transfers.stop();
    }
  }
  const runs = await Promise.allSettled(DATABASES.map(backUpRepeatedly));
  for (const { name } of DATABASES) process.stdout.write(`${stack.name}_${name}: ${summarize(checked, name)}\n`);
  for (const run of runs) if (run.status === "rejected") throw run.reason;
  return checked;
}

export async function expectRightBackups(cluster: Cluster, backups: number): Promise<void> {
  const checked = await runBank(cluster, { stack: "bank", backups });
  expect(checked.filter((backup) => isWrong(backup) || backup.consistency !== "moment")).toEqual([]);
  expect(checked).toHaveLength(backups * DATABASES.length);
}

export function isWrong({ faults }: CheckedBackup): boolean {
  return faults.length > 0;
}

async function openAccounts(stack: LabStack, database: Database): Promise<Transfers> {
  const containers = (await stack.containers(database.name)).get("n1") ?? [];
  const exec = [...stack.cluster.lab.consoleOf("n1"), "docker", "exec", "--interactive", ...containers] as const;
  await runOrThrow([...exec, ...database.client], { stdin: database.create });
  const transfers = startTransfers(database, exec);
  await waitUntil(`${database.name} moves money`, 30_000, () => transfers.acknowledged() > 0);
  return transfers;
}

async function checkBackup(
  stack: LabStack,
  database: Database,
  transfers: Transfers,
  round: number,
): Promise<CheckedBackup> {
  const { coordinator, lab } = stack.cluster;
  const source = `${stack.name}_${database.name}`;
  const volume = `${source}-restored${round}`;
  const acknowledged = transfers.acknowledged();
  const { exitCode, stderr } = await coordinator.cli(["volume", "backup", source]);
  expect(transfers.acknowledged(), `transfers during the backup of ${source}`).toBeGreaterThan(acknowledged);
  const { backup } = await coordinator.json<VolumeView>(["volume", "inspect", source]);
  const snapshots = await coordinator.json<readonly SnapshotView[]>(["volume", "snapshots", source]);
  expect(snapshots, stderr).toHaveLength(round);
  expect(exitCode, stderr).toBe(snapshots.at(-1)?.liveDatabase === undefined ? 0 : 5);
  const from = ["--from", REPOSITORY, "--from-volume", source];
  await coordinator.must(["volume", "restore", volume, ...from, "--node", "n2", "--yes"]);
  const faults = await audit(lab, { database, node: "n2", volume, acknowledged });
  await coordinator.must(["volume", "rm", volume]);
  return { database: database.name, consistency: snapshots.at(-1)?.consistency, pauseMs: backup?.pauseMs, faults };
}

function summarize(checked: readonly CheckedBackup[], name: string): string {
  const own = checked.filter(({ database }) => database === name);
  const pauses = own.map(({ pauseMs = 0 }) => pauseMs).join(" ");
  const counts = `${own.filter(isWrong).length} of ${own.length} backups are wrong; pauses in ms: ${pauses}`;
  return [counts, ...own.flatMap(({ faults }) => faults)].join("\n  ");
}
