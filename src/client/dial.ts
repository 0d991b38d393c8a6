// Opens the stream for one request within a time limit. Over SSH, the first stream needs a login, which may be slow
// although the coordinator is well. So a login gets more time, a notice, and errors that name SSH.

import type { Duplex } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
import { NoAnswerError } from "./response-errors.ts";

/** "asking" means that the login waits for a person, such as for a passphrase. That time does not count. */
export type LoginState = "running" | "asking" | "done";

export type DialTarget = {
  readonly kind: "dial";
  readonly dial: () => Promise<Duplex>;
  /** Set if `dial` goes through SSH. */
  readonly loginState?: () => LoginState;
  /** The coordinator's address, for error messages. */
  readonly displayAddress: string;
  readonly token?: string;
};

export type DialOptions = { readonly timeoutMs: number; readonly onSlowLogin: () => void };

/** The host's SSH server was too slow, so nothing is known about the coordinator. */
export class SlowSshError extends NoAnswerError {}

/** A login gets this many times a request's timeout: by default two minutes, which sshd allows too. */
const LOGIN_TIMEOUT_FACTOR = 12;

/** Returns undefined if a target without SSH times out. */
export async function dialWithin(
  target: DialTarget,
  { timeoutMs, onSlowLogin }: DialOptions,
): Promise<Duplex | undefined> {
  const timeout = Promise.withResolvers<undefined>();
  const intervalMs = timeoutMs / 2;
  let waitedMs = 0;
  let limitMs = timeoutMs;
  const timer = setInterval(() => {
    const state = target.loginState?.() ?? "done";
    if (state !== "done") limitMs = timeoutMs * LOGIN_TIMEOUT_FACTOR;
    if (state !== "asking") waitedMs += intervalMs;
    if (state === "running") onSlowLogin();
    if (waitedMs >= limitMs) timeout.resolve(undefined);
  }, intervalMs);
  const dialling = target.dial();
  const stream = await Promise.race([dialling, timeout.promise])
    .catch((error: unknown) => Promise.reject(waitedMs > 0 ? asTimeout(error) : error))
    .finally(() => clearInterval(timer));
  if (stream !== undefined) return stream;
  dialling.then((late) => late.destroy()).catch(() => undefined);
  if (target.loginState === undefined) return undefined;
  throw new SlowSshError(
    "timeout",
    `the SSH server at ${target.displayAddress} has not answered within ${limitMs / 1_000} s`,
    {
      hint: "check whether the host is down or overloaded, and see the log of its SSH server (`journalctl -u ssh`)",
    },
  );
}

/** A login that runs into a time limit of its own counts as a timeout too, after which waiting commands try again. */
function asTimeout(cause: unknown): unknown {
  if (!(cause instanceof DavitError) || cause.code !== "ssh_failed") return cause;
  const { kind, message, hint } = cause;
  if (kind === "host_unreachable") return new NoAnswerError("timeout", message, { kind, hint, cause });
  return kind === undefined ? new SlowSshError("timeout", message, { hint, cause }) : cause;
}
