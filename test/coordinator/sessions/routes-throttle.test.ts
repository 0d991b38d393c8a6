// Tests the throttling of routes. They are sent immediately while that is cheap, and in batches with pauses when it is
// expensive.

import { describe, expect, test } from "vitest";
import { RoutesThrottle } from "../../../src/coordinator/sessions/routes-throttle.ts";
import { FakeClock } from "../../fakes/fake-clock.ts";

/** A fake clock that advances when work is done. */
class WorkClock extends FakeClock {
  #workedMs = 0;

  work(forMs: number): void {
    this.#workedMs += forMs;
  }

  override bootMs(): number {
    return super.bootMs() + this.#workedMs;
  }
}

function sessionsOn(clock: WorkClock, count: number, eachMs: number) {
  const sent: number[] = [];
  const sessions = Array.from({ length: count }, (_, at) => ({
    sendRoutes: () => {
      sent.push(at);
      clock.work(eachMs);
    },
  }));
  return { sent, sessions };
}

describe("the routes throttle", () => {
  test("when sending the network configuration is fast, every update is sent immediately", () => {
    const clock = new WorkClock();
    const turns = new RoutesThrottle(clock);
    const { sent, sessions } = sessionsOn(clock, 3, 1);
    turns.add(sessions);
    turns.add(sessions.slice(0, 1));
    expect(sent).toEqual([0, 1, 2, 0]);
  });

  test("when sending the network configuration is slow, the coordinator then pauses for the same time and merges the updates requested during the pause", async () => {
    const clock = new WorkClock();
    const turns = new RoutesThrottle(clock);
    const { sent, sessions } = sessionsOn(clock, 6, 5);
    turns.add(sessions);
    expect(sent).toEqual([0, 1]);
    await clock.advance(1);
    expect(sent).toEqual([0, 1, 2, 3]);
    turns.add(sessions.slice(5));
    await clock.advance(1);
    expect(sent).toEqual([0, 1, 2, 3, 4, 5]);
    turns.add(sessions.slice(0, 1));
    turns.add(sessions.slice(0, 1));
    await clock.advance(29);
    expect(sent).toHaveLength(6);
    await clock.advance(1);
    expect(sent.slice(6)).toEqual([0]);
    turns.add(sessions.slice(1, 2));
    expect(sent.slice(6)).toEqual([0, 1]);
  });
});
