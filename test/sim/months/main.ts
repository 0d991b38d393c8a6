// Runs a cluster for 90 simulated days, and exits with 1 if anything keeps growing without a known bound. See
// docs/simulation.md.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { livingCollections } from "./collections.ts";
import { playDay } from "./day.ts";
import {
  DAYS,
  isMemoryMeasuredOn,
  judgeGrowth,
  missingActivities,
  renderSummary,
  REQUIRED_ACTIVITIES,
  type Sample,
} from "./growth.ts";
import { LongLivedCluster } from "./long-lived-cluster.ts";

async function runMonths(world: LongLivedCluster): Promise<number> {
  const [storage, memory]: [Sample[], Sample[]] = [[], []];
  for (let day = 1; day <= DAYS; day++) {
    await playDay(world, day);
    storage.push({ day, sizes: world.measureStorage() });
    if (isMemoryMeasuredOn(day)) memory.push({ day, sizes: world.measureMemory() });
    else livingCollections();
    if (day % 10 === 0) console.error(`day ${day}`);
  }
  const verdicts = [storage, memory].map(judgeGrowth);
  const faults = [...missingActivities(world.activities), ...verdicts.flatMap((verdict) => verdict.faults)];
  const sections = [
    [
      Object.keys(REQUIRED_ACTIVITIES)
        .map((name) => `${name} ${world.activities.get(name) ?? 0}`)
        .join(", "),
    ],
    [renderSummary([...storage, ...memory])],
    verdicts.flatMap(({ notes }) => notes.map((note) => `bounded: ${note}`)),
    faults.length === 0 ? ["passed"] : faults.map((fault) => `FAILED: ${fault}`),
  ];
  console.log(sections.map((lines) => lines.join("\n")).join("\n\n"));
  return faults.length === 0 ? 0 : 1;
}

const folder = mkdtempSync(join(tmpdir(), "davit-months-"));
const world = new LongLivedCluster(folder);
try {
  process.exitCode = await runMonths(world);
} catch (error) {
  console.error(world.cluster.simulation.journal.lines.join("\n"));
  throw error;
} finally {
  world.close();
  rmSync(folder, { recursive: true });
}
