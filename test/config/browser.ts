// The dashboard in Chromium, against the real API with modelled nodes. A browser keeps both cores busy, so one file at a time.

import { defineConfig } from "vitest/config";
import unit from "../../vitest.config.ts";

export default defineConfig({
  ...unit,
  test: { ...unit.test, maxWorkers: 1, include: ["test/browser/*.test.ts"], exclude: [], testTimeout: 300_000 },
});
