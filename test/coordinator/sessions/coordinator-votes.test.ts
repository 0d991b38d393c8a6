// Tests what the refusal of an edge node does to the coordinator.

import { expect, test } from "vitest";
import type { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { CoordinatorVotes } from "#coordinator/sessions/coordinator-votes.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { withSites } from "#test/fakes/sites.ts";

test("edge nodes that refuse the coordinator do not pause it, and are believed only with proof", () => {
  const { world, shop1, shop2, lab1 } = withSites();
  const { queue, log } = controllerContext(new FakeClock(), world);
  const votes = new CoordinatorVotes({
    queue: queue as CommitQueue,
    log,
    onFatalError: (error) => expect.fail(error.message),
    hasStandby: () => false,
    pause: (reason) => expect.fail(reason),
    resume: () => undefined,
  });
  for (const id of [shop1, shop2, lab1]) votes.recordRefusal(id, "forked", id !== lab1);
  expect(votes.pauseReason).toBeUndefined();
  expect(votes.refusalReasonOf(shop1)).toContain("because it has accepted another coordinator");
  expect(votes.refusalReasonOf(lab1)).toContain("cannot prove");
});
