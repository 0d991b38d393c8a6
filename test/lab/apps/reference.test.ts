// Runs the applications with the real Docker Compose, which shows that the questions to davit are fair.

import { beforeAll, expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { startCompose } from "./platforms.ts";
import { CHOSEN, type Results, runTrial, TRIAL_MS } from "./trial.ts";

let results: Results;

beforeAll(async () => {
  results = await runTrial(await startCompose(testLab()), CHOSEN);
}, TRIAL_MS);

test.each(CHOSEN)(
  "under Docker Compose, %s serves and keeps its data over an update, a restart, a reboot and a crash",
  (name) => {
    expect(results[name]).toBe("works");
  },
);
