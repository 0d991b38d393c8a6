// Maps each kind of record to its SQLite table and to the fields that have their own column. The whole record is also
// stored as JSON. Pure.

import { LIST_KINDS, type ListKind } from "#core/model/lists.ts";
import type { RecordKind, RecordKinds } from "#core/model/records.ts";

export type ColumnValue = string | number | null;

type Table<Kind extends RecordKind> = {
  readonly table: string;
  readonly columns: Readonly<Record<string, (record: RecordKinds[Kind]) => ColumnValue>>;
};

const LIST_TABLES = Object.fromEntries(
  LIST_KINDS.map((kind) => [kind, { table: kind.replaceAll(/[A-Z]/g, "_$&").toLowerCase(), columns: {} }]),
) as { readonly [Kind in ListKind]: Table<Kind> };

/**
 * The table and columns of each kind of record. The column `idx` is the version counter for optimistic concurrency. A
 * kind without that column cannot be used in preconditions.
 */
export const TABLES: { readonly [Kind in RecordKind]: Table<Kind> } = {
  ...LIST_TABLES,
  cluster: { table: "cluster", columns: {} },
  service: {
    table: "service",
    columns: {
      name: ({ name }) => name,
      stack: ({ stack }) => stack ?? null,
      idx: ({ index }) => index,
      version: ({ version }) => version,
    },
  },
  serviceVersion: {
    table: "service_version",
    columns: {
      service_id: ({ serviceId }) => serviceId,
      version: ({ version }) => version,
      hash: ({ hash }) => hash,
      stable: ({ stable }) => (stable ? 1 : 0),
    },
  },
  rollout: { table: "rollout", columns: { state: ({ state }) => state } },
  task: {
    table: "task",
    columns: {
      service_id: ({ serviceId }) => serviceId,
      slot: ({ slot }) => slot,
      node_id: ({ nodeId }) => nodeId ?? null,
      desired: ({ desired }) => desired,
    },
  },
  taskStatus: { table: "task_status", columns: { state: ({ state }) => state, attempt: ({ attempt }) => attempt } },
  node: {
    table: "node",
    columns: {
      name: ({ name }) => name,
      idx: ({ index }) => index,
      availability: ({ availability }) => availability,
      subnet: ({ subnet }) => subnet,
    },
  },
  nodeStatus: {
    table: "node_status",
    columns: { boot_id: ({ bootId }) => bootId, unseen_since_ms: ({ lastSeenAtMs }) => lastSeenAtMs ?? null },
  },
  volume: {
    table: "volume",
    columns: { name: ({ name }) => name, stack: ({ stack }) => stack ?? null, idx: ({ index }) => index },
  },
  deployment: { table: "deployment", columns: {} },
  volumePin: { table: "volume_pin", columns: {} },
  removedNode: { table: "removed_node", columns: {} },
  volumeDeletion: { table: "volume_deletion", columns: {} },
  volumeTransfer: { table: "volume_transfer", columns: {} },
  volumeBackup: { table: "volume_backup", columns: {} },
  volumeReplica: { table: "volume_copy", columns: {} },
  image: { table: "image", columns: {} },
  network: {
    table: "network",
    columns: { name: ({ name }) => name, stack: ({ stack }) => stack ?? null, idx: ({ index }) => index },
  },
  quarantinedAddress: { table: "freed_address", columns: {} },
  configFile: { table: "config_file", columns: {} },
  secret: {
    table: "secret",
    columns: { name: ({ name }) => name, stack: ({ stack }) => stack ?? null, idx: ({ index }) => index },
  },
  secretValue: { table: "secret_value", columns: {} },
  job: { table: "job", columns: { next_tick_at_ms: ({ nextScheduledAtMs }) => nextScheduledAtMs ?? null } },
  run: {
    table: "run",
    columns: { service_id: ({ serviceId }) => serviceId, number: ({ number }) => number, state: ({ state }) => state },
  },
  userToken: {
    table: "user_token",
    columns: { name: ({ name }) => name, idx: ({ index }) => index, expires_at_ms: ({ expiresAtMs }) => expiresAtMs },
  },
  registryLogin: { table: "registry_login", columns: { idx: ({ index }) => index } },
  issuerKey: { table: "issuer_key", columns: { created_at_ms: ({ createdAtMs }) => createdAtMs } },
  certificate: { table: "certificate", columns: { idx: ({ index }) => index } },
  acmeAccount: { table: "acme_account", columns: {} },
  authority: { table: "authority", columns: {} },
  clusterKey: { table: "cluster_key", columns: {} },
};

/** Returns the upsert statement for a kind. Its parameters are the id, the kind's columns and the JSON record. */
export function upsertSql(kind: RecordKind): string {
  const names = ["id", ...Object.keys(TABLES[kind].columns), "record"];
  return `INSERT INTO ${TABLES[kind].table} (${names.join(", ")}) VALUES (${names.map(() => "?").join(", ")})
    ON CONFLICT (id) DO UPDATE SET ${names
      .slice(1)
      .map((name) => `${name} = excluded.${name}`)
      .join(", ")}`;
}

/** Returns the parameter values for `upsertSql`. */
export function upsertValues<Kind extends RecordKind>(kind: Kind, record: RecordKinds[Kind]): ColumnValue[] {
  const columns: Table<Kind>["columns"] = TABLES[kind].columns;
  return [record.id, ...Object.values(columns).map((read) => read(record)), JSON.stringify(record)];
}
