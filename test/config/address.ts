// The examples that keep one address answering. The files measure outages, so they run one at a time.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: { ...lab.test, include: ["test/lab/address/*.test.ts"], maxWorkers: 1 },
});
