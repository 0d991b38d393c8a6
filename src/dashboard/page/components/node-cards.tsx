// Renders the nodes as cards with their usage, for the overview.

import type { VNode } from "preact";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { sortedByName, type Cluster } from "../../model/cluster.ts";
import { nodeStatus } from "../../model/status.ts";
import { usageStore } from "../data/live.ts";
import { Badge, Bar, href, percent, pluralize } from "./components.tsx";

export const ADD_NODE_HINT = "Add one with davit node add root@HOST.";
const NEARLY_FULL_FRACTION = 0.9;

export function NodeCards({ cluster }: { readonly cluster: Cluster }): VNode {
  if (cluster.nodes.size === 0) return <p class="empty">There are no nodes. {ADD_NODE_HINT}</p>;
  return (
    <div class="grid">
      {sortedByName(cluster.nodes.values()).map((node) => (
        <NodeCard key={node.id} node={node} />
      ))}
    </div>
  );
}

function NodeCard({ node }: { readonly node: NodeView }): VNode {
  const status = nodeStatus(node);
  const usage = usageStore.value?.nodes.find(({ id }) => id === node.id);
  const missingUsage = usageStore.value?.missing.find((entry) => entry.node === node.name);
  const gauge = (name: string, fraction: number, total: string): VNode => (
    <span class={`gauge ${fraction > NEARLY_FULL_FRACTION ? "warn" : "busy"}`}>
      {name}
      <Bar fraction={fraction} />
      <span>
        {percent(fraction)} <span class="dim">of {total}</span>
      </span>
    </span>
  );
  return (
    <a class={`card ${status[0]}`} href={href("nodes", node.name)}>
      <span class="row space-between">
        <b>{node.name}</b>
        <Badge status={status} />
      </span>
      <span class="dim truncate">
        {pluralize(node.tasks, "task")} · {node.edge === undefined ? node.address : `site ${node.edge.site}`}
      </span>
      {node.presence === "ready" && missingUsage && <span class="dim">Not measured: {missingUsage.reason}</span>}
      {usage?.cpuCores !== undefined &&
        gauge("CPU", Math.min(1, usage.cpuCores / usage.cpus), pluralize(usage.cpus, "core"))}
      {usage?.memoryBytes !== undefined &&
        gauge("Memory", usage.memoryBytes / usage.memoryTotalBytes, formatBytes(usage.memoryTotalBytes))}
    </a>
  );
}
