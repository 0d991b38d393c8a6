// Reports the bugs that davit notices itself and only logs. It compares with the product's own constants, so that a
// rewording cannot switch it off.

import { PLANNER_BUGS } from "#coordinator/scheduler/scheduler-controller.ts";
import { BROKEN_INVARIANT } from "#core/base/invariant.ts";
import type { Journal } from "../kernel/journal.ts";
import type { ViolationRecorder } from "./violation.ts";

export function reportLoggedBugs(journal: Journal, findings: ViolationRecorder): void {
  journal.onError = (who, message, fields = {}) => {
    const line = `${who}: ${message} ${JSON.stringify(fields)}`;
    if (Object.values<string>(PLANNER_BUGS).includes(message)) findings.report("L3", line);
    if (line.includes(BROKEN_INVARIANT)) findings.report("broken", line);
  };
}
