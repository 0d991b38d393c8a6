// Runs unit tests with the mutant that SIM_MUTANT names. vitest loads the sources itself, so Bun's plugin has no effect.

import { defineConfig, mergeConfig, type Plugin } from "vitest/config";
import usual from "../../vitest.config.ts";
import { chosenMutation } from "../sim/mutants/chosen-mutation.ts";

const { path, text } = chosenMutation();
const mutant: Plugin = { name: "mutant", enforce: "pre", load: (id) => (id === path ? text : undefined) };

// The cache of compiled modules knows only the files on the disk.
export default mergeConfig(usual, defineConfig({ plugins: [mutant], test: { fsModuleCache: false } }));
