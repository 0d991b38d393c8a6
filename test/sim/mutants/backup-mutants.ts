// Defines mutants (deliberate bugs) for the backups of the whole cluster and for a rebuild from them. See mutants.ts.

import type { Mutant } from "./mutant.ts";

const MUTANTS: readonly Mutant[] = [
  {
    name: "the cluster's backup spares only the snapshots of the newest index",
    invariant: "B1",
    in: "expiredSnapshots",
    find: "...neededSnapshots(kept)",
    replace: "...neededSnapshots([newest])",
  },
  {
    name: "a requested backup of the cluster skips the stacks that the active run has saved",
    invariant: "B2",
    in: "requestBackup",
    find: "finishedStacks: [],",
    replace: "finishedStacks: requireBackup(state).run?.finishedStacks ?? [],",
  },
  {
    name: "a stack whose part of the cluster's backup fails loses its entry",
    invariant: "B3",
    in: "recordStack",
    find: "{ stack, ...(entry && { entry }), ...result }",
    replace: "{ stack, ...result }",
  },
  {
    name: "a node resumes before the other nodes of its stack have paused",
    invariant: "B4",
    in: "holdOnNodes",
    find: "await passSteps(sessions)",
    replace: "combine(await Promise.all(sessions.map((session) => passSteps([session]))))",
  },
  {
    name: "a rebuild places a service while other data of its stack is still arriving",
    invariant: "B5",
    in: "awaitedItemOf",
    find: "stacks.includes(stack)",
    replace: "services.includes(name)",
  },
  {
    name: "a rebuild starts a service on a folder that has other files",
    invariant: "B5",
    in: "awaitedItemOf",
    find: 'state !== "restored" && services.includes(name)',
    replace: 'state === "left_out" && services.includes(name)',
  },
  {
    name: "a rebuild runs the versions that were deployed after a stack was saved",
    invariant: "B6",
    in: "returnToEntries",
    find: "service.version === version",
    replace: "service.version >= version",
  },
  {
    name: "a rehearsal of a rebuild makes the scheduled backups",
    invariant: "B7",
    in: "ClusterBackupController.reconcile",
    find: "if (isRehearsal(queue.state)) return undefined;",
    replace: "",
  },
  {
    name: "a rebuild leaves a restored volume on its old node",
    invariant: "B8",
    in: "recordItem",
    find: "!isSettledOtherwise(state, item)",
    replace: "isSettledOtherwise(state, item)",
  },
];

export const BACKUP_MUTANTS: readonly Mutant[] = MUTANTS.map((mutant) => ({ ...mutant, isAboutBackups: true }));
