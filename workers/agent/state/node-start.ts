// Knows how long ago this node came back from a reboot, and which services were lost by then. Tasks wait for their
// dependencies only in that first time. Its beginning is kept on tmpfs, so a restart of the agent does not prolong it.

import { reasonOf } from "#core/base/errors.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { Reboot, TaskRun } from "../plan/base/types.ts";

const START_FILE = "node-start.json";

type NodeStartPorts = { readonly disk: AgentDisk; readonly clock: Clock; readonly log: Log };

export class NodeStart {
  readonly #clock: Clock;
  readonly #startedBootMs: number | undefined;
  /** The lost services according to the first routes that a coordinator has sent since. */
  #lostServices: ReadonlySet<string> | undefined;

  private constructor(clock: Clock, startedBootMs: number | undefined) {
    this.#clock = clock;
    this.#startedBootMs = startedBootMs;
  }

  /** The host has rebooted if an unfinished task's record is from another boot. */
  static async load({ disk, clock, log }: NodeStartPorts, runs: Iterable<TaskRun>, bootId: string): Promise<NodeStart> {
    const stored = await disk.readVolatile(START_FILE);
    if (stored !== undefined) return new NodeStart(clock, Number(stored));
    if ([...runs].every((run) => run.bootId === bootId || run.status.exhausted)) return new NodeStart(clock, undefined);
    const startedBootMs = clock.bootMs();
    await disk
      .writeVolatile(START_FILE, String(startedBootMs))
      .catch((error: unknown) => log.warn("cannot save when the node has started", { reason: reasonOf(error) }));
    return new NodeStart(clock, startedBootMs);
  }

  /** Undefined if no reboot has interrupted this node's tasks. */
  get reboot(): Reboot | undefined {
    if (this.#startedBootMs === undefined) return undefined;
    return { ageMs: this.#clock.bootMs() - this.#startedBootMs, lostServices: this.#lostServices };
  }

  recordRoutes(sections: Routes["sections"]): void {
    this.#lostServices ??= new Set(
      Object.values(sections).flatMap(({ content }) =>
        content.kind === "service" && content.absence === "lost" ? content.name : [],
      ),
    );
  }
}
