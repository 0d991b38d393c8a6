// Sends each request to one of several addresses, which belong to a primary coordinator and its standby. A health check
// first finds an address that has a primary, so that a dead machine never gets the request. A read request that gets no
// answer is repeated. A write is repeated only if the answer says that nothing was done.

import type { HealthView } from "../contract/system.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { NoAnswerError } from "./response-errors.ts";
import type { ApiRequest, Transport } from "./transport.ts";
import { RateLimitError } from "../ports/rate-limit.ts";

export type FailoverOptions = {
  readonly nowMs: () => number;
  /** Resolves after the delay, or when the signal aborts. */
  readonly pause: (delayMs: number, signal: AbortSignal | undefined) => Promise<void>;
  /** Called with a message for the user when a request begins to wait for a primary. */
  readonly onWait?: ((message: string) => void) | undefined;
};

/** How long a request is repeated. If the primary's disk hangs, the standby takes over after about 7 s. */
const RETRY_TIMEOUT_MS = 15_000;
const RETRY_DELAY_MS = 500;
/** How long to wait for the health check of one address before the next address is checked too. */
const NEXT_ADDRESS_DELAY_MS = 1_000;
const HEALTH_CHECK = { method: "GET", path: "/v1/health" } as const;

/** The first transport is preferred, until another one has answered in its place. */
export function createFailoverTransport(transports: readonly Transport[], options: FailoverOptions): Transport {
  let order = transports;
  const choose = async (): Promise<Choice> => {
    const choice = await findBestTransport(order, options);
    order = [choice.transport, ...order.filter((other) => other !== choice.transport)];
    return choice;
  };
  const send = <Result>(call: ApiRequest, isRead: boolean, run: (transport: Transport) => Promise<Result>) =>
    repeat(options, call, isRead, choose, run);
  return {
    json: (call) => send(call, call.method === "GET", (transport) => transport.json(call)),
    bytes: (call) => send(call, call.method === "GET", (transport) => transport.bytes(call)),
    stream: (call) => send(call, call.method === "GET", (transport) => transport.stream(call)),
    // A WebSocket upgrade uses GET, but counts as a write, because it starts a command in a container.
    upgrade: (call) => send(call, false, (transport) => transport.upgrade(call)),
  };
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
      if (error instanceof NoAnswerError && !isRead) throw unknownOutcomeError(error);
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

/** `noPrimaryError` is set if the coordinator behind `transport` answers, but has no primary. */
type Choice = {
  readonly transport: Transport;
  readonly noPrimaryError?: unknown;
  /** Set if another address, which may have the primary, could not be asked yet. */
  readonly limit?: RateLimitError | undefined;
};

/**
 * Resolves with the first transport that has a primary, or else with any transport that answers. A coordinator whose
 * cluster has no nodes is the last choice, because a coordinator that has lost its data starts a new, empty cluster.
 */
async function findBestTransport(transports: readonly Transport[], { pause }: FailoverOptions): Promise<Choice> {
  const abort = new AbortController();
  const { signal } = abort;
  // Resolves when the next address may be checked: after the previous check has failed, or after a delay.
  let nextCheckMayStart: Promise<unknown> = Promise.resolve();
  const errors: unknown[] = [];
  const withoutNodes = new Set<Transport>();
  const checkHealth = async (transport: Transport): Promise<void> => {
    signal.throwIfAborted();
    // Older coordinators omit `hasNodes`.
    const { hasNodes } = (await transport.json({ ...HEALTH_CHECK, signal })) as Partial<HealthView>;
    if (hasNodes !== false) return;
    withoutNodes.add(transport);
    throw new DavitError("unavailable", "the cluster has no nodes");
  };
  const choices = transports.map(async (transport): Promise<Choice> => {
    const thisCheckMayStart = nextCheckMayStart;
    const check = thisCheckMayStart.then(() => checkHealth(transport));
    nextCheckMayStart = thisCheckMayStart.then(() =>
      Promise.race([whenRejected(check), pause(NEXT_ADDRESS_DELAY_MS, signal)]),
    );
    try {
      await check;
      return { transport };
    } catch (error) {
      errors.push(error);
      if (!hasNoPrimary(error)) throw error;
      await pause(NEXT_ADDRESS_DELAY_MS, signal);
      return { transport, noPrimaryError: error, limit: limitAmong(errors) };
    }
  });
  try {
    return await Promise.any(choices);
  } catch (cause) {
    const transport = transports.find((each) => withoutNodes.has(each));
    if (transport !== undefined) return { transport };
    throw limitAmong(errors) ?? noAnswerError((cause as AggregateError).errors);
  } finally {
    abort.abort();
  }
}

/** Returns the rate limit that ends first. */
function limitAmong(errors: readonly unknown[]): RateLimitError | undefined {
  return errors.filter((error) => error instanceof RateLimitError).toSorted((a, b) => a.waitMs - b.waitMs)[0];
}

/** A host that answers but admits no login has its own advice, which helps more than a look at the coordinator. */
function noAnswerError(errors: readonly unknown[]): DavitError {
  const loginError = errors
    .filter((error) => error instanceof DavitError)
    .find(({ code, kind }) => code === "ssh_failed" && kind !== "host_unreachable");
  const keyDetails = loginError?.details.filter(({ where }) => where !== "known_hosts") ?? [];
  return new DavitError("unavailable", "no coordinator answers at any of the addresses", {
    details: [...errors.map((error) => ({ message: reasonOf(error) })), ...keyDetails],
    hint: loginError?.hint ?? "check the addresses, and that davit.service runs on these machines",
  });
}

function whenRejected(promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => void promise.catch(() => resolve()));
}

function hasNoPrimary(error: unknown): boolean {
  return error instanceof DavitError && error.kind === "no_primary";
}

function unknownOutcomeError(cause: DavitError): DavitError {
  return new DavitError(cause.code, cause.message, {
    hint: "the request may or may not have been carried out, so davit did not repeat it. Look at the result, or run the command again",
    cause,
  });
}
