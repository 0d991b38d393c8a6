// Tests the seeded series of faults of `npm run chaos`.

import { expect, test } from "vitest";
import { assignHosts, describeFault, FAULT_KINDS, type HostRoles, planRound } from "#test/lab/chaos/schedule.ts";

const ROLES: HostRoles = {
  hosts: ["n1", "n2", "n3"],
  primary: "n2",
  standby: "n1",
  witness: "n3",
  database: "n2",
  "one writer": undefined,
};

const roundsOf = (seed: string, count: number): ReturnType<typeof planRound>[] =>
  Array.from({ length: count }, (_, index) => planRound(seed, index));

test("the chaos test schedules the same rounds of faults for the same seed, and other rounds for another seed", () => {
  expect(roundsOf("7", 50)).toEqual(roundsOf("7", 50));
  expect(roundsOf("7", 50)).not.toEqual(roundsOf("8", 50));
});

test("the chaos schedule starts a round with every kind of fault before it starts a second round with any kind", () => {
  const kinds = roundsOf("7", 2 * FAULT_KINDS.length).map(({ faults }) => faults[0]?.kind);
  expect(new Set(kinds.slice(0, FAULT_KINDS.length))).toEqual(new Set(FAULT_KINDS));
  expect(new Set(kinds.slice(FAULT_KINDS.length))).toEqual(new Set(FAULT_KINDS));
});

test("in a chaos test round, two faults hit different hosts, and coordinator faults hit only hosts that run a coordinator", () => {
  const rounds = roundsOf("7", 500).map((round) => assignHosts(round, ROLES));
  expect(rounds.filter((faults) => faults.length === 2).length).toBeGreaterThan(100);
  for (const faults of rounds) expect(new Set(faults.map(({ host }) => host)).size).toBe(faults.length);
  const ofCoordinators = rounds.flat().filter(({ kind }) => kind.startsWith("coordinator"));
  expect(new Set(ofCoordinators.map(({ host }) => host))).toEqual(new Set(["n1", "n2"]));
});

test("a chaos fault hits the host that currently has the targeted role, or any host if none has that role", () => {
  const faults = [
    { kind: "link cut", role: "primary", choice: 0, delayMs: 0 },
    { kind: "disk full", role: "one writer", choice: 0.9, delayMs: 5 },
  ] as const;
  expect(assignHosts({ faults, durationMs: 1, movesDatabase: false }, ROLES).map(describeFault)).toEqual([
    "link cut from n2 to n1 (n2: primary, database)",
    "disk full on n3 (n3: witness)",
  ]);
});
