// Tests how a sweep counts the uses of checks and exemptions.

import { expect, test } from "vitest";
import { ViolationRecorder } from "./checks/violation.ts";
import { addSweep, emptySweep, readSweep, renderSweep, renderUses, unusedChecks } from "./sweep.ts";

test("a large sweep of the simulator names the checks that never applied or were always waived", () => {
  const findings = new ViolationRecorder(() => 0);
  findings.waive("runs with a forced takeover", /^E2/);
  findings.check("E1 short outage", true, () => "");
  findings.check("E2 returned node", false, () => "");
  findings.count("E3 stop");
  findings.exempts("S2 no majority", false);
  const part = readSweep(renderSweep({ ...emptySweep(), seeds: 150, uses: findings.uses }));
  const sweep = emptySweep();
  addSweep(sweep, part);
  expect(unusedChecks(sweep, "sites")).toEqual([]);
  addSweep(sweep, part);
  expect(unusedChecks(sweep, "sites")).toEqual(["E2 replacement fits", "E2 returned node", "E3 failover"]);
  expect(renderUses(sweep, "sites")).toMatch(/ 2 E1 short outage.* 0 S2 no majority.* 2 runs with a forced takeover/s);
});

test("a run that awaits one invariant is not ended by another one, but reports it", () => {
  const findings = new ViolationRecorder(() => 0, "S7");
  findings.report("L1 steady state", "a task is missing");
  expect([findings.first, findings.result?.invariant]).toEqual([undefined, "L1"]);
  findings.report("S7", "a container is left");
  expect([findings.first?.invariant, findings.result?.invariant]).toEqual(["S7", "S7"]);
});
