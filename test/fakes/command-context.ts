// Creates the CommandContext that tests pass to commands along with the state.

import { randomBytes } from "node:crypto";
import { ID_BYTES, idFromBytes, idSourceFrom } from "#core/base/ids.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";

/** Uses real hashes. IDs are random unless a seed is given. */
export function commandContext(nowMs: number, seed: string = idFromBytes(randomBytes(ID_BYTES))): CommandContext {
  return { nowMs, newId: idSourceFrom(seed), ...createHasher(), nextRunTime: createNextRunCalculator() };
}
