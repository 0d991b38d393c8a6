// The program that the timer of a pause starts. It resumes the containers as the agent would, in case the agent has died.

import { createSystemClock } from "#system/clock.ts";
import { pausedContainer } from "./paused-container.ts";
import { unpause } from "./unpause.ts";

/** Each argument is CONTAINER:PID. */
export async function runUnpauseHelper(args: readonly string[]): Promise<number> {
  const clock = createSystemClock();
  const containers = args.map((arg) => arg.split(":")).map(([id = "", pid]) => ({ id, pid: Number(pid) }));
  const results = await Promise.all(containers.map((container) => unpause(pausedContainer(clock, container))));
  return results.every(Boolean) ? 0 : 1;
}
