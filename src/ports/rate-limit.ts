// Lets a command wait until a host accepts connections again. The code that dials only reports the limit, because its
// caller may have another host to try, and knows how to tell the user.

import { DavitError } from "#core/base/errors.ts";
import type { Clock } from "./clock.ts";

export class RateLimitError extends DavitError {
  readonly waitMs: number;

  constructor(host: string, waitMs: number) {
    super("ssh_failed", `${host} refuses further SSH connections, probably because of a rate limit (ufw limit)`, {
      hint: "wait 30 s, or exempt this machine's address on that host: `sudo ufw prepend allow from ADDRESS to any port ssh`",
    });
    this.waitMs = waitMs;
  }
}

export type RateLimitWait = Pick<Clock, "sleep"> & { readonly onWait?: ((message: string) => void) | undefined };

/** Other commands may use up the connections of the next period. */
const MAX_WAITS = 3;

/** Runs `connect` again after each `RateLimitError`. */
export async function waitingForRateLimit<Result>(
  wait: RateLimitWait,
  connect: () => Promise<Result>,
): Promise<Result> {
  for (let waits = 0; ; waits++) {
    try {
      return await connect();
    } catch (error) {
      if (!(error instanceof RateLimitError) || waits === MAX_WAITS) throw error;
      wait.onWait?.(`${error.message}; waiting ${Math.max(1, Math.round(error.waitMs / 1_000))} s …`);
      await wait.sleep(error.waitMs);
    }
  }
}
