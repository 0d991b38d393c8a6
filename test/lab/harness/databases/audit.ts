// Starts a database on a restored volume with Docker alone, and looks for wrong data.

import { waitUntil } from "../cluster.ts";
import type { Lab } from "../lab.ts";
import { type CommandResult, runCommand, runOrThrow } from "../run-command.ts";
import { type Database, databaseImage } from "./databases.ts";
import { totalsAfter } from "./transfers.ts";

const RECOVERY_MS = 120_000;

export type Restored = {
  readonly database: Database;
  readonly node: string;
  readonly volume: string;
  /** The number of transfers that were acknowledged before the backup began. */
  readonly acknowledged: number;
};

/** Returns what is wrong with the data. */
export async function audit(lab: Lab, restored: Restored): Promise<readonly string[]> {
  const { database, node, volume } = restored;
  const docker = [...lab.consoleOf(node), "docker"] as const;
  const container = `audit-${volume}`;
  const exec = (argv: readonly string[], stdin = ""): Promise<CommandResult> =>
    runCommand([...docker, "exec", "--interactive", container, ...argv], { stdin });
  const hasEnded = async (): Promise<boolean> =>
    (await runOrThrow([...docker, "inspect", "--format={{.State.Running}}", container])) === "false";
  const options = ["--detach", "--network=none", `--name=${container}`, `--volume=${volume}:${database.folder}`];
  await runOrThrow([...docker, "run", ...options, databaseImage(lab), ...database.command]);
  try {
    const answers = async (): Promise<boolean> => (await exec(database.probe)).exitCode === 0;
    await waitUntil(`${database.name} has recovered`, RECOVERY_MS, async () => (await answers()) || (await hasEnded()));
    if (await hasEnded()) return [`no start: ${outputOf(await runCommand([...docker, "logs", "-n5", container]))}`];
    return faultsIn(restored, await exec(database.client, database.totals), await exec(database.integrity.argv));
  } finally {
    await runOrThrow([...docker, "rm", "--force", container]);
  }
}

function faultsIn(
  { database, acknowledged }: Restored,
  totals: CommandResult,
  check: CommandResult,
): readonly string[] {
  const found = totals.stdout.trim().split(/[\s|]/);
  const count = Number(found[0]) || 0;
  const expected = totalsAfter(count).join(" ");
  const isClean = check.exitCode === 0 && database.integrity.clean.test(check.stdout);
  return [
    ...(found.join(" ") === expected ? [] : [`wrong sums: ${outputOf(totals)} instead of ${expected}`]),
    ...(count >= acknowledged ? [] : [`lost writes: ${count} of ${acknowledged} acknowledged transfers`]),
    ...(isClean ? [] : [`damage: ${outputOf(check)}`]),
  ];
}

function outputOf({ stdout, stderr }: CommandResult): string {
  return `${stdout} ${stderr}`.replaceAll(/\s+/g, " ").trim().slice(-400);
}
