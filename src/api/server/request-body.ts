// Reads a whole request body into memory before the request is handled. Limits the size of a body and the total per
// caller. The timeout depends on progress, so a slow upload succeeds and an abandoned one releases its memory.

import { DavitError } from "#core/base/errors.ts";
import { MAX_BODY_BYTES } from "#core/protocol/limits.ts";
import type { Clock } from "#ports/clock.ts";
import type { Actor } from "./context.ts";
import { PerCallerLimit, MAX_BUFFERED_BODY_BYTES } from "./limits.ts";

/**
 * In each period of this length, a body must deliver at least MIN_PROGRESS_BYTES or end. The period is long enough
 * to tolerate a connection that stalls for a few seconds.
 */
export const PROGRESS_INTERVAL_MS = 30_000;
/** Minimum bytes per period. This equals 137 bytes per second, which is slower than any real connection. */
export const MIN_PROGRESS_BYTES = 4_096;

/** The initial size of a body's buffer. It doubles when it is full. */
const INITIAL_BUFFER_BYTES = 65_536;

/** A body that was read. Call `release` when it is no longer needed. */
export type ReceivedBody = { readonly bytes: Uint8Array<ArrayBuffer>; readonly release: () => void };

export class RequestBodyReader {
  readonly #clock: Pick<Clock, "after">;
  readonly #memoryLimit = new PerCallerLimit(
    MAX_BUFFERED_BODY_BYTES,
    (name, max) =>
      new DavitError("too_many", `too many large requests: '${name}' is already sending ${max / 1_048_576} MiB`, {
        hint: "send fewer large requests at once",
      }),
  );

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /**
   * Reads a body. Throws `too_large`, `too_many`, `timeout` if the body stalls, or `invalid_input` if the connection
   * ends early.
   */
  async read(request: Request, actor: Actor): Promise<ReceivedBody> {
    const { body, headers } = request;
    if (Number(headers.get("content-length") ?? 0) > MAX_BODY_BYTES) throw tooLargeError();
    if (body === null) return { bytes: new Uint8Array(), release: () => undefined };
    let buffer = new Uint8Array();
    const releaseCallbacks: (() => void)[] = [];
    const release = (): void => releaseCallbacks.forEach((releaseOne) => releaseOne());
    const reader = body.getReader();
    const progress = this.#watchProgress(() => void reader.cancel().catch(() => undefined));
    try {
      for (;;) {
        const { done, value } = await reader.read().catch(throwConnectionEnded);
        if (done) break;
        const offset = progress.size;
        progress.size += value.length;
        if (progress.size > MAX_BODY_BYTES) throw tooLargeError();
        if (progress.size > buffer.length) {
          const largerBuffer = new Uint8Array(Math.max(INITIAL_BUFFER_BYTES, 2 * buffer.length, progress.size));
          releaseCallbacks.push(this.#memoryLimit.acquire(actor, largerBuffer.length - buffer.length));
          largerBuffer.set(buffer);
          buffer = largerBuffer;
        }
        buffer.set(value, offset);
      }
      if (progress.hasStalled) throw timeoutError(progress.size);
      return { bytes: buffer.subarray(0, progress.size), release };
    } catch (error) {
      release();
      await reader.cancel().catch(() => undefined);
      throw error;
    } finally {
      progress.stop();
    }
  }

  /** Calls `onStall` once, after the first period in which too few bytes arrived. */
  #watchProgress(onStall: () => void): { size: number; hasStalled: boolean; stop: () => void } {
    let previousSize = 0;
    const checkProgress = (): void => {
      if (progress.size - previousSize < MIN_PROGRESS_BYTES) {
        progress.hasStalled = true;
        onStall();
        return;
      }
      previousSize = progress.size;
      timer = this.#clock.after(PROGRESS_INTERVAL_MS, checkProgress);
    };
    let timer = this.#clock.after(PROGRESS_INTERVAL_MS, checkProgress);
    const progress = { size: 0, hasStalled: false, stop: () => timer.cancel() };
    return progress;
  }
}

function tooLargeError(): DavitError {
  return new DavitError("too_large", `invalid request: its body is larger than ${MAX_BODY_BYTES / 1_048_576} MiB`);
}

function timeoutError(size: number): DavitError {
  return new DavitError(
    "timeout",
    `the request's body did not arrive in time: less than ${MIN_PROGRESS_BYTES / 1_024} KiB came in ${PROGRESS_INTERVAL_MS / 1_000} s, ${size} bytes in all`,
    { hint: "send the request again" },
  );
}

function throwConnectionEnded(): never {
  throw new DavitError("invalid_input", "the connection ended before the whole request arrived");
}
