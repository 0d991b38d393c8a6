// The one policy for all SSH connections that a process opens. It spaces the attempts at a host that turns them away
// (dial-rules.ts), however often and from however many places they are requested. It also limits concurrent handshakes:
// sshd drops connections if too many run at once (MaxStartups 10:30:100), and newer versions penalise the source address.

import { setTimeout as delay } from "node:timers/promises";
import { kindOf } from "#core/base/errors.ts";
import { Semaphore } from "#core/base/semaphore.ts";
import { RateLimitError } from "#ports/rate-limit.ts";
import { formatAddress, type HostKeyRule, type SshTarget } from "../base/target.ts";
import {
  afterAcceptance,
  afterRefusal,
  dialDelayMs,
  type DialHistory,
  type Failures,
  isRecent,
  remainingLimitMs,
} from "./dial-rules.ts";
import { permanentLoginFailure } from "./permanent-login-failures.ts";
import { isRefused } from "./tcp.ts";

/**
 * The limit for all hosts together. Each handshake costs both sides a few milliseconds of CPU time, and all of them
 * share the coordinator's CPU.
 */
const MAX_HANDSHAKES = 16;
/**
 * The limit for each SSH server. With the default `MaxStartups`, sshd starts to drop connections at random when 10
 * handshakes are in progress.
 */
const MAX_HANDSHAKES_PER_HOST = 4;

export type Dial = {
  readonly target: SshTarget;
  /** The jump host, whose address the target sees. */
  readonly through: SshTarget | undefined;
  readonly hostKeyRule: HostKeyRule;
  readonly isForUser: boolean;
};

export type DialHistories = {
  get(server: string): DialHistory | undefined;
  set(server: string, history: DialHistory): void;
};

type Handshakes = { readonly semaphore: Semaphore; queuedCount: number; runningCount: number };
type Address = Pick<SshTarget, "host" | "port">;

export class DialPolicy {
  readonly #total = new Semaphore(MAX_HANDSHAKES);
  /** Keyed by `HOST:PORT`. A handshake is requested only after the host has accepted the TCP connection. */
  readonly #perHost = new Map<string, Handshakes>();
  readonly #failuresByLogin = new Map<string, Failures & { readonly error: unknown }>();
  readonly #histories: DialHistories;
  readonly #nowMs: () => number;
  readonly #sleep: (delayMs: number) => Promise<void>;

  constructor(
    histories: DialHistories = new Map(),
    nowMs: () => number = Date.now,
    sleep: (delayMs: number) => Promise<void> = delay,
  ) {
    this.#sleep = sleep;
    this.#histories = histories;
    this.#nowMs = nowMs;
  }

  /** Calls `open`, unless it is too early for that. It then rejects at once, with the error of the last attempt. */
  async dial<Result>(dial: Dial, open: () => Promise<Result>): Promise<Result> {
    const { target, through, hostKeyRule, isForUser } = dial;
    const server = [through ?? [], target].flat().map(formatAddress).join(" > ");
    // Another user or another expected host key may succeed where this login fails.
    const login = JSON.stringify([server, target.user, isForUser || hostKeyRule]);
    if (isForUser) this.#checkLimit(server);
    const { earlierFailureCount, delayMs } = this.#takeTurn(login);
    if (delayMs > 0) await this.#sleep(delayMs);
    try {
      const result = await open();
      this.#record(server, afterAcceptance);
      this.#failuresByLogin.delete(login);
      return result;
    } catch (error) {
      const isLoginRejected = permanentLoginFailure(error) !== undefined || kindOf(error) === "host_key_unknown";
      if (isLoginRejected) this.#record(server, afterAcceptance);
      if (isRefused(error) && isForUser) this.#record(server, afterRefusal);
      // A host that does not answer counts nothing. A user's next login brings another key or an answer.
      if (isRefused(error) || (isLoginRejected && !isForUser))
        this.#failuresByLogin.set(login, { count: earlierFailureCount + 1, lastAtMs: this.#nowMs(), error });
      else this.#failuresByLogin.delete(login);
      if (isForUser) this.#checkLimit(server);
      throw error;
    }
  }

  /** Makes other callers wait for this attempt. */
  #takeTurn(login: string): { readonly earlierFailureCount: number; readonly delayMs: number } {
    const nowMs = this.#nowMs();
    for (const [key, { lastAtMs }] of this.#failuresByLogin)
      if (!isRecent(lastAtMs, nowMs)) this.#failuresByLogin.delete(key);
    const failures = this.#failuresByLogin.get(login);
    if (failures === undefined) return { earlierFailureCount: 0, delayMs: 0 };
    const delayMs = dialDelayMs(failures, nowMs);
    if (delayMs === undefined) throw failures.error;
    this.#failuresByLogin.set(login, { ...failures, count: failures.count + 1, lastAtMs: nowMs });
    return { earlierFailureCount: failures.count, delayMs };
  }

  #record(server: string, update: typeof afterRefusal): void {
    this.#histories.set(server, update(this.#histories.get(server) ?? { acceptedAtMs: [] }, this.#nowMs()));
  }

  #checkLimit(server: string): void {
    const history = this.#histories.get(server);
    const waitMs = history === undefined ? 0 : remainingLimitMs(history, this.#nowMs());
    if (waitMs > 0) throw new RateLimitError(server, waitMs);
  }

  /** Runs a handshake with `host` once both limits allow it. */
  async handshake<Result>(host: string, action: () => Promise<Result>): Promise<Result> {
    const entry = this.#perHost.get(host) ?? {
      semaphore: new Semaphore(MAX_HANDSHAKES_PER_HOST),
      queuedCount: 0,
      runningCount: 0,
    };
    this.#perHost.set(host, entry);
    entry.queuedCount += 1;
    const run = (): Promise<Result> => {
      entry.queuedCount -= 1;
      entry.runningCount += 1;
      return action();
    };
    try {
      return await entry.semaphore.run(() => this.#total.run(run));
    } finally {
      entry.runningCount -= 1;
      if (entry.queuedCount + entry.runningCount === 0) this.#perHost.delete(host);
    }
  }

  /**
   * Whether a login waits for the limits on handshakes. When all connections break, a large cluster needs longer than a
   * lease to get through them, and that must not count against the last nodes. A host with a running handshake has its
   * turn. Those of a jump host may be for other hosts.
   */
  isLoginQueued({ address, jump }: { readonly address: Address; readonly jump: readonly Address[] }): boolean {
    if (this.#perHost.size === 0) return false;
    const handshakesOf = ({ host, port }: Address): Handshakes | undefined => this.#perHost.get(`${host}:${port}`);
    const own = handshakesOf(address);
    if (own !== undefined) return own.runningCount === 0;
    return jump.some((hop) => (handshakesOf(hop)?.queuedCount ?? 0) > 0);
  }
}
