// Describes how four databases keep the accounts of a bank: their services, and the statements for their own clients.
// All run from one image with Debian's programs, which also has pgbench.

import { pushImages } from "../../apps/images.ts";
import type { Lab } from "../lab.ts";
import type { ServiceText } from "../stack.ts";

/** With the padding, a database has about 20 MB. That takes long enough to read for a live backup to go wrong. */
export const ACCOUNTS = 50_000;
const PADDING = "x".repeat(300);

export type Transfer = { readonly from: number; readonly to: number; readonly amount: number };

export type Database = {
  readonly name: string;
  readonly folder: string;
  readonly command: readonly string[];
  /** It reads statements from standard input, and prints each value at once. */
  readonly client: readonly string[];
  /** It succeeds once the database answers. */
  readonly probe: readonly string[];
  readonly create: string;
  /** Commits the transfer and counts it. Then prints `done`. */
  readonly transfer: (transfer: Transfer) => string;
  /** Moves what the log holds into the other files. */
  readonly checkpoint: string;
  /** Prints the number of transfers, of accounts, the sum of the balances, and that of balance times account number. */
  readonly totals: string;
  readonly integrity: { readonly argv: readonly string[]; readonly clean: RegExp };
};

function sqlBank(numbers: string): Pick<Database, "create" | "transfer" | "totals"> {
  return {
    create: `
      CREATE TABLE accounts (id integer PRIMARY KEY, balance bigint, padding text);
      INSERT INTO accounts SELECT numbers.*, 0, '${PADDING}' FROM ${numbers} AS numbers;
      CREATE INDEX by_balance ON accounts (balance);
      CREATE TABLE counter (transfers integer);
      INSERT INTO counter VALUES (0);`,
    transfer: ({ from, to, amount }) => `
      BEGIN;
      UPDATE accounts SET balance = balance - ${amount} WHERE id = ${from};
      UPDATE accounts SET balance = balance + ${amount} WHERE id = ${to};
      UPDATE counter SET transfers = transfers + 1;
      COMMIT;
      SELECT 'done';`,
    // The padding is counted so that the table is read, and not only its index.
    totals: "SELECT transfers FROM counter; SELECT count(padding), sum(balance), sum(balance * id) FROM accounts;",
  };
}

export const POSTGRES: Database = {
  ...sqlBank(`generate_series(1, ${ACCOUNTS})`),
  name: "postgres",
  folder: "/var/lib/postgresql/data",
  command: ["start-postgres", "postgres"],
  client: ["psql", "--username=app", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"],
  probe: ["pg_isready", "--username=app", "--host=127.0.0.1"],
  checkpoint: "CHECKPOINT;",
  integrity: { argv: ["pg_amcheck", "--username=app", "--install-missing", "--heapallindexed", "app"], clean: /^$/ },
};

const MARIADB_CLIENT = ["mariadb", "--unbuffered", "--skip-column-names", "--database=app"];
const MARIADB: Database = {
  ...sqlBank(`seq_1_to_${ACCOUNTS}`),
  name: "mariadb",
  folder: "/var/lib/mysql",
  command: ["start-mariadb", "mariadbd"],
  client: MARIADB_CLIENT,
  probe: [...MARIADB_CLIENT, "--execute=SELECT 1"],
  checkpoint: "FLUSH TABLES accounts, counter FOR EXPORT; UNLOCK TABLES;",
  integrity: {
    argv: [...MARIADB_CLIENT, "--execute=CHECK TABLE accounts, counter"],
    clean: /^(\S+\tcheck\tstatus\tOK\n){2}$/,
  },
};

const REDIS: Database = {
  name: "redis",
  folder: "/data",
  // Only with `always` has Redis written what it acknowledges.
  command: ["start-redis", "redis-server", "--dir", "/data", "--appendonly", "yes", "--appendfsync", "always"],
  client: ["redis-cli"],
  probe: ["redis-cli", "-e", "DBSIZE"],
  create: `EVAL "for id = 1, ${ACCOUNTS} do redis.call('HSET', id, 'balance', 0, 'padding', '${PADDING}') end" 0`,
  transfer: ({ from, to, amount }) =>
    `MULTI\nHINCRBY ${from} balance -${amount}\nHINCRBY ${to} balance ${amount}\nINCR transfers\nEXEC\nECHO done`,
  checkpoint: "BGREWRITEAOF",
  totals: [
    `EVAL "local sum, weighted = 0, 0 for id = 1, ${ACCOUNTS} do`,
    "local balance = redis.call('HGET', id, 'balance') sum = sum + balance weighted = weighted + balance * id end",
    `return {redis.call('GET', 'transfers'), redis.call('DBSIZE') - 1, sum, weighted}" 0`,
  ].join(" "),
  integrity: {
    argv: ["redis-check-aof", "/data/appendonlydir/appendonly.aof.manifest"],
    clean: /All AOF files and manifest are valid/,
  },
};

const SQLITE_CLIENT = ["sqlite3", "-bail", "/data/bank.db"];
const SQLITE_BANK = sqlBank(`generate_series(1, ${ACCOUNTS})`);
export const SQLITE: Database = {
  ...SQLITE_BANK,
  name: "sqlite",
  folder: "/data",
  command: ["sleep", "inf"],
  client: SQLITE_CLIENT,
  probe: ["true"],
  create: `PRAGMA journal_mode = WAL; ${SQLITE_BANK.create}`,
  checkpoint: "PRAGMA wal_checkpoint(RESTART);",
  integrity: { argv: [...SQLITE_CLIENT, "PRAGMA journal_mode; PRAGMA integrity_check"], clean: /^wal\nok\n$/ },
};

export const DATABASES: readonly Database[] = [POSTGRES, MARIADB, REDIS, SQLITE];

export function databaseImage(lab: Lab): string {
  return `${lab.registry}/apps:databases-1`;
}

export function pushDatabaseImage(lab: Lab): Promise<void> {
  return pushImages(lab, databaseImage(lab));
}

/** Returns the Compose service. Its volume has the database's name. */
export function databaseService(lab: Lab, { name, folder, command, probe }: Database, node: string): ServiceText {
  return {
    image: databaseImage(lab),
    command,
    volumes: [`${name}:${folder}`],
    healthcheck: { test: ["CMD", ...probe], interval: "5s", start_period: "2m" },
    stop_grace_period: "0s",
    deploy: { placement: { constraints: [`node.hostname==${node}`] } },
  };
}
