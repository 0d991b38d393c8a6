// Recognizes the data directory of a database server by the names in it. Only one server may use such a directory.
// SQLite is not listed, because several programs can share its files. Pure.

/** A place where a service's writes outlast its containers. `source` is a volume's name, or a path on the host. */
export type DataPlace = {
  readonly kind: "volume" | "hostFolder";
  readonly source: string;
  readonly subpath?: string | undefined;
};

/** `isNested` says that the server's directory lies below the place. */
export type FoundDatabase = { readonly server: string; readonly isNested: boolean };

const SIGNATURES: readonly (readonly [server: string, names: readonly string[]])[] = [
  ["PostgreSQL", ["PG_VERSION", "global"]],
  ["MariaDB", ["aria_log_control", "mysql"]],
  ["MySQL", ["ibdata1", "mysql"]],
  ["MongoDB", ["WiredTiger", "WiredTiger.wt"]],
  ["etcd", ["snap", "wal"]],
  ["Elasticsearch or OpenSearch", ["node.lock", "_state"]],
];
const REDIS_DATA = /^appendonlydir$|\.(rdb|aof)$/;
const REDIS_OTHER = /\.(conf|acl|log|pid|sock)$/;

export function databaseServerOf(names: readonly string[]): string | undefined {
  const [server] = SIGNATURES.find(([, required]) => required.every((name) => names.includes(name))) ?? [];
  // Many projects have a stray dump.rdb, so it counts only among other files of Redis.
  const rest = names.filter((name) => !REDIS_OTHER.test(name));
  return server ?? (rest.length > 0 && rest.every((name) => REDIS_DATA.test(name)) ? "Redis" : undefined);
}

const SERVER_PROGRAM =
  /(^|\/)(postgres|mariadbd|mysqld|mongod|etcd|redis-server|valkey-server|elasticsearch|opensearch)$/;

export function isDatabaseServer(program: string): boolean {
  return SERVER_PROGRAM.test(program);
}
