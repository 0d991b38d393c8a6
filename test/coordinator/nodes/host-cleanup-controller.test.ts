// Tests the cleanup of hosts that were offline when their node was removed. They are cleaned up when they respond, the
// retries have a time limit, and cleanup pauses during a join.

import { expect, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { type CleanupResult, HostCleanupController } from "#coordinator/nodes/host-cleanup-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { CLEANUP_TIMEOUT_MS, type RemovedNode } from "#core/model/nodes/host-leftovers.ts";
import { emptyState } from "#core/model/world.ts";
import type { CommitResult, Store } from "#ports/store.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";

const ID = asId<"node">("n2");
const MINUTE_MS = 60_000;

/** Starts a coordinator with one removed node. `answer` supplies the result of each cleanup attempt. */
function startCleanup(answer: () => CleanupResult | Error) {
  const clock = new FakeClock();
  const events: string[] = [];
  const tries: number[] = [];
  let revision = 0;
  const store: Pick<Store, "commit"> = {
    commit: async (commit): Promise<CommitResult> => {
      events.push(...commit.events.map(({ type }) => type));
      revision += 1;
      return { revision, events: [] };
    },
  };
  const state = emptyState();
  const removed: RemovedNode = {
    id: ID,
    name: "n2",
    address: { host: "192.0.2.2", port: 22 },
    hostKey: "",
    jump: [],
    removedAtMs: clock.nowMs(),
    cleanup: { untilMs: clock.nowMs() + CLEANUP_TIMEOUT_MS },
  };
  state.removedNode.set(ID, removed);
  const queue = new CommitQueue({
    store: store as Store,
    clock,
    epoch: 1,
    state,
    revision: 0,
    onFatalError: () => undefined,
  });
  const context = { ...controllerContext(clock), queue };
  const hosts = new HostCleanupController(context, {
    cleanHost: async (_removed, mayGoOn) => {
      tries.push(clock.bootMs());
      const answered = answer();
      if (answered instanceof Error) throw answered;
      return mayGoOn() ? answered : undefined;
    },
  });
  hosts.start();
  return { clock, events, tries, state, hosts };
}

const isOff = new DavitError("ssh_failed", "the host cannot be reached");

test("a host that was removed while unreachable is cleaned up soon after it responds again, and its record is then deleted", async () => {
  let isOn = false;
  const { clock, events, state, hosts } = startCleanup(() => (isOn ? { kind: "cleaned", message: "" } : isOff));
  await clock.advance(MINUTE_MS);
  expect(hosts.lastErrorOf(ID)).toBe("the host cannot be reached");
  isOn = true;
  await clock.advance(MINUTE_MS / 2);
  expect(events).toEqual(["node.cleaned"]);
  expect(state.removedNode.size).toBe(0);
});

test("cleanup of an unreachable removed host is retried with backoff for a month, then abandoned with the reason", async () => {
  const { clock, events, tries, state } = startCleanup(() => isOff);
  await clock.advance(60 * MINUTE_MS);
  const inFirstHour = tries.length;
  expect(inFirstHour).toBeLessThan(80);
  await clock.advance(24 * 60 * MINUTE_MS);
  expect(tries.length - inFirstHour).toBeLessThanOrEqual(24 * 12);
  await clock.advance(CLEANUP_TIMEOUT_MS);
  expect(events).toEqual(["node.cleanup_given_up"]);
  expect(state.removedNode.get(ID)?.cleanup?.abortReason).toBe("the host cannot be reached");
  const before = tries.length;
  await clock.advance(60 * MINUTE_MS);
  expect(tries.length).toBe(before);
});

test("when a removed host rejects the SSH login, cleanup gives up only if the rejection persists, because booting hosts also reject logins", async () => {
  const answers: CleanupResult[] = [{ kind: "key-rejected", message: "no" }];
  const { clock, events } = startCleanup(() => answers[0] ?? isOff);
  await clock.advance(MINUTE_MS);
  expect(events).toEqual([]);
  await clock.advance(15 * MINUTE_MS);
  expect(events).toEqual(["node.cleaned"]);
});

test("the cleanup of removed hosts does not run while a join has paused it", async () => {
  const { clock, tries, hosts } = startCleanup(() => ({ kind: "cleaned", message: "" }));
  const resume = await hosts.pauseForJoin();
  await clock.advance(MINUTE_MS);
  expect(tries).toEqual([]);
  resume();
  await clock.advance(MINUTE_MS);
  await settle();
  expect(tries).toHaveLength(1);
});
