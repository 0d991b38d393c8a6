// Renders the resource usage tables of `davit top`. Pure.

import type { Figures, UsageView } from "../../contract/usage.ts";
import { renderTable } from "./table.ts";
import { bytes } from "./units.ts";

export const USAGE_ORDERS = ["cpu", "memory", "network", "name"] as const;
export type UsageLayout = { readonly sort: (typeof USAGE_ORDERS)[number]; readonly tasks: boolean };

/** The value to sort by for each --sort order. Rows are sorted in descending order, and ties stay sorted by name. */
const WEIGHTS: Readonly<Record<UsageLayout["sort"], (figures: Figures) => number>> = {
  // Rounded as displayed, so that idle rows do not change places.
  cpu: ({ cpuCores = 0 }) => Math.round(cpuCores * 100),
  memory: ({ memoryBytes = 0 }) => memoryBytes,
  network: ({ receivedBytesPerSecond = 0, sentBytesPerSecond = 0 }) => receivedBytesPerSecond + sentBytesPerSecond,
  name: () => 0,
};
const RESOURCES = ["CPU", "MEMORY", "IN", "OUT"];

export function missingLines({ missing }: UsageView): readonly string[] {
  return missing.map(({ node, reason }) => `warning: ${node} is not included: ${reason}`);
}

export function usageLines(usage: UsageView, layout: UsageLayout): readonly string[] {
  if (usage.nodes.length === 0)
    return [
      usage.missing.length === 0 ? "there are no nodes yet: add one with davit node add" : "no node was measured",
    ];
  const order = (a: Figures, b: Figures): number => WEIGHTS[layout.sort](b) - WEIGHTS[layout.sort](a);
  const names = new Map(usage.nodes.map(({ id, name }) => [id, name]));
  const nodes = usage.nodes.map((node) => {
    const [cpu, memory, ...traffic] = cellsOf(node);
    return [node.name, `${cpu} of ${node.cpus}`, `${memory} of ${bytes(node.memoryTotalBytes)}`, ...traffic];
  });
  const services = usage.services.toSorted(order).map((service) => {
    const requests = [service.requestsPerSecond, service.errorsPerSecond].map((rate) => rate?.toFixed(1) ?? "-");
    return [service.name, ...cellsOf(service), ...requests];
  });
  const tasks = usage.tasks.toSorted(order).map((task) => [task.name, names.get(task.nodeId) ?? "", ...cellsOf(task)]);
  const tables = [renderTable(["NODE", ...RESOURCES], nodes)];
  if (services.length > 0) tables.push(renderTable(["SERVICE", ...RESOURCES, "REQ/S", "5XX/S"], services));
  if (layout.tasks && tasks.length > 0) tables.push(renderTable(["TASK", "NODE", ...RESOURCES], tasks));
  return tables.join("\n\n").split("\n");
}

function cellsOf({ cpuCores, memoryBytes, receivedBytesPerSecond, sentBytesPerSecond }: Figures): readonly string[] {
  return [
    cpuCores?.toFixed(2) ?? "-",
    memoryBytes === undefined ? "-" : bytes(memoryBytes),
    ...[receivedBytesPerSecond, sentBytesPerSecond].map((rate) => (rate === undefined ? "-" : `${bytes(rate)}/s`)),
  ];
}
