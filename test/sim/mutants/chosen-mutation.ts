// Finds the mutant that scripts/sim-mutants.ts has chosen for this process, in the variable SIM_MUTANT.

import { join } from "node:path";
import { ROOT, type Source } from "#test/tidy/sources.ts";
import { MUTANTS } from "./mutants.ts";
import { mutate, readCode } from "./mutate.ts";

/** Returns the changed file, with its absolute path. */
export function chosenMutation(): Source {
  const name = process.env["SIM_MUTANT"];
  const mutant = MUTANTS.find((one) => one.name === name);
  if (mutant === undefined) throw new Error(`there is no mutant "${name ?? ""}"`);
  const { path, text } = mutate(mutant, readCode());
  return { path: join(ROOT, path), text };
}
