// Decides what the user must see of a finished join step, even without --verbose. Only results that are known to be
// routine are left out, so an older coordinator's warning shows, and so does a change to a firewall or a jump host. Pure.

import type { JoinProgress } from "../../contract/nodes.ts";

/** These steps log in, or install davit's own user, files and services. */
const ROUTINE_STEPS: ReadonlySet<string> = new Set([
  "connect",
  "access",
  "upload",
  "agent",
  "files",
  "coordinator",
  "start",
  "answer",
]);

/** Returns "" if there is nothing to say. */
export function noteOfStep({ step, state, message, note }: JoinProgress): string {
  return note ?? (state === "skipped" || ROUTINE_STEPS.has(step) ? "" : message);
}
