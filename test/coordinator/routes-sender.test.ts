// Tests which routes a node is sent, depending on the version that its agent reports.

import { expect, test } from "vitest";
import type { Routes } from "../../src/core/model/routes.ts";
import { RoutesUpdateCache, RoutesSender } from "../../src/coordinator/documents/routes-sender.ts";
import type { RoutesFrame } from "../../src/core/protocol/frames.ts";

function network(name: string): Routes["sections"] {
  return { [`network/${name}`]: { hash: name, content: { kind: "network", name, internal: false } } };
}

test("when an agent reports a newer network configuration left from an earlier connection, the coordinator resends the full configuration", () => {
  const sent: RoutesFrame[] = [];
  const now = { revision: 5, changeCount: 1, sections: network("old") };
  const sender = new RoutesSender(
    {
      epoch: 1,
      snapshot: () => now,
      updateCache: new RoutesUpdateCache(),
      onReady: () => sender.sendChanges(),
      bootMs: () => 0,
      send: (frame) => sent.push(frame),
      onApplied: () => undefined,
    },
    undefined,
  );
  sender.sendChanges();
  expect(sent.map(({ delta }) => delta.generation)).toEqual([5]);
  Object.assign(now, { revision: 8, changeCount: 2, sections: network("new") });
  const other = { epoch: 1, generation: 6 };
  sender.recordProgress({ received: other, applied: other });
  expect(sent[1]?.delta).toEqual({ epoch: 1, generation: 8, put: network("new"), drop: [] });
  const all = { epoch: 1, generation: 8 };
  sender.recordProgress({ received: all, applied: all });
  expect(sent).toHaveLength(2);
});
