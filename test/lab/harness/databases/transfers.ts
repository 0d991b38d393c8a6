// Moves money between the accounts of a database without a break. The transfers are the same in each run, so their
// number tells what the balances must be.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { ACCOUNTS, type Database, type Transfer } from "./databases.ts";

/** Four databases at this rate leave a small machine enough time for the backups. */
const TRANSFER_INTERVAL_MS = 20;
/** Frequent checkpoints stand for a large database, whose backup overlaps one of the usual ones. */
const TRANSFERS_PER_CHECKPOINT = 25;

/** The prime factors spread consecutive transfers over the whole table. */
function transferAt(index: number): Transfer {
  return { from: 1 + ((index * 7_919) % ACCOUNTS), to: 1 + ((index * 30_011) % ACCOUNTS), amount: 1 + (index % 97) };
}

/** Returns what `Database.totals` must print. */
export function totalsAfter(count: number): readonly number[] {
  const transfers = Array.from({ length: count }, (_, index) => transferAt(index));
  return [count, ACCOUNTS, 0, transfers.reduce((sum, { from, to, amount }) => sum + (to - from) * amount, 0)];
}

export type Transfers = {
  /** Returns the number of committed transfers. Throws if the client has ended. */
  readonly acknowledged: () => number;
  readonly stop: () => void;
};

/** `exec` is the command prefix that runs a program in the database's container. */
export function startTransfers(database: Database, exec: readonly [string, ...string[]]): Transfers {
  const [program, ...args] = exec;
  const client = spawn(program, [...args, ...database.client]);
  let sent = 0;
  let acknowledged = 0;
  let errors = "";
  client.stderr.on("data", (text: Buffer) => (errors += text.toString()));
  client.stdin.on("error", (error) => (errors += error.message));
  createInterface(client.stdout).on("line", (line) => (acknowledged += line === "done" ? 1 : 0));
  const timer = setInterval(() => {
    if (sent > acknowledged) return;
    client.stdin.write(`${database.transfer(transferAt(sent++))}\n`);
    if (sent % TRANSFERS_PER_CHECKPOINT === 0) client.stdin.write(`${database.checkpoint}\n`);
  }, TRANSFER_INTERVAL_MS);
  return {
    acknowledged: () => {
      if (client.exitCode !== null) throw new Error(`the client of ${database.name} has ended: ${errors}`);
      return acknowledged;
    },
    stop: () => {
      clearInterval(timer);
      client.stdin.end();
    },
  };
}
