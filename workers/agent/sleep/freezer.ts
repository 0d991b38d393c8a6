// Defines what light sleep needs from the host. Types only.

import type { Counters } from "#core/model/nodes/usage-counters.ts";
import type { SleepMemory } from "../plan/stack-turns.ts";
import type { RunningContainer } from "./sleep-groups.ts";

/** A watch ends by itself if it fails, or if the container's interface goes down. */
export type WatchListener = (event: "client" | "ended") => void;

/** `insiders` are the addresses whose connections do not count. */
export interface Freezer {
  /** Whether a client is connected to a port of the container. */
  hasClients(container: RunningContainer, insiders: readonly string[]): boolean;
  /** Resolves with a function that ends the watch. */
  watchConnections(
    container: RunningContainer,
    insiders: readonly string[],
    listener: WatchListener,
  ): Promise<() => void>;
  readCounters(container: RunningContainer): Counters;
  readMemory(): SleepMemory;
  freeze(container: RunningContainer): void;
  /** Does nothing if the container is gone, or was not frozen. */
  thaw(container: RunningContainer): void;
  /** Thaws the containers that an earlier agent process has left frozen. */
  thawLeftovers(): void;
  /** Moves the memory of frozen containers to swap until `signal` aborts. Resolves with false if swap has no room. */
  swapOut(containers: readonly RunningContainer[], signal: AbortSignal): Promise<boolean>;
}
