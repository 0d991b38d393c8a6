// Defines the reason why a task waits, and sets or clears it in the task's record. Pure.

import type { Service, Task } from "../../model/records.ts";

/** `waitsFor` is set if the task waits for another task or a service rather than for a node with room. */
export type Wait = { readonly reason: string; readonly waitsFor?: NonNullable<Task["waitsFor"]> };

export function firstReplicaWait({ database }: NonNullable<Service["firstReplicaOnly"]>): Wait {
  return database === undefined
    ? { reason: "waits for the first replica, whose new volume it shares", waitsFor: "task" }
    : { reason: `it would be a second server on ${database}, and two servers on the same files lose writes` };
}

/** Returns the record fields of a waiting task. */
export function waitFields({ reason, waitsFor }: Wait): Pick<Task, "waitReason" | "waitsFor"> {
  return { waitReason: reason, ...(waitsFor === undefined ? {} : { waitsFor }) };
}

/** Returns the task without its wait fields. */
export function withoutWaitFields({ waitReason: _reason, waitsFor: _waitsFor, ...task }: Task): Task {
  return task;
}
