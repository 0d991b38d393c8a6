// Tests which changes of the cluster's record the commands of a confined token may make.

import { expect, test } from "vitest";
import { changesOnlyWritableFields } from "#core/confinement/cluster-fields.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { backedUpShop } from "#test/fakes/backed-up-cluster.ts";

test("of the cluster's backups, a confined token changes only the records of removed stacks", () => {
  const { state, backup } = backedUpShop();
  const { backup: _backup, ...without } = clusterOf(state);
  const before = { ...without, backup };
  const noted = { ...backup, ofRemovedStacks: [{ stack: "shop", removedAtMs: 1, code: [] }] };
  expect(changesOnlyWritableFields(before, { ...before, backup: noted })).toBe(true);
  expect(changesOnlyWritableFields(before, { ...before, backup: { ...noted, repository: "/other" } })).toBe(false);
  expect(changesOnlyWritableFields(before, without)).toBe(false);
  expect(changesOnlyWritableFields(without, before)).toBe(false);
});
