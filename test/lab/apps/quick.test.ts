// Runs four applications with small images on two nodes, which is quick enough for each change.

import { beforeAll, expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { startDavit } from "./platforms.ts";
import { type Results, runTrial, TRIAL_MS } from "./trial.ts";

const CHOSEN = ["checked-image", "image-volume", "selfhc", "srv"];
let results: Results;

beforeAll(async () => {
  results = await runTrial(await startDavit(testLab(), ["ready", "containerd"]), CHOSEN);
}, TRIAL_MS);

test.each(CHOSEN)(
  "on two nodes, %s serves and keeps its data over an update, a restart, a reboot, a crash and a backup",
  (name) => {
    expect(results[name]).toBe("works");
  },
);
