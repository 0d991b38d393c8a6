// Tests the wait for data after a reboot with older agents, older assignments and edge nodes. test/sim/reboot.test.ts has
// the ordinary cases.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { type DataWait, type DataWaitInput, dataWaitOf } from "#core/volumes/data-wait.ts";

const peer = { nodeId: asId<"node">("n2".padEnd(25, "0")), name: "n2" };
const edge = { nodeId: asId<"node">("pi".padEnd(25, "0")), name: "pi", site: "shop" };
const autoPromote = { nodeIds: [peer.nodeId], autoPromoteNodeId: peer.nodeId };
const answeredIds = new Set([peer.nodeId]);
const limited = (limitMs: number, ...nodes: string[]): DataWait => ({ kind: "limited", nodes, limitMs });

test.each<[string, Partial<DataWaitInput>, DataWait | undefined]>([
  ["assignments of 0.3.0 wait for every peer", { otherCopies: undefined }, limited(60_000, "n2")],
  ["assignments of 0.3.0 start once the peers have answered", { otherCopies: undefined, answeredIds }, undefined],
  [
    "a running coordinator is awaited although the peers have answered",
    { answeredIds, hasCoordinator: true },
    limited(60_000),
  ],
  ["the only node gives a coordinator time to connect", { otherNodes: [] }, limited(15_000)],
  [
    "a node of the main site does not wait for edge nodes without a copy",
    { otherNodes: [peer, edge], answeredIds },
    undefined,
  ],
  ["an edge node with a backup waits a minute for a coordinator", { site: "shop" }, limited(60_000)],
  [
    "auto_promote has no limit if the copy is in another site",
    { site: "shop", otherCopies: autoPromote, waitedMs: 1e9 },
    { kind: "auto_promote", node: "n2" },
  ],
])("after a reboot, %s", (_, input, expected) => {
  const wait = dataWaitOf({
    otherCopies: { nodeIds: [], hasBackup: true },
    site: undefined,
    otherNodes: [peer],
    supersededOn: undefined,
    answeredIds: new Set(),
    hasCoordinator: false,
    waitedMs: 0,
    ...input,
  });
  expect(wait).toEqual(expected);
});
