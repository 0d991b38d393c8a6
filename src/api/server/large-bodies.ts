// Keeps the large requests of confined tokens from stalling the coordinator. A body is checked and planned on the main
// thread, and after a stall of a few seconds all nodes count as silent, so that no task can be placed or replaced.

import { confinementOfScopes } from "#auth/roles.ts";
import { DavitError } from "#core/base/errors.ts";
import { QueuesByKey } from "#core/base/queues-by-key.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Clock } from "#ports/clock.ts";
import type { Actor } from "./context.ts";
import { callerOf } from "./limits.ts";

/** The time of a request grows with its values rather than its bytes. A stack at its other limits has half as many. */
export const MAX_CONFINED_VALUES = 200_000;
/** A smaller body takes so little time that it need not wait. */
export const LARGE_BODY_BYTES = 16_384;
/** A request that has lasted longer has mostly waited, as for a registry. */
const MAX_PAUSE_MS = 2_000;

const [QUOTE, BACKSLASH, COMMA, OPENING_BRACKET, OPENING_BRACE] = [0x22, 0x5c, 0x2c, 0x5b, 0x7b];

export class LargeBodies {
  readonly #clock: Pick<Clock, "after">;
  readonly #nowMs: () => number;
  readonly #queues = new QueuesByKey(() => new SerialQueue());

  constructor(clock: Pick<Clock, "after">, nowMs: () => number) {
    this.#clock = clock;
    this.#nowMs = nowMs;
  }

  /**
   * Runs the large requests of one confined stack one after the other, each with a pause as long as itself. That leaves
   * half of the time to the nodes and to other callers. Rejects with `too_large` if the body has too many values.
   */
  handle<Result>(actor: Actor, body: Uint8Array, run: () => Promise<Result>): Promise<Result> {
    if (body.length < LARGE_BODY_BYTES || confinementOfScopes(actor.scopes) === undefined) return run();
    const { id } = callerOf(actor);
    let startedAtMs = 0;
    const result = this.#queues.run(id, () => {
      startedAtMs = this.#nowMs();
      checkValueCount(body);
      return run();
    });
    void this.#queues.run(id, () => this.#pause(Math.min(this.#nowMs() - startedAtMs, MAX_PAUSE_MS)));
    return result;
  }

  async #pause(ms: number): Promise<void> {
    if (ms > 0) await new Promise<void>((resolve) => void this.#clock.after(ms, resolve));
  }
}

function checkValueCount(body: Uint8Array): void {
  const count = countValues(body);
  if (count <= MAX_CONFINED_VALUES) return;
  throw new DavitError(
    "too_large",
    `the request has ${count} values, and the limit for a confined token is ${MAX_CONFINED_VALUES}`,
    { hint: "use fewer variables, labels and ports, or deploy some services at a time: `davit deploy SERVICE`" },
  );
}

/** Counts the items of all lists and objects in a JSON text, without parsing it. An empty one counts as one item. */
export function countValues(json: Uint8Array): number {
  let [count, isInString] = [0, false];
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) isInString = !isInString;
    else if (isInString) at += Number(byte === BACKSLASH);
    else if (byte === COMMA || byte === OPENING_BRACKET || byte === OPENING_BRACE) count++;
  }
  return count;
}
