// Registers a Bun plugin that applies the mutant named in SIM_MUTANT when its source file is loaded. It is preloaded
// before the simulator.

import { join } from "node:path";
import { plugin } from "bun";
import { ROOT } from "../../tidy/sources.ts";
import { MUTANTS } from "./mutants.ts";
import { mutate, readCode } from "./mutate.ts";

const name = process.env["SIM_MUTANT"];
const mutant = MUTANTS.find((one) => one.name === name);
if (mutant === undefined) throw new Error(`there is no mutant "${name ?? ""}"`);

const mutated = mutate(mutant, readCode());
const path = join(ROOT, mutated.path);
plugin({
  name: "mutant",
  setup(build) {
    build.onLoad({ filter: /\/(src|workers)\/.*\.ts$/ }, async (asked) => ({
      contents: asked.path === path ? mutated.text : await Bun.file(asked.path).text(),
      loader: "ts",
    }));
  },
});
