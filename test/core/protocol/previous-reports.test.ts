// Tests that the reports of 0.6.0, which have only a sentence for some facts, get the fields that the rules read.

import { expect, test } from "vitest";
import { mergeStatus } from "#core/assignments/merge-status.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import { withPresentNodeFields, withPresentTaskFields } from "#core/protocol/previous-reports.ts";

const WAITS = "ingress: a.test/: changes take effect with the next reload of the ingress, within a minute";

test.each([
  [11, "ingress: route a.test/ is left out because the proxy rejected it: bad address", "rejected"],
  [11, WAITS, "awaits_reload"],
  [11, `firewall: nft failed; ${WAITS}`, undefined],
  [12, WAITS, undefined],
])("an agent with protocol %i and the network error '%s' has the ingress fault %s", (protocol, networkError, fault) => {
  expect(withPresentNodeFields({ protocol, networkError } as Welcome["node"]).ingressFault).toBe(fault);
});

test("a clean exit stays known when a later report no longer has its sentence", () => {
  const reason = "it ended by itself with exit code 0, and its restart policy starts it again: if it is to run once, …";
  const restarting = { attempt: 2, state: "accepted", reason, exhausted: false } as TaskStatus;
  const running = withPresentTaskFields({ ...restarting, state: "running", reason: "" });
  expect(running.hasExitedCleanly).toBeUndefined();
  expect(mergeStatus(withPresentTaskFields(restarting), running)).toEqual({ ...running, hasExitedCleanly: true });
});
