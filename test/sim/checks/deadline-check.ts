// Reports problems that a working coordinator does not fix within a deadline, even while faults are injected.

import { GOOD_STORE } from "../fakes/sim-store.ts";
import type { Cluster } from "../world/cluster.ts";
import type { CheckName } from "./check-names.ts";
import type { ViolationRecorder } from "./violation.ts";

type RunningCoordinator = NonNullable<Cluster["running"]>;

export type DeadlineRule = {
  readonly check: CheckName;
  readonly withinMs: number;
  /** Returns a message for each current problem. The key stays the same while a problem lasts. */
  readonly find: (running: RunningCoordinator) => ReadonlyMap<string, string>;
};

/** Regular polls come at random times. Between two of them, a problem could end and begin again unseen. */
const FOLLOW_UP_MS = 500;

export class DeadlineCheck {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #rule: DeadlineRule;
  /** When each problem was first seen, by its key and the coordinator's last start and pause. */
  readonly #sinceMs = new Map<string, number>();
  #hasFollowUp = false;

  constructor(findings: ViolationRecorder, cluster: Cluster, rule: DeadlineRule) {
    this.#findings = findings;
    this.#cluster = cluster;
    this.#rule = rule;
  }

  /** Looks for problems and reports those past the deadline. Call it regularly. */
  poll(): void {
    const found = this.#find();
    for (const key of this.#sinceMs.keys()) if (!found.has(key)) this.#sinceMs.delete(key);
    const { nowMs } = this.#cluster.simulation;
    for (const [key, sentence] of found) {
      const sinceMs = this.#sinceMs.get(key) ?? nowMs;
      this.#sinceMs.set(key, sinceMs);
      if (nowMs - sinceMs > this.#rule.withinMs) this.#findings.report(this.#rule.check, sentence);
    }
    if (found.size === 0 || this.#hasFollowUp) return;
    this.#hasFollowUp = true;
    this.#cluster.simulation.scheduler.after(FOLLOW_UP_MS, undefined, () => {
      this.#hasFollowUp = false;
      this.poll();
    });
  }

  /** Finds nothing while the coordinator is down, paused, or slowed by a disk or its standby. */
  #find(): ReadonlyMap<string, string> {
    const { machine, running, simulation } = this.#cluster;
    const isSlow =
      this.#cluster.members.some(
        ({ file }) => file.health.fault !== undefined || file.health.syncMs > GOOD_STORE.syncMs || file.hasSlowCommit,
      ) || this.#cluster.pair?.delaysCommits === true;
    const isDelayed = isSlow || machine.isPaused || machine.resumedMs > simulation.nowMs;
    if (running === undefined || this.#findings.exempts("deadlines of a slow coordinator", isDelayed)) return new Map();
    this.#findings.count(this.#rule.check);
    const found = [...this.#rule.find(running)];
    return new Map(found.map(([key, sentence]) => [`${running.nonce}/${machine.resumedMs}/${key}`, sentence]));
  }
}
