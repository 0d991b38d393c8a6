// Tests that a volume's list of copies and its stored form, which earlier releases read too, say the same.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { holdersOf, nodesWith } from "#core/facts/volumes/copies.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";
import type { VolumePin } from "#core/model/volumes/volume-pin.ts";
import { discard, renameNode } from "#core/volumes/discard.ts";
import { type Cause, makeCurrent } from "#core/volumes/make-current.ts";
import { observe } from "#core/volumes/observe.ts";
import { fromOldNames, toOldNames } from "#migrations/0017_names.ts";

const lineage = { generation: "g2", supersedes: ["g1"] };
const EVERY_LIST = {
  id: "v",
  nodeIds: ["a", "m"],
  tiedNodeIds: ["a"],
  madeOn: ["a", "m"],
  missingOnNodeIds: ["m"],
  historyNodeIds: ["a"],
  reportedData: { nodeId: "a", generation: "g2", dataId: "d" },
  old: ["b", "c"],
  movedFrom: { generation: "g2", nodeIds: ["b"] },
  givenUpOn: [{ nodeId: "c", sinceMs: 5 }],
  emptyNodeIds: ["b"],
  staleUsedAtMs: { c: 7 },
  otherDataNodeIds: ["f"],
  earlyCopies: [{ nodeId: "e", lineage: nextLineage("g3") }],
  lineage,
  isRenewed: true,
  isForgotten: true,
};

const parse = (stored: object) => fromOldNames("volumePin", stored as never) as VolumePin;
const serialize = (pin: VolumePin) => JSON.parse(JSON.stringify(toOldNames("volumePin", pin))) as object;

test("each stored list becomes a role or a property of a copy", () => {
  expect(parse(EVERY_LIST)).toEqual({
    id: "v",
    copies: [
      { role: "current", nodeId: "a", presence: "present", isTied: true, hasHistory: true, dataId: "d" },
      { role: "current", nodeId: "m", presence: "missing" },
      { role: "inactive", nodeId: "b", cause: "moved", isEmpty: true },
      { role: "inactive", nodeId: "c", cause: "given_up", sinceMs: 5, usedAtMs: 7 },
      { role: "foreign", nodeId: "f" },
      { role: "unchecked", nodeId: "e", lineage: nextLineage("g3") },
    ],
    isShared: true,
    lineage,
    hasReplacedData: true,
    wasResetToEmpty: true,
  });
});

test.each([
  ["of davit 0.2.0", { id: "v", nodeIds: ["a"], madeOn: ["a"], old: ["b"], isRenewed: true }],
  ["of missing data", { id: "v", nodeIds: ["a"], madeOn: ["a"], isMissing: true }],
  ["with every list", EVERY_LIST],
])("a record %s is stored again as it was", (_, stored) => {
  expect(serialize(parse(stored))).toEqual(stored);
});

test("the single `historyNodeId` of early builds of 0.3.0 is read too", () => {
  const stored = { id: "v", nodeIds: ["a"], madeOn: ["a"] };
  expect(serialize(parse({ ...stored, historyNodeId: "a" }))).toEqual({ ...stored, historyNodeIds: ["a"] });
});

test("what was stored about an earlier generation does not count", () => {
  const stored = serialize(parse({ ...EVERY_LIST, lineage: nextLineage("g4", lineage) }));
  expect(Object.keys(stored).filter((key) => ["movedFrom", "reportedData"].includes(key))).toEqual([]);
});

test.each(["a", "m", "b", "c", "f", "e"])(
  "a host that joins again as another node keeps all that is known of its copy (%s)",
  (id) => {
    const renamed = JSON.parse(JSON.stringify(EVERY_LIST).replaceAll(`"${id}"`, '"new"')) as object;
    expect(serialize(renameNode(parse(EVERY_LIST), asId(id), asId("new")))).toEqual(renamed);
  },
);

const causes = (generation: string): readonly Cause[] => [
  ...(["global", "tying", "one_off"] as const).flatMap((by) => [
    { kind: "placed", by } as const,
    { kind: "found", by } as const,
  ]),
  ...[true, false].flatMap((isPresent) => [
    { kind: "chosen", generation, isPresent, isInformed: isPresent } as const,
    { kind: "tied", generation, isPresent, removedNodeIds: [] } as const,
  ]),
  { kind: "reset" },
  { kind: "newest", generation, lineages: [] },
  { kind: "promoted", generation, sinceMs: 5 },
  { kind: "moved", generation },
  { kind: "imported", generation },
];

test("any series of changes can be stored, and only `discard` takes data off the list", async () => {
  const step = fc.tuple(fc.constantFrom("a", "b", "c"), fc.nat(20));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
      let pin: VolumePin = { id: asId("v"), copies: [] };
      for (const [at, [node, choice]] of steps.entries()) {
        const nodeIds = [asId<"node">(node)];
        const cause = causes(`g${at}`)[choice];
        const kind = (["used", "missing", "inactive", "foreign"] as const)[choice - causes("").length];
        const withData = pin.copies.filter(
          (copy) => copy.role === "inactive" || ("presence" in copy && copy.presence !== "planned"),
        );
        if (cause !== undefined) pin = makeCurrent(pin, nodeIds, cause);
        else if (kind !== undefined) pin = observe(pin, { kind, nodeIds });
        else pin = discard(pin, "inactive", nodeIds);
        if ((cause ?? kind) !== undefined)
          expect(holdersOf(pin)).toEqual(expect.arrayContaining(withData.map(({ nodeId }) => nodeId)));
        for (const role of ["current", "inactive"] as const)
          expect(new Set(nodesWith(pin, role)).size).toBe(nodesWith(pin, role).length);
        expect(parse(serialize(pin))).toEqual(pin);
      }
    }),
    { numRuns: 1_000 },
  );
});
