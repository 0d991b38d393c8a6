// Defines the flags for the settings of edge nodes, which `davit node update` and `davit site update` share.

import { formatDuration } from "#client/units.ts";
import type { NodePatch, NodeView } from "#contract/nodes/nodes.ts";
import { formatBandwidth, parseBandwidth } from "#core/base/bandwidth.ts";
import { parseDuration } from "../../base/durations.ts";
import { stringFlag } from "../../base/flags.ts";

export type LinkFlags = { readonly lease?: string; readonly bandwidth?: string };

export const LINK_FLAGS = {
  lease: stringFlag(
    "DURATION",
    "how long an edge node may be silent before it counts as lost: 15s to 1h; at first 60s",
  ),
  bandwidth: stringFlag(
    "RATE",
    "the limit for images, files and upgrades that an edge node is sent, such as 2mbit; 'none' removes it",
  ),
} as const;

export function linkPatchOf({ lease, bandwidth }: LinkFlags): Pick<NodePatch, "leaseMs" | "bitsPerSecond"> {
  return {
    ...(lease === undefined ? {} : { leaseMs: parseDuration(lease) }),
    ...(bandwidth === undefined ? {} : { bitsPerSecond: bandwidth === "none" ? null : parseBandwidth(bandwidth) }),
  };
}

export function describeEdgeNode(
  name: string,
  { site, leaseMs, bitsPerSecond }: NonNullable<NodeView["edge"]>,
): string {
  const bandwidth = bitsPerSecond === undefined ? "no limit of bandwidth" : `at most ${formatBandwidth(bitsPerSecond)}`;
  return `${name} is in the site ${site}, with a lease of ${formatDuration(leaseMs)} and ${bandwidth}`;
}
