// Checks invariant S20 for engines: a task is replaced only after its engine has been down for its `replace_after`.

import type { NodeId } from "#core/base/ids.ts";
import type { NodeStatus, Task } from "#core/model/records.ts";
import { type State, versionKey } from "#core/model/world.ts";
import { isEngineDown } from "./node-gone.ts";
import { nameOf } from "./slot-facts.ts";
import type { ViolationRecorder } from "./violation.ts";

/** Each step of the wall clock is measured with two clocks that count whole milliseconds. */
const ROUNDING_MS = 20;

export class EngineDelayCheck {
  readonly #findings: ViolationRecorder;
  /** When the coordinator learned of each node's last outage. */
  readonly #downSinceMs = new Map<NodeId | undefined, number>();

  constructor(findings: ViolationRecorder) {
    this.#findings = findings;
  }

  nodeStatus(state: State, { id, conditions }: NodeStatus, nowMs: number): void {
    if (conditions?.engine !== undefined && !isEngineDown(state, id)) this.#downSinceMs.set(id, nowMs);
  }

  created(state: State, task: Task, nowMs: number): void {
    const before = state.task.get(task.replaces ?? "");
    if (task.startCause !== "engine_down" || before?.desired !== "running") return;
    const version = state.service.get(task.serviceId)?.version ?? 0;
    const afterMs = state.serviceVersion.get(versionKey(task.serviceId, version))?.spec.replaceAfterMs;
    if (afterMs === undefined) return;
    const downMs = nowMs - (this.#downSinceMs.get(before.nodeId) ?? nowMs);
    this.#findings.check(
      "S20 delay without an engine",
      downMs >= afterMs - ROUNDING_MS,
      () => `${nameOf(state, task)} is replaced after ${downMs} ms without an engine, and its service waits ${afterMs}`,
    );
  }
}
