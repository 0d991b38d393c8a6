// Repeats a request whose SSH connection a host's rate limit has refused. Nothing was sent, so that is safe for writes.

import { waitingForRateLimit } from "#ports/rate-limit.ts";
import type { FailoverOptions } from "./addresses.ts";
import type { ApiRequest, Transport } from "./transport.ts";

export function withRateLimitWait(transport: Transport, { pause, onWait }: FailoverOptions): Transport {
  let waitingCount = 0;
  const send = <Result>({ signal }: ApiRequest, run: () => Promise<Result>): Promise<Result> => {
    const sleep = async (delayMs: number): Promise<void> => {
      waitingCount += 1;
      await pause(delayMs, signal);
      waitingCount -= 1;
    };
    // Requests that wait together need one message.
    return waitingForRateLimit(
      {
        sleep,
        onWait: (message) => {
          if (waitingCount === 0) onWait?.(message);
        },
      },
      run,
    );
  };
  return {
    json: (call) => send(call, () => transport.json(call)),
    bytes: (call) => send(call, () => transport.bytes(call)),
    stream: (call) => send(call, () => transport.stream(call)),
    upgrade: (call) => send(call, () => transport.upgrade(call)),
  };
}
