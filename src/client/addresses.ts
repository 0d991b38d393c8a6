// Chooses by a health check which of the addresses of a primary coordinator and its standby gets a request.

import type { HealthView } from "#contract/cluster/system.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { RateLimitError } from "#ports/rate-limit.ts";
import { SlowSshError } from "./dial.ts";
import { NoAnswerError, NoCoordinatorError } from "./response-errors.ts";
import type { Transport } from "./transport.ts";

export type FailoverOptions = {
  readonly nowMs: () => number;
  /** Resolves after the delay, or when the signal aborts. */
  readonly pause: (delayMs: number, signal: AbortSignal | undefined) => Promise<void>;
  /** Called with a message for the user when a request begins to wait for a primary. */
  readonly onWait?: ((message: string) => void) | undefined;
};

/** How long to wait for the health check of one address before the next address is checked too. */
const NEXT_ADDRESS_DELAY_MS = 1_000;
/** How long a passed health check holds. A command often writes right after it has read. */
const CHECK_LIFETIME_MS = 1_000;
const HEALTH_CHECK = { method: "GET", path: "/v1/health" } as const;

/** Knows which address was chosen last. Requests that start together share one health check. */
export class Addresses {
  readonly #options: FailoverOptions;
  #order: readonly Transport[];
  #running: Promise<Choice> | undefined;
  #passed: { readonly choice: Choice; readonly atMs: number } | undefined;

  constructor(transports: readonly Transport[], options: FailoverOptions) {
    this.#order = transports;
    this.#options = options;
  }

  get preferred(): Transport | undefined {
    return this.#order[0];
  }

  choose(): Promise<Choice> {
    return (this.#running ??= this.#check().finally(() => (this.#running = undefined)));
  }

  async chooseUnlessRecent(): Promise<Choice> {
    const passed = this.#passed;
    const isRecent = passed !== undefined && this.#options.nowMs() - passed.atMs < CHECK_LIFETIME_MS;
    return isRecent ? passed.choice : await this.choose();
  }

  /** After a request that no primary has answered, the next one needs a new check. */
  async watch<Result>(request: Promise<Result>): Promise<Result> {
    try {
      return await request;
    } catch (error) {
      if (error instanceof NoAnswerError || hasNoPrimary(error)) this.#passed = undefined;
      throw error;
    }
  }

  async #check(): Promise<Choice> {
    this.#passed = undefined;
    const choice = await findBestTransport(this.#order, this.#options);
    this.#order = [choice.transport, ...this.#order.filter((other) => other !== choice.transport)];
    if (choice.noPrimaryError === undefined) this.#passed = { choice, atMs: this.#options.nowMs() };
    return choice;
  }
}

/** `noPrimaryError` is set if the coordinator behind `transport` answers, but has no primary. */
export type Choice = {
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
  const loginError = errors.filter((error) => error instanceof DavitError).find((error) => isLoginError(error));
  const keyDetails = loginError?.details.filter(({ where }) => where !== "known_hosts") ?? [];
  const ErrorClass = errors.every((error) => isLoginError(error)) ? DavitError : NoCoordinatorError;
  return new ErrorClass("unavailable", "no coordinator answers at any of the addresses", {
    details: [...errors.map((error) => ({ message: reasonOf(error) })), ...keyDetails],
    hint: loginError?.hint ?? "check the addresses, and that davit.service runs on these machines",
  });
}

function isLoginError(error: unknown): boolean {
  if (error instanceof SlowSshError) return true;
  return error instanceof DavitError && error.code === "ssh_failed" && error.kind !== "host_unreachable";
}

function whenRejected(promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => void promise.catch(() => resolve()));
}

export function hasNoPrimary(error: unknown): boolean {
  return error instanceof DavitError && error.kind === "no_primary";
}
