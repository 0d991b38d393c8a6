// Lists the reasons why a backup of the whole cluster leaves data out, and what each means for a rebuild. Pure.

import { formatBytes } from "../../base/format-bytes.ts";
import { MAX_FOLDER_BYTES } from "../../model/cluster/cluster-backup.ts";

/**
 * Unless the data `startsEmpty`, its services wait after a rebuild. It `isAtRisk` if a service needs it, and only its
 * node has it.
 */
type LeftOut = {
  readonly reason: string;
  readonly canInclude: boolean;
  readonly startsEmpty: boolean;
  readonly isAtRisk: boolean;
};

const onRequest = (reason: string): LeftOut => ({ reason, canInclude: true, startsEmpty: false, isAtRisk: true });
const outOfReach = (reason: string): LeftOut => ({ ...onRequest(reason), canInclude: false });
const awaited = (reason: string): LeftOut => ({ ...outOfReach(reason), isAtRisk: false });
const dispensable = (reason: string): LeftOut => ({ ...awaited(reason), startsEmpty: true });

export const LEFT_OUT = {
  large: onRequest(`it is larger than ${formatBytes(MAX_FOLDER_BYTES)}`),
  per_replica: onRequest("it is the data of one replica"),
  dump: onRequest("its service backs up a dump"),
  read_only: awaited("it is mounted read-only"),
  share: awaited("it is on a network share"),
  device: awaited("it is a device of its host"),
  placeholder: outOfReach("its path has a placeholder"),
  repository: outOfReach("the backups are inside it"),
  edge: outOfReach("it is on an edge node"),
  excluded: { ...onRequest("it is excluded"), startsEmpty: true },
  other_storage: dispensable("a file server or a driver keeps it"),
  logs: dispensable("it is a folder for logs"),
  preview: dispensable("it belongs to a preview"),
  global: dispensable("each node has its own"),
  unpinned: dispensable("it is listed in x-davit.unpinned"),
  migration: { ...dispensable("only a migration has it"), canInclude: true },
  replicas: dispensable("each replica has its own"),
} as const satisfies Record<string, LeftOut>;

export type LeftOutCause = keyof typeof LEFT_OUT;

/** Whether nobody would miss the data, so that no plan needs to name it. */
export function isIncidental(cause: LeftOutCause | undefined): boolean {
  return cause === "logs" || cause === "migration";
}
