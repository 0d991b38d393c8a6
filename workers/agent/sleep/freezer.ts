// Defines what light sleep needs from the host. Types only.

import type { Counters } from "#core/model/nodes/usage-counters.ts";
import type { SleepMemory } from "../plan/stack-turns.ts";
import type { RunningContainer } from "./sleep-groups.ts";

/** `insiders` are the addresses whose connections do not count. */
export interface Freezer {
  /** Whether a client is connected to a port of the container. */
  hasClients(container: RunningContainer, insiders: readonly string[]): boolean;
  /** Calls `onConnection` for each new client, or if the watch fails. Resolves with a function that ends the watch. */
  watchConnections(
    container: RunningContainer,
    insiders: readonly string[],
    onConnection: () => void,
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
