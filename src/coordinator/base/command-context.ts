// Gives commands what they cannot have as pure functions: the time, new IDs and hashes.

import { ID_BYTES, idFromBytes, idSourceFrom } from "#core/base/ids.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import type { Clock } from "#ports/clock.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { Log } from "#ports/log.ts";
import type { Random } from "#ports/random.ts";

/** The ports that nearly all parts of the coordinator need. */
export type Adapters = {
  readonly clock: Clock;
  readonly random: Random;
  readonly hasher: Hasher;
  readonly nextRunTime: NextRunTime;
  readonly log: Log;
};

export type ContextSources = Omit<Adapters, "log"> & {
  /** True if DNS records can be set for ACME challenges. */
  readonly hasDnsHook: boolean;
};

/** Returns a factory for the context that each command receives in addition to the state. */
export function commandContextFactory(input: ContextSources): () => CommandContext {
  const { clock, random, hasher, nextRunTime, hasDnsHook } = input;
  return () => ({
    nowMs: clock.nowMs(),
    newId: idSourceFrom(idFromBytes(random.bytes(ID_BYTES))),
    hash: (text) => hasher.hash(text),
    hashBytes: (bytes) => hasher.hashBytes(bytes),
    nextRunTime,
    hasDnsHook,
  });
}
