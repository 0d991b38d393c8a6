// Knows when a container of the cluster was last paused, as for a backup. The health checks of that container fail then,
// and so do those of its callers, which can be on any node and behind other services. The coordinator passes each node's
// pauses on to the others. davit's own pauses are announced, and those of `docker pause` are seen in Docker's events.

import { MAX_EXPECTED_PAUSE_MS } from "#core/protocol/moment-calls.ts";
import type { Clock } from "#ports/clock.ts";
import type { EngineContainer, EngineEvent } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";

/** After a pause, programs need a moment to answer what has queued up. */
const CATCH_UP_MS = 3_000;

export class Pauses {
  readonly #clock: Pick<Clock, "bootMs">;
  readonly #log: Log;
  readonly #report: (remainingMs: number) => void;
  /** For each paused container of this node, the time after which the pause can no longer be davit's own. */
  readonly #limitsMs = new Map<string, number>();
  /** For each container that davit has frozen, the function that ends its pause. */
  readonly #earlyEnds = new Map<string, () => void>();
  #ownEndMs = -Infinity;
  #clusterEndMs = -Infinity;

  constructor(clock: Pick<Clock, "bootMs">, log: Log, report: (remainingMs: number) => void) {
    this.#clock = clock;
    this.#log = log;
    this.#report = report;
  }

  /** For how long no pause has disturbed the health checks. It is negative while one does. */
  get undisturbedMs(): number {
    return this.#clock.bootMs() - Math.max(this.#ownEndMs, this.#clusterEndMs) - CATCH_UP_MS;
  }

  /** Call it before containers are frozen, and call its result when they run again. */
  begin(containers: readonly Pick<EngineContainer, "id" | "name">[], endEarly: () => void): () => void {
    for (const { id, name } of containers) {
      this.#log.info("container paused to copy its volume", { container: name });
      this.#earlyEnds.set(id, endEarly);
      this.#setPaused(id, true);
    }
    return () => {
      for (const { id } of containers) {
        this.#earlyEnds.delete(id);
        this.#setPaused(id, false);
      }
    };
  }

  isFrozen(containerId: string): boolean {
    return this.#earlyEnds.has(containerId);
  }

  /** The event itself counts, because Docker may not answer an inspection until the pause has ended. */
  recordEvent(event: EngineEvent): void {
    if (event.kind !== "container") return;
    // A frozen program would lose the time that it has to stop.
    if (event.action === "kill") this.#earlyEnds.get(event.containerId)?.();
    if (["pause", "unpause", "die"].includes(event.action))
      this.#setPaused(event.containerId, event.action === "pause");
  }

  /** Call it with all containers when events may have been missed. */
  recordContainers(containers: readonly EngineContainer[]): void {
    const pausedIds = new Set(containers.filter(({ state }) => state === "paused").map(({ id }) => id));
    for (const id of pausedIds.union(this.#limitsMs)) this.#setPaused(id, pausedIds.has(id) || this.isFrozen(id));
  }

  recordClusterPause(remainingMs: number): void {
    this.#clusterEndMs = this.#clock.bootMs() + remainingMs;
  }

  #setPaused(id: string, isPaused: boolean): void {
    if (isPaused === this.#limitsMs.has(id)) return;
    const nowMs = this.#clock.bootMs();
    if (isPaused) this.#limitsMs.set(id, nowMs + MAX_EXPECTED_PAUSE_MS);
    else this.#limitsMs.delete(id);
    this.#ownEndMs = Math.max(nowMs, ...this.#limitsMs.values());
    this.#report(Math.ceil(this.#ownEndMs - nowMs));
  }
}
