// Simulates one long operation that the coordinator runs in an agent, with messages in both directions. When the
// connection breaks, each side notices at its own time, so the agent may finish work that the coordinator has given up.

import { DavitError } from "#core/base/errors.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";

const WATCH_INTERVAL_MS = 500;
const RESEND_MS = 300;
/** How long the coordinator, and the agent, wait for a silent other side. */
const COORDINATOR_TIMEOUT_MS = 8_000;
const AGENT_TIMEOUT_MS = 30_000;

export class NodeOperation {
  readonly host: Host;
  readonly #cluster: Cluster;
  readonly #coordinator: Lifetime;
  readonly #agent: Lifetime | undefined;
  readonly #route: readonly string[];
  readonly #failure = Promise.withResolvers<never>();
  readonly #abort = Promise.withResolvers<never>();
  #isClosed = false;

  constructor(cluster: Cluster, coordinator: Lifetime, host: Host) {
    this.host = host;
    this.#cluster = cluster;
    this.#coordinator = coordinator;
    this.#agent = host.core && host.agentLife;
    this.#route = [cluster.machine.address, host.address];
    for (const { promise } of [this.#failure, this.#abort]) promise.catch(() => undefined);
  }

  get wasKilled(): boolean {
    return this.#agent?.isAlive !== true;
  }

  /** Runs `work` in the agent, and returns what the coordinator learns of it. */
  async run<Result>(
    work: () => Promise<Result>,
    signal: AbortSignal | undefined,
    losesAnswer: boolean,
  ): Promise<Result> {
    signal?.throwIfAborted();
    const answer = Promise.withResolvers<Result>();
    const close = (): void => this.#close();
    this.sendToAgent(() => {
      const result = work();
      const respond = (): void => (losesAnswer ? close() : this.sendToCoordinator(() => answer.resolve(result)));
      result.then(respond, respond);
    });
    this.#watch(0);
    signal?.addEventListener("abort", close);
    try {
      return await this.unlessFailed(answer.promise);
    } finally {
      signal?.removeEventListener("abort", close);
      this.#isClosed = true;
    }
  }

  /** Waits in the coordinator. */
  unlessFailed<Value>(promise: Promise<Value>): Promise<Value> {
    return Promise.race([this.#failure.promise, promise]);
  }

  /** Waits in the agent. */
  unlessAborted<Value>(promise: Promise<Value>): Promise<Value> {
    return Promise.race([this.#abort.promise, promise]);
  }

  /** Lets the agent work for a while. Never settles if the agent is killed. */
  spend(meanMs: number): Promise<void> {
    const { scheduler } = this.#cluster.simulation;
    return this.unlessAborted(scheduler.later(this.host.chance.exponential(meanMs), this.#agent, () => undefined));
  }

  /** Ends the work in the agent. */
  abort(): void {
    this.#abort.reject(new DavitError("unavailable", "the operation was aborted"));
  }

  log(what: string): void {
    this.#cluster.simulation.journal.write(this.host.name, what);
  }

  sendToAgent(receive: () => void): void {
    if (this.#agent !== undefined) this.#send(this.#route, this.#agent, receive);
  }

  sendToCoordinator(receive: () => void): void {
    this.#send(this.#route.toReversed(), this.#coordinator, receive);
  }

  #send(route: readonly string[], receiver: Lifetime, receive: () => void): void {
    const { scheduler, network } = this.#cluster.simulation;
    if (this.#isClosed) return;
    if (network.isOpen(route)) scheduler.after(network.delayMs(route), receiver, receive);
    else scheduler.after(RESEND_MS, receiver, () => this.#send(route, receiver, receive));
  }

  #watch(silentMs: number): void {
    const { scheduler, network } = this.#cluster.simulation;
    scheduler.after(WATCH_INTERVAL_MS, undefined, () => {
      if (this.#isClosed) return;
      const isOpen = network.isOpen(this.#route) && network.isOpen(this.#route.toReversed());
      const isSilent = !isOpen || (this.#agent?.pausedUntilMs ?? 0) > scheduler.nowMs;
      if (!this.#coordinator.isAlive || (isOpen && this.wasKilled) || silentMs >= COORDINATOR_TIMEOUT_MS) this.#close();
      else this.#watch(isSilent ? silentMs + WATCH_INTERVAL_MS : 0);
    });
  }

  #close(): void {
    const { scheduler, network } = this.#cluster.simulation;
    this.#isClosed = true;
    const error = new DavitError("unavailable", `the connection to the agent of ${this.host.name} was interrupted`);
    scheduler.after(0, this.#coordinator, () => this.#failure.reject(error));
    const noticesMs = network.isOpen(this.#route) ? network.delayMs(this.#route) : AGENT_TIMEOUT_MS;
    scheduler.after(noticesMs, this.#agent, () => this.abort());
  }
}

/** Holds the messages of one direction until their receiver asks for them. */
export class Mailbox<Message> {
  readonly #slots: PromiseWithResolvers<Message>[] = [];
  #putCount = 0;
  #takenCount = 0;

  put(message: Message): void {
    (this.#slots[this.#putCount++] ??= Promise.withResolvers()).resolve(message);
  }

  take(): Promise<Message> {
    return (this.#slots[this.#takenCount++] ??= Promise.withResolvers()).promise;
  }
}
