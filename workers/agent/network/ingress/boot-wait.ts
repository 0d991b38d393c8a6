// Keeps the ingress's health check failing after a boot, until the other nodes can be reached. The mesh is set up before
// it carries traffic: WireGuard repeats a handshake only after five seconds if the host's network was not up yet.

import type { Clock, Timer } from "#ports/clock.ts";
import { HEALTH_MAP } from "./config/render-config.ts";
import type { IngressFiles } from "./ingress-files.ts";

/** A node that is down must not keep this one from serving. */
export const MAX_BOOT_WAIT_MS = 15_000;
const POLL_INTERVAL_MS = 250;

export type BootWaitContext = {
  readonly runtimeFiles: IngressFiles;
  readonly clock: Clock;
  /** Whether each node of this site that has tasks has reported to this agent since it started. */
  readonly hasHeardPeers: () => boolean;
};

export class BootWait {
  readonly #context: BootWaitContext;
  readonly #onEnd: () => void;
  #endsAtMs: number | undefined;
  #hasEnded = false;
  #timer: Timer | undefined;

  /** `onEnd` is called when a wait ends that `isWaiting` has reported. */
  constructor(context: BootWaitContext, onEnd: () => void) {
    this.#context = context;
    this.#onEnd = onEnd;
  }

  /** The first call begins the wait. There is none if the check has passed already, as before a restart of the agent. */
  async isWaiting(): Promise<boolean> {
    const { runtimeFiles, clock } = this.#context;
    this.#endsAtMs ??= clock.bootMs() + MAX_BOOT_WAIT_MS;
    this.#hasEnded ||= this.#mayEnd() || ((await runtimeFiles.read(HEALTH_MAP)) ?? "") !== "";
    this.#timer?.cancel();
    if (!this.#hasEnded) this.#poll();
    return !this.#hasEnded;
  }

  #mayEnd(): boolean {
    return this.#context.hasHeardPeers() || this.#context.clock.bootMs() >= (this.#endsAtMs ?? Infinity);
  }

  #poll(): void {
    this.#timer = this.#context.clock.after(POLL_INTERVAL_MS, () => {
      if (!this.#mayEnd()) return this.#poll();
      this.#hasEnded = true;
      this.#onEnd();
    });
  }
}
