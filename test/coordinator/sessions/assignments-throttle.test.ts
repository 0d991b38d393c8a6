// Tests that assignments for many nodes are sent in time slices, and that none is forgotten.

import { expect, test } from "vitest";
import { AssignmentsThrottle } from "#coordinator/sessions/assignments-throttle.ts";
import { WorkClock } from "./work-clock.ts";

test("slow sending continues in later time slices, and a node that changes again meanwhile is sent its assignments again", async () => {
  const clock = new WorkClock();
  const [marked, sent] = [[] as number[], [] as number[]];
  const sessions = [0, 1, 2].map((at) => ({
    markAssignmentsChanged: () => void marked.push(at),
    sendChangedAssignments: () => {
      sent.push(at);
      clock.work(5);
    },
  }));
  const throttle = new AssignmentsThrottle(clock);
  throttle.add(sessions);
  expect({ marked, sent }).toEqual({ marked: [0, 1, 2], sent: [0, 1] });
  throttle.add(sessions.slice(0, 1));
  await clock.advance(5);
  expect(sent).toEqual([0, 1, 2, 0]);
  throttle.add(sessions.slice(1, 2));
  expect(sent).toEqual([0, 1, 2, 0, 1]);
});
