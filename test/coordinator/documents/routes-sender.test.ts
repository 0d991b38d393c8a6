// Tests which routes a node is sent, depending on the version that its agent reports.

import { expect, test } from "vitest";
import { RoutesSender } from "#coordinator/documents/routes-sender.ts";
import { RoutesUpdateCache } from "#coordinator/documents/routes-updates.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { RoutesFrame } from "#core/protocol/frames.ts";

function network(name: string): Routes["sections"] {
  return { [`network/${name}`]: { hash: name, content: { kind: "network", name, internal: false } } };
}

function senderOf() {
  const sent: RoutesFrame[] = [];
  const now = { revision: 5, sections: network("old") };
  const sender = new RoutesSender(
    {
      epoch: 1,
      snapshot: () => now,
      updateCache: new RoutesUpdateCache(),
      encoding: "packed",
      onReady: () => void sender.sendChanges(),
      bootMs: () => 0,
      send: (frame) => sent.push(frame),
      onApplied: () => undefined,
    },
    undefined,
  );
  return { sender, sent, now };
}

test("routes that were prepared before newer ones were sent are not sent any more", () => {
  const { sender, sent, now } = senderOf();
  const prepared = { ...now };
  Object.assign(now, { revision: 8, sections: network("new") });
  sender.sendChanges();
  sender.recordProgress({ received: { epoch: 1, generation: 8 } });
  expect(sender.sendChanges(prepared)).toBe(false);
  expect(sent).toHaveLength(1);
});

test("when an agent reports a newer network configuration left from an earlier connection, the coordinator resends the full configuration", () => {
  const { sender, sent, now } = senderOf();
  sender.sendChanges();
  expect(sent.map(({ delta }) => delta.generation)).toEqual([5]);
  Object.assign(now, { revision: 8, sections: network("new") });
  const other = { epoch: 1, generation: 6 };
  sender.recordProgress({ received: other, applied: other });
  expect(sent[1]?.delta).toEqual({ epoch: 1, generation: 8, put: network("new"), drop: [] });
  const all = { epoch: 1, generation: 8 };
  sender.recordProgress({ received: all, applied: all });
  expect(sent).toHaveLength(2);
});
