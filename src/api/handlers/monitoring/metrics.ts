// Renders metrics in the Prometheus text format, one metric family after another. Ingress counters restart from zero
// when a service's routes are recreated; Prometheus treats that as a counter reset. Pure.

import { volumeProtectionOf } from "#core/backups/protection/protection.ts";
import { engineDownCondition } from "#core/facts/nodes/nodes.ts";
import { serviceNameOf, taskName } from "#core/facts/services/tasks.ts";
import type { TrafficStats } from "#core/model/network/traffic-stats.ts";
import { CONDITION_NAMES } from "#core/model/nodes/node-conditions.ts";
import type { World } from "#core/model/world.ts";
import { assignedTasksInReading } from "#core/usage/reading.ts";
import type { NodeReading } from "../../backend/usage-backend.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { volumeBackupView } from "../../views/volumes/backup-views.ts";
import { type NodeStatsResult, ingressStatsView } from "./ingress-stats.ts";
import { headerLines, type MetricType, sampleLine } from "./prometheus-text.ts";

type MetricFamily = {
  readonly name: string;
  readonly type: MetricType;
  readonly help: string;
  readonly getValue: (stats: TrafficStats) => number;
};

/** Ingress metrics. Each is exported per service and node. */
const INGRESS_FAMILIES: readonly MetricFamily[] = [
  ingressCounter(
    "requests",
    "Requests that were routed to the service (SNI routes count connections instead)",
    (stats) => stats.requests,
  ),
  ingressCounter("received_bytes", "Bytes from clients", (stats) => stats.bytesIn),
  ingressCounter("sent_bytes", "Bytes to clients", (stats) => stats.bytesOut),
  ingressCounter("rejected", "Requests that an option of the route rejected", (stats) => stats.rejected),
  ingressCounter("retries", "Retries of connections to containers", (stats) => stats.retries),
  ingressCounter("unreached", "Requests for which no container could be reached", (stats) => stats.unreached),
  ingressCounter("broken", "Responses of containers that were incomplete or not HTTP", (stats) => stats.broken),
  ingressGauge("open", "Open requests or connections", (stats) => stats.open),
  ingressGauge(
    "first_byte_seconds",
    "Time until the first byte of the response, mean of the last 1024 requests",
    (stats) => stats.firstByteMs / 1_000,
  ),
  ingressGauge(
    "duration_seconds",
    "Time until the end of the response, mean of the last 1024 requests",
    (stats) => stats.tookMs / 1_000,
  ),
];

/** Usage metrics. Each is exported for nodes and for tasks. */
const USAGE_FAMILIES = [
  ["cpuSeconds", "cpu_seconds_total", "counter", "CPU time used"],
  ["memoryBytes", "memory_bytes", "gauge", "Memory in use, without cached files that the kernel can drop"],
  ["receivedBytes", "network_received_bytes_total", "counter", "Bytes received"],
  ["sentBytes", "network_sent_bytes_total", "counter", "Bytes sent"],
] as const;

/**
 * Renders all metrics. In the ingress view, `figures` are the traffic statistics and `answers` are the response counts
 * by status class. If a node could not be queried, its `stats` or `reading` is a string that says why.
 */
export function renderMetrics(
  world: World,
  nodeResults: readonly NodeStatsResult[],
  readings: readonly NodeReading[],
  healthLines: readonly string[],
): string {
  const { services } = ingressStatsView(world.state, nodeResults);
  const rows = services.flatMap(({ service, nodes }) =>
    nodes.map(({ node, figures: stats }) => ({ figures: stats, labels: { service, node } })),
  );
  const lines = [
    ...headerLines(
      "davit_node_ready",
      "gauge",
      "1 if the node is connected to the coordinator and its container engine answers",
    ),
    ...nodeResults.map(({ node }) =>
      sampleLine(
        "davit_node_ready",
        { node: node.name },
        world.presence.get(node.id) === "ready" && engineDownCondition(world.state, node.id) === undefined ? 1 : 0,
      ),
    ),
    ...headerLines("davit_node_condition", "gauge", "1 if the node's latest report includes this problem"),
    ...nodeResults.flatMap(({ node }) =>
      CONDITION_NAMES.map((condition) =>
        sampleLine(
          "davit_node_condition",
          { node: node.name, condition },
          world.state.nodeStatus.get(node.id)?.conditions?.[condition] === undefined ? 0 : 1,
        ),
      ),
    ),
    ...healthLines,
    ...backupLines(world),
    ...usageLines(world, readings),
    ...headerLines("davit_ingress_scraped", "gauge", "1 if these metrics include the ingress proxy of the node"),
    ...nodeResults.map(({ node, stats }) =>
      sampleLine("davit_ingress_scraped", { node: node.name }, typeof stats === "string" ? 0 : 1),
    ),
    ...headerLines("davit_ingress_responses_total", "counter", "Responses by status class"),
    ...rows.flatMap(({ figures: stats, labels }) =>
      Object.entries(stats.answers).map(([digit, value]) =>
        sampleLine("davit_ingress_responses_total", { ...labels, code: `${digit}xx` }, value),
      ),
    ),
    ...INGRESS_FAMILIES.flatMap(({ name, type, help, getValue }) => [
      ...headerLines(name, type, help),
      ...rows.map(({ figures: stats, labels }) => sampleLine(name, labels, getValue(stats))),
    ]),
  ];
  return `${lines.join("\n")}\n`;
}

/**
 * Renders the usage metrics of nodes and tasks. Tasks have their ID as a label, because two tasks have the same name
 * during an update.
 */
function usageLines({ state }: World, readings: readonly NodeReading[]): readonly string[] {
  const successfulReadings = readings.flatMap(({ node, reading }) =>
    typeof reading === "string" ? [] : [{ node, reading }],
  );
  const rows = {
    node: successfulReadings.map(({ node, reading }) => ({ counters: reading.node, labels: { node: node.name } })),
    task: successfulReadings.flatMap(({ node, reading }) =>
      assignedTasksInReading(state, node.id, reading).map(({ task, counters }) => ({
        counters,
        labels: { service: serviceNameOf(task, state), node: node.name, task: taskName(task, state), id: task.id },
      })),
    ),
  };
  const capacities = readings.flatMap(({ node }) => {
    const resources = state.nodeStatus.get(node.id)?.resources;
    return resources === undefined ? [] : [{ ...resources, node: node.name }];
  });
  return [
    ...headerLines("davit_usage_scraped", "gauge", "1 if these metrics include the usage of the node and its tasks"),
    ...readings.map(({ node, reading }) =>
      sampleLine("davit_usage_scraped", { node: node.name }, typeof reading === "string" ? 0 : 1),
    ),
    ...headerLines("davit_node_cpus", "gauge", "Cores of the node"),
    ...capacities.map(({ node, cpus }) => sampleLine("davit_node_cpus", { node }, cpus)),
    ...headerLines("davit_node_memory_capacity_bytes", "gauge", "Memory of the node"),
    ...capacities.map(({ node, memoryBytes }) => sampleLine("davit_node_memory_capacity_bytes", { node }, memoryBytes)),
    ...Object.entries(rows).flatMap(([kind, kindRows]) =>
      USAGE_FAMILIES.flatMap(([field, name, type, help]) => [
        ...headerLines(`davit_${kind}_${name}`, type, help),
        ...kindRows.flatMap(({ counters: { [field]: value }, labels }) =>
          value === undefined ? [] : [sampleLine(`davit_${kind}_${name}`, labels, value)],
        ),
      ]),
    ),
  ];
}

/** Renders the backup metrics of each volume that has backups or is configured for them. */
function backupLines({ state }: World): readonly string[] {
  const backups = [...state.volume.values()].flatMap((volume) => {
    const protection = volumeProtectionOf(state, volume);
    const view = volumeBackupView(state, volume, protection);
    const hasFailed = protection.state === "failed" || protection.state === "live_database";
    return view === undefined && !hasFailed ? [] : [{ volume: volume.name, ...view, hasFailed }];
  });
  return [
    ...headerLines(
      "davit_volume_backup_timestamp_seconds",
      "gauge",
      "Time of the volume's last backup; 0: there is none",
    ),
    ...backups.map(({ volume, lastAt }) =>
      sampleLine("davit_volume_backup_timestamp_seconds", { volume }, Date.parse(lastAt ?? toIsoTime(0)) / 1_000),
    ),
    ...headerLines(
      "davit_volume_backup_failed",
      "gauge",
      "1 if the last backup or trial restore failed or is overdue, or if backups cannot work",
    ),
    ...backups.map(({ volume, hasFailed, failures = [], obstacles, missing, run }) =>
      sampleLine(
        "davit_volume_backup_failed",
        { volume },
        hasFailed ||
          failures.some((one) => !one.isOvertaken) ||
          (obstacles ?? missing) !== undefined ||
          run?.isOverdue === true
          ? 1
          : 0,
      ),
    ),
  ];
}

function ingressCounter(name: string, help: string, getValue: MetricFamily["getValue"]): MetricFamily {
  return { name: `davit_ingress_${name}_total`, type: "counter", help, getValue };
}

function ingressGauge(name: string, help: string, getValue: MetricFamily["getValue"]): MetricFamily {
  return { name: `davit_ingress_${name}`, type: "gauge", help, getValue };
}
