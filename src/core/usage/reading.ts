// Validates an agent's usage reading, so that a faulty node cannot corrupt the metrics of other nodes or the metrics
// output. Pure.

import { DavitError } from "../model/errors.ts";
import type { NodeId } from "../model/ids.ts";
import type { Task } from "../model/records.ts";
import type { Counters, TaskCounters, UsageReading } from "../model/usage-counters.ts";
import type { State } from "../model/world.ts";

const RESOURCES = ["cpuSeconds", "memoryBytes", "receivedBytes", "sentBytes"] as const;
/** The kernel's counters have 64 bits. */
const MAX_AMOUNT = 2 ** 64;

/** Drops counters that are not valid numbers. Throws `unavailable` if the response is not a reading at all. */
export function checkedReading(answer: unknown): UsageReading {
  const { bootId, bootMs, node, tasks, services } = fieldsOf(answer);
  if (typeof bootId !== "string" || !isAmount(bootMs))
    throw new DavitError("unavailable", "its agent sent figures that davit cannot read");
  return {
    bootId,
    bootMs: Math.round(bootMs),
    node: countersOf(node, RESOURCES),
    tasks: eachOf(tasks, (task) => {
      const { containerId, ageMs } = fieldsOf(task);
      return {
        ...countersOf(task, RESOURCES),
        containerId: typeof containerId === "string" ? containerId : "",
        ageMs: isAmount(ageMs) ? ageMs : bootMs,
      };
    }),
    services: eachOf(services, (service) => countersOf(service, ["requests", "errors"])),
  };
}

/** Returns the tasks in a reading that are assigned to this node. A node may report only its own tasks. */
export function tasksIn(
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
  return Object.fromEntries(names.filter((name) => isAmount(fields[name])).map((name) => [name, fields[name]]));
}

function eachOf<Item>(value: unknown, check: (item: unknown) => Item): Readonly<Record<string, Item>> {
  return Object.fromEntries(Object.entries(fieldsOf(value)).map(([id, item]) => [id, check(item)]));
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>) : {};
}

function isAmount(value: unknown): value is number {
  return typeof value === "number" && value >= 0 && value <= MAX_AMOUNT;
}
