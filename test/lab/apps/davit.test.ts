// Runs the applications with davit on three nodes, one with each kind of Docker.

import { beforeAll, expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { startDavit } from "./platforms.ts";
import { CHOSEN, type Results, runTrial, TRIAL_MS } from "./trial.ts";

let results: Results;

beforeAll(async () => {
  results = await runTrial(await startDavit(testLab(), ["ready", "docker28", "containerd"]), CHOSEN);
}, TRIAL_MS);

test.each(CHOSEN)(
  "under davit, %s serves and keeps its data over an update, a restart, a reboot, a crash and a backup",
  (name) => {
    expect(results[name]).toBe("works");
  },
);
