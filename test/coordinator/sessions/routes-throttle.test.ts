// Tests the throttling of routes. They are sent immediately while that is cheap, and in batches with pauses when it is
// expensive.

import { describe, expect, test } from "vitest";
import { RoutesThrottle } from "#coordinator/sessions/routes-throttle.ts";
import { WorkClock } from "./work-clock.ts";

function sessionsOn(clock: WorkClock, count: number, eachMs: number) {
  const sent: number[] = [];
  const routes = { revision: 1, sentRevisions: [] as number[] };
  const sessions = Array.from({ length: count }, (_, at) => ({
    prepareRoutes: () => {
      const { revision } = routes;
      return () => {
        sent.push(at);
        routes.sentRevisions.push(revision);
        clock.work(eachMs);
        return true;
      };
    },
  }));
  return { sent, sessions, routes };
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
    await clock.advance(30);
    expect(sent).toHaveLength(6);
    await clock.advance(1);
    expect(sent.slice(6)).toEqual([5, 0]);
  });

  test("all nodes of one round get the same revision, even if a commit happens between its time slices", async () => {
    const clock = new WorkClock();
    const { sessions, routes } = sessionsOn(clock, 4, 5);
    new RoutesThrottle(clock).add(sessions);
    routes.revision = 2;
    await clock.advance(1);
    expect(routes.sentRevisions).toEqual([1, 1, 1, 1]);
  });

  test("after a round with many nodes the coordinator pauses, even if the sending was fast", async () => {
    const clock = new WorkClock();
    const turns = new RoutesThrottle(clock);
    const { sent, sessions } = sessionsOn(clock, 100, 0);
    turns.add(sessions);
    turns.add(sessions);
    await clock.advance(49);
    expect(sent).toHaveLength(100);
    await clock.advance(1);
    expect(sent).toHaveLength(200);
  });
});
