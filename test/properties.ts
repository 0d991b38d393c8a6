// Fixes the seed of property tests, so that every run uses the same values and results do not depend on chance. To try
// more values, set PROPERTY_SEED to any integer, and PLANNER_RUNS=5000 for the planner's random worlds.

import * as fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env["PROPERTY_SEED"] ?? 1) });
