// Tests that work with ever new names leaves nothing in memory, and that the measurement finds leaks of each kind.

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import type { ScenarioName } from "./months/leak-scenarios.ts";

async function growingOwners(scenario: ScenarioName): Promise<unknown> {
  const script = join(import.meta.dirname, "months", "leak-scenarios.ts");
  return JSON.parse((await promisify(execFile)(process.execPath, [script, scenario])).stdout);
}

test("the measurement of the heap names the owners of growing collections, listeners and waiting promises", async () => {
  expect(await growingOwners("planted")).toEqual([
    "PlantedLeaks.#list",
    "PlantedLeaks.#never",
    "PlantedLeaks.#numbersByNumber",
    "PlantedLeaks.#signal",
    "variable seenNames of a closure",
  ]);
});

test("an agent forgets the pull of an image that it has removed", async () => {
  expect(await growingOwners("pulls")).toEqual([]);
});

test("an agent forgets the volumes and the failed configs of removed tasks", async () => {
  expect(await growingOwners("inspections")).toEqual([]);
});

test("an agent keeps no lock for a volume that nothing works on", async () => {
  expect(await growingOwners("volumeLocks")).toEqual([]);
});

test("an agent keeps no line of an access log that a user follows", async () => {
  expect(await growingOwners("accessLog")).toEqual([]);
});

test("the coordinator forgets the digest of a second copy that has ended", async () => {
  expect(await growingOwners("copyDigests")).toEqual([]);
});

test("the coordinator forgets the last use of a deleted token", async () => {
  expect(await growingOwners("tokenUses")).toEqual([]);
});

test("the coordinator keeps no queue for a confined stack whose large requests have ended", async () => {
  expect(await growingOwners("largeBodies")).toEqual([]);
});

test("the coordinator keeps no queue for a confined stack whose searches of logs have ended", async () => {
  expect(await growingOwners("logSearches")).toEqual([]);
});

test("the coordinator keeps no Compose file that was uploaded in the dashboard", async () => {
  expect(await growingOwners("uploads")).toEqual([]);
});

test("the coordinator keeps only the newest signing key in memory", async () => {
  expect(await growingOwners("signingKeys")).toEqual([]);
});
