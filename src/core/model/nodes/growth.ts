// Defines what a node reports about the service that has grown most, while its disk or memory is low. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import { formatBytes } from "../../base/format-bytes.ts";

export type NodeGrowth = NonNullable<NodeView["growth"]>;
export type DiskGrowth = NonNullable<NodeGrowth["disk"]>;
export type MemoryGrowth = NonNullable<NodeGrowth["memory"]>;
export type LargeFile = NonNullable<DiskGrowth["files"]>[number];

/** The container chooses these names, so they are quoted. */
export function describeFiles(files: readonly LargeFile[]): string {
  return files.map(({ path, bytes }) => `${JSON.stringify(path)} (${formatBytes(bytes)})`).join(", ");
}
