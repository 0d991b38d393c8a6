// Runs the real UsageController on a WorldModel whose agents report a constant load for each running task.

import type { ControllerContext } from "#coordinator/controllers/controller.ts";
import type { HistoryFile } from "#coordinator/usage/history-file.ts";
import { UsageController } from "#coordinator/usage/usage-controller.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import type { Counters, UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Node, Service } from "#core/model/records.ts";
import { type State, versionKey } from "#core/model/world.ts";
import { emptyHistory } from "#core/usage/history.ts";
import type { Clock } from "#ports/clock.ts";

/** A task uses 0.05 cores, 32 MiB, and 1 and 4 KiB/s, a node ten times that. Each node routes 10 requests a second to a service, and 0.1 fail. */
export function steadyReading(state: State, node: Node, bootMs: number): UsageReading {
  const seconds = bootMs / 1_000;
  const load = (times: number): Counters => ({
    cpuSeconds: times * 0.05 * seconds,
    memoryBytes: times * 32 * 2 ** 20,
    receivedBytes: times * 1_024 * seconds,
    sentBytes: times * 4_096 * seconds,
  });
  const running = [...state.task.values()].filter(
    ({ id, nodeId }) => nodeId === node.id && state.taskStatus.get(id)?.state === "running",
  );
  const routed = [...state.service.values()].filter(
    ({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec.ingress !== undefined,
  );
  // All requests fail if the image has the tag "sick".
  const isSick = (service: Service): boolean =>
    currentVersion(state, service).spec.template.container.image.endsWith(":sick");
  return {
    bootId: "boot",
    bootMs,
    node: load(10),
    tasks: Object.fromEntries(running.map(({ id }) => [id, { ...load(1), containerId: id, ageMs: bootMs }])),
    services: Object.fromEntries(
      routed.map((service) => [
        service.id,
        { requests: 10 * seconds, errors: isSick(service) ? 10 * seconds : seconds / 10 },
      ]),
    ),
  };
}

export function historyInMemory(): HistoryFile {
  let saved = emptyHistory();
  return {
    read: async () => structuredClone(saved),
    write: async (history) => void (saved = structuredClone(history)),
  };
}

/** The second between two readings passes only on the nodes, so that measuring does not advance the test's clock. */
export function modelMeter(coordinatorContext: ControllerContext): UsageController {
  const { clock } = coordinatorContext;
  let sleptMs = 0;
  const nodeClock: Clock = {
    nowMs: () => clock.nowMs(),
    bootMs: () => clock.bootMs(),
    bootId: () => clock.bootId(),
    after: (delayMs, run) => clock.after(delayMs, run),
    sleep: async (delayMs) => void (sleptMs += delayMs),
  };
  const context = { ...coordinatorContext, clock: nodeClock };
  return new UsageController(context, {
    fetchCounters: async (node) => steadyReading(context.queue.state, node, clock.bootMs() + sleptMs),
    file: historyInMemory(),
  });
}
