// Projects of web frameworks, built with their own tools and deployed as functions.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({ ...lab, test: { ...lab.test, include: ["test/lab/web/*.test.ts"], maxWorkers: 1 } });
