// Sends each request to one of several addresses, which belong to a primary coordinator and its standby. A health check
// finds an address that has a primary, so that no request waits for a dead machine. A read request that gets no answer
// is repeated. A write is repeated only if it was not delivered, or the answer says that nothing was done.

import { DavitError } from "#core/base/errors.ts";
import { Addresses, type Choice, type FailoverOptions, hasNoPrimary } from "./addresses.ts";
import { NoAnswerError, NotReachedError, UNKNOWN_OUTCOME_HINT } from "./response-errors.ts";
import type { ApiRequest, Transport } from "./transport.ts";

/** How long a request is repeated. If the primary's disk hangs, the standby takes over after about 7 s. */
const RETRY_TIMEOUT_MS = 15_000;
const RETRY_DELAY_MS = 500;

/** The first transport is preferred, until another one has answered in its place. */
export function createFailoverTransport(transports: readonly Transport[], options: FailoverOptions): Transport {
  const addresses = new Addresses(transports, options);
  const send = <Result>(call: ApiRequest, isRead: boolean, run: (transport: Transport) => Promise<Result>) =>
    repeat(
      options,
      call,
      isRead,
      () => addresses.chooseUnlessRecent(),
      (transport) => addresses.watch(run(transport)),
    );
  return {
    json: (call) =>
      call.method === "GET"
        ? readBesideCheck(addresses, call, options)
        : send(call, false, (transport) => transport.json(call)),
    bytes: (call) => send(call, call.method === "GET", (transport) => transport.bytes(call)),
    stream: (call) => send(call, call.method === "GET", (transport) => transport.stream(call)),
    // A WebSocket upgrade uses GET, but counts as a write, because it starts a command in a container.
    upgrade: (call) => send(call, false, (transport) => transport.upgrade(call)),
  };
}

/** Asks the preferred address while it is being checked. Its answer counts only if the check chooses that address. */
async function readBesideCheck(addresses: Addresses, call: ApiRequest, options: FailoverOptions): Promise<unknown> {
  const { preferred } = addresses;
  const unneeded = new AbortController();
  const signal = AbortSignal.any([unneeded.signal, ...(call.signal === undefined ? [] : [call.signal])]);
  let early = preferred?.json({ ...call, signal });
  early?.catch(() => undefined);
  const read = (transport: Transport): Promise<unknown> => {
    const answer = transport === preferred ? early : undefined;
    early = undefined;
    return addresses.watch(answer ?? transport.json(call));
  };
  try {
    return await repeat(options, call, true, () => addresses.choose(), read);
  } finally {
    unneeded.abort();
  }
}

async function repeat<Result>(
  { nowMs, pause, onWait }: FailoverOptions,
  call: ApiRequest,
  isRead: boolean,
  choose: () => Promise<Choice>,
  run: (transport: Transport) => Promise<Result>,
): Promise<Result> {
  let deadlineMs: number | undefined;
  for (;;) {
    let isSent = false;
    let choice: Choice | undefined;
    try {
      choice = await choose();
      const { transport, noPrimaryError } = choice;
      // An archive can be read only once, so it is not sent to a coordinator that would refuse it.
      if (call.archive !== undefined && noPrimaryError !== undefined) throw noPrimaryError;
      isSent = true;
      return await run(transport);
    } catch (error) {
      const isRepeatable = isRead || (error instanceof NotReachedError && call.archive === undefined);
      if (error instanceof NoAnswerError && !isRepeatable) throw unknownOutcomeError(error);
      const isRefused = hasNoPrimary(error) && !(isSent && call.archive !== undefined);
      // During a takeover, both addresses may be closed for a moment. So a failed health check is repeated, but only if
      // an earlier attempt has indicated a takeover. Otherwise the addresses are probably wrong.
      const isTakeoverRunning = !isSent && deadlineMs !== undefined;
      if (!(isRefused || isTakeoverRunning || error instanceof NoAnswerError) || call.signal?.aborted === true)
        throw error;
      if (deadlineMs === undefined) onWait?.(`waiting up to ${RETRY_TIMEOUT_MS / 1_000} s for a primary coordinator …`);
      deadlineMs ??= nowMs() + RETRY_TIMEOUT_MS;
      if (nowMs() >= deadlineMs) throw choice?.limit ?? error;
    }
    await pause(RETRY_DELAY_MS, call.signal);
  }
}

function unknownOutcomeError(cause: DavitError): DavitError {
  return new DavitError(cause.code, cause.message, {
    hint: UNKNOWN_OUTCOME_HINT,
    cause,
  });
}
