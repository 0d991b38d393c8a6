// Renders the resource usage tables of `davit top`. Pure.

import type { UsageMetrics, UsageView } from "#contract/monitoring/usage.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { renderTable } from "./table.ts";

export const USAGE_SORT_ORDERS = ["cpu", "memory", "network", "name"] as const;
export type UsageLayout = { readonly sort: (typeof USAGE_SORT_ORDERS)[number]; readonly tasks: boolean };

/** The value to sort by for each --sort order. Rows are sorted in descending order, and ties stay sorted by name. */
const SORT_KEYS: Readonly<Record<UsageLayout["sort"], (metrics: UsageMetrics) => number>> = {
  // Rounded as displayed, so that idle rows do not change places.
  cpu: ({ cpuCores = 0 }) => Math.round(cpuCores * 100),
  memory: ({ memoryBytes = 0 }) => memoryBytes,
  network: ({ receivedBytesPerSecond = 0, sentBytesPerSecond = 0 }) => receivedBytesPerSecond + sentBytesPerSecond,
  name: () => 0,
};
const RESOURCE_COLUMNS = ["CPU", "MEMORY", "IN", "OUT"];

export function missingNodeWarnings({ missing: missingNodes }: UsageView): readonly string[] {
  return missingNodes.map(({ node, reason }) => `warning: ${node} is not included: ${reason}`);
}

export function usageLines(usage: UsageView, layout: UsageLayout, width?: number): readonly string[] {
  if (usage.nodes.length === 0)
    return [
      usage.missing.length === 0 ? "there are no nodes yet: add one with `davit node add`" : "no node was measured",
    ];
  const compare = (a: UsageMetrics, b: UsageMetrics): number => SORT_KEYS[layout.sort](b) - SORT_KEYS[layout.sort](a);
  const nodeNames = new Map(usage.nodes.map(({ id, name }) => [id, name]));
  const nodeRows = usage.nodes.map((node) => {
    const [cpu, memory, ...traffic] = resourceCells(node);
    return [node.name, `${cpu} of ${node.cpus}`, `${memory} of ${formatBytes(node.memoryTotalBytes)}`, ...traffic];
  });
  const serviceRows = usage.services.toSorted(compare).map((service) => {
    const requests = [service.requestsPerSecond, service.errorsPerSecond].map((rate) => rate?.toFixed(1) ?? "-");
    return [service.name, ...resourceCells(service), ...requests];
  });
  const taskRows = usage.tasks
    .toSorted(compare)
    .map((task) => [task.name, nodeNames.get(task.nodeId) ?? "", ...resourceCells(task)]);
  const tables = [renderTable(["NODE", ...RESOURCE_COLUMNS], nodeRows, width)];
  if (serviceRows.length > 0)
    tables.push(renderTable(["SERVICE", ...RESOURCE_COLUMNS, "REQ/S", "5XX/S"], serviceRows, width));
  if (layout.tasks && taskRows.length > 0)
    tables.push(renderTable(["TASK", "NODE", ...RESOURCE_COLUMNS], taskRows, width));
  return tables.join("\n\n").split("\n");
}

function resourceCells({
  cpuCores,
  memoryBytes,
  receivedBytesPerSecond,
  sentBytesPerSecond,
  stackAsleep,
}: UsageMetrics & { readonly stackAsleep?: true }): readonly string[] {
  return [
    stackAsleep ? "asleep" : (cpuCores?.toFixed(2) ?? "-"),
    memoryBytes === undefined ? "-" : formatBytes(memoryBytes),
    ...[receivedBytesPerSecond, sentBytesPerSecond].map((rate) =>
      rate === undefined ? "-" : `${formatBytes(rate)}/s`,
    ),
  ];
}
