// Defines mutants (deliberate bugs) for the backup before an update, and for the rollback of data. See mutants.ts.

import type { Mutant } from "./mutant.ts";

const MUTANTS: readonly Mutant[] = [
  {
    name: "a rollback of data starts the stack as soon as one piece of its data is back",
    invariant: "U1",
    in: "nextStage",
    find: 'items.some((item) => item.state === "pending" || item.state === "staged")',
    replace: 'items.every((item) => item.state === "pending" || item.state === "staged")',
  },
  {
    name: "a rollback of data does not wait for the tasks of a lost node that is back",
    test: { file: "test/core/commands/stacks/data-rollback-request.test.ts", title: "only after its tasks have ended" },
    in: "swapActionOf",
    find: "isStoredAsLost(state, item.nodeId) || remainingTasks(state, rollback).length > 0",
    replace: "false",
  },
  {
    name: "a rollback of data uses the backup from before the last attempt at an update",
    invariant: "U2",
    in: "withUpdateBackup",
    find: "firstId: goesOn && last !== undefined ? last.firstId : id",
    replace: "firstId: id",
  },
  {
    name: "an update records the nightly backup although it has a newer one",
    invariant: "U3",
    in: "withUpdateBackup",
    find: "candidates.find((one) => !hasLiveVolume(one))",
    replace: "candidates.findLast((one) => !hasLiveVolume(one))",
  },
  {
    name: "a rollback of data does not record the newer data of an image's volume",
    invariant: "U4",
    in: "recordItem",
    find: "!volumeExists(state, keptAs)",
    replace: "volumeExists(state, keptAs)",
  },
  {
    name: "the nightly backup removes the snapshots from before an update",
    invariant: "U6",
    in: "updateSnapshotsOf",
    find: "...updateEntriesOf(state).flatMap(snapshotsOf),",
    replace: "",
  },
  {
    name: "a stack starts after it has got the data of another one",
    invariant: "U7",
    in: "changeCodeForRestore",
    find: "restore?.from !== stack && service.stopped !== true",
    replace: "false",
  },
  {
    name: "a restore takes the newest backup, whichever the user has named",
    invariant: "U8",
    in: "chooseSnapshot",
    find: 'snapshot === "latest"',
    replace: "true",
  },
];

export const UNDO_MUTANTS: readonly Mutant[] = MUTANTS.map((mutant) => ({ ...mutant, isAboutUndo: true }));
