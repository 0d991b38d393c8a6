// The example of a replicated PostgreSQL. Its tests measure pauses, so nothing runs beside them.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: {
    ...lab.test,
    include: ["test/lab/postgres/*.test.ts"],
    maxWorkers: 1,
  },
});
