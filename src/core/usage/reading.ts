// Validates an agent's usage reading, so that a faulty node cannot corrupt the metrics of other nodes or the metrics
// output. Pure.

import { DavitError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { Counters, TaskCounters, UsageReading } from "../model/nodes/usage-counters.ts";
import type { Task } from "../model/records.ts";
import type { State } from "../model/world.ts";

const RESOURCE_COUNTERS = ["cpuSeconds", "memoryBytes", "receivedBytes", "sentBytes"] as const;
/** The kernel's counters have 64 bits. */
const MAX_COUNTER_VALUE = 2 ** 64;

/** Drops counters that are not valid numbers. Throws `unavailable` if the response is not a reading at all. */
export function parseReading(response: unknown): UsageReading {
  const { bootId, bootMs, node, tasks, services, routes } = fieldsOf(response);
  if (typeof bootId !== "string" || !isCounterValue(bootMs))
    throw new DavitError("unavailable", "its agent sent invalid usage statistics");
  return {
    bootId,
    bootMs: Math.round(bootMs),
    node: countersOf(node, RESOURCE_COUNTERS),
    tasks: parseEntries(tasks, (task) => {
      const { containerId, ageMs } = fieldsOf(task);
      return {
        ...countersOf(task, RESOURCE_COUNTERS),
        containerId: typeof containerId === "string" ? containerId : "",
        ageMs: isCounterValue(ageMs) ? ageMs : bootMs,
      };
    }),
    services: parseEntries(services, (service) => countersOf(service, ["requests", "errors"])),
    ...(routes !== undefined && { routes: parseEntries(routes, (route) => countersOf(route, ["requests", "errors"])) }),
  };
}

/** Returns the tasks in a reading that are assigned to this node. A node may report only its own tasks. */
export function assignedTasksInReading(
  state: State,
  nodeId: NodeId,
  reading: UsageReading,
): readonly { readonly task: Task; readonly counters: TaskCounters }[] {
  return Object.entries(reading.tasks).flatMap(([id, counters]) => {
    const task = state.task.get(id);
    return task?.nodeId === nodeId ? [{ task, counters }] : [];
  });
}

function countersOf(value: unknown, names: readonly (keyof Counters)[]): Counters {
  const fields = fieldsOf(value);
  return Object.fromEntries(names.filter((name) => isCounterValue(fields[name])).map((name) => [name, fields[name]]));
}

function parseEntries<Item>(value: unknown, parseItem: (item: unknown) => Item): Readonly<Record<string, Item>> {
  return Object.fromEntries(Object.entries(fieldsOf(value)).map(([id, item]) => [id, parseItem(item)]));
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>) : {};
}

function isCounterValue(value: unknown): value is number {
  return typeof value === "number" && value >= 0 && value <= MAX_COUNTER_VALUE;
}
