// Keeps track of a volume's previous data after an import, restore or move has replaced it on a node. The previous data
// becomes a separate, unused volume on the same node, so the usual commands can list, export and delete it. Pure.

import type { NodeId, VolumeId } from "../../base/ids.ts";
import type { Volume } from "../../model/records.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import type { ChangeSet } from "../base/change-set.ts";

/** The name of replaced data ends with so many characters of its operation's ID. */
export const REPLACED_ID_CHARS = 8;

/**
 * Returns the name of the volume for the replaced data. The name is the same for every attempt of an operation, so a
 * retry finds the data that an earlier attempt saved.
 */
export function replacedDataName({ name }: Pick<Volume, "name">, operationId: string): string {
  return `${name}.replaced-${operationId.slice(0, REPLACED_ID_CHARS)}`;
}

export type ReplacedData = {
  readonly id: VolumeId;
  readonly name: string;
  readonly nodeId: NodeId;
  readonly atMs: number;
  /** True if the data is an earlier replica (standby copy), preserved because the volume lost most of its data. */
  readonly isKeptCopy?: boolean;
};

/** Creates the volume record for the replaced data, and records that this data is on the given node. */
export function recordReplacedData(
  changeSet: ChangeSet,
  original: Pick<Volume, "name" | "stack">,
  { id, name, nodeId, atMs, isKeptCopy: isKeptAfterDataLoss = false }: ReplacedData,
): void {
  changeSet.create("volume", {
    id,
    name,
    ...(original.stack === undefined ? {} : { stack: original.stack }),
    driver: "local",
    driverOpts: {},
    labels: {},
    external: false,
    originalName: original.name,
    ...(isKeptAfterDataLoss ? { isKeptAfterDataLoss } : {}),
    createdAtMs: atMs,
  });
  changeSet.addChange(putPin(makeCurrent({ id, copies: [] }, [nodeId], { kind: "found" })));
}
