// Tells all nodes that a container on one of them is paused, so that they do not restart its callers. Nothing is stored,
// because a pause lasts only seconds.

import type { NodeId } from "#core/base/ids.ts";
import { MAX_EXPECTED_PAUSE_MS } from "#core/protocol/moment-calls.ts";
import type { Clock } from "#ports/clock.ts";

/** Reports are merged for this long, so that one node cannot flood the sessions of the others. */
const MERGE_MS = 100;

export class PauseRelay {
  readonly #clock: Clock;
  readonly #sendToAll: (remainingMs: number) => void;
  readonly #endsMs = new Map<NodeId, number>();
  #isSendDue = false;

  constructor(clock: Clock, sendToAll: (remainingMs: number) => void) {
    this.#clock = clock;
    this.#sendToAll = sendToAll;
  }

  record(id: NodeId, remainingMs: number): void {
    const limitedMs = Number.isFinite(remainingMs) ? Math.min(remainingMs, MAX_EXPECTED_PAUSE_MS) : 0;
    this.#endsMs.set(id, this.#clock.bootMs() + limitedMs);
    if (!this.#isSendDue) this.#clock.after(MERGE_MS, () => this.#send());
    this.#isSendDue = true;
  }

  #send(): void {
    const nowMs = this.#clock.bootMs();
    this.#isSendDue = false;
    for (const [id, endMs] of this.#endsMs) if (endMs <= nowMs) this.#endsMs.delete(id);
    this.#sendToAll(Math.ceil(Math.max(nowMs, ...this.#endsMs.values()) - nowMs));
  }
}
