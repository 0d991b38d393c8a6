// Lists the mutants in code that the simulator does not run, such as the calls of rsync, tar and
// restic. Each names the unit test that must catch it.

import type { Mutant } from "./mutant.ts";

const COMMANDS = "test/cli/commands/volumes/volume-backups.test.ts";
const FORMER_VOLUMES = "test/coordinator/volumes/former-volumes.test.ts";
const REPLACED_DATA = "test/core/commands/volumes/replaced-data.test.ts";

export const UNSIMULATED_MUTANTS: readonly Mutant[] = [
  {
    name: "a backup's commands may name a service in which they never run",
    in: "validateBackup",
    find: "hookServiceError(volume, services)",
    replace: "undefined",
    test: { file: COMMANDS, title: "backup hooks for a service that does not mount the volume" },
  },
  {
    name: "a volume that mounts a folder of the host may have backups, which are empty",
    in: "validateBackup",
    find: "uncopyableReason(volume)",
    replace: "undefined",
    test: { file: COMMANDS, title: "sets backups for a bind-backed volume" },
  },
  {
    name: "a carriage return becomes part of a repository's password",
    in: "cleanSecrets",
    find: String.raw`.replace(/[\r\n]+$/, "")`,
    replace: "",
    test: { file: "test/coordinator/volumes/clients/restic-passwords.test.ts", title: "strips line breaks" },
  },
  {
    name: "a failure inside the pipe of a backup's command passes",
    in: "withPipefail",
    find: "return [...shell, text, ...args];",
    replace: "return argv;",
    test: { file: "test/coordinator/volumes/clients/restic-hooks.test.ts", title: "fails inside a shell pipe" },
  },
  {
    name: "a backup with unreadable files succeeds",
    in: "createSnapshot",
    find: "total === 0 ?",
    replace: "true ?",
    test: {
      file: "test/coordinator/volumes/clients/restic-backup.test.ts",
      title: "for a file that still exists, the backup fails",
    },
  },
  {
    name: "a trial restore passes although a file is missing",
    in: "findDifferences",
    find: "fingerprint === undefined ||",
    replace: "fingerprint === undefined || restoredFingerprint === undefined ||",
    test: { file: "test/coordinator/volumes/clients/restic-restore.test.ts", title: "detects a missing file" },
  },
  {
    name: "a restore fills the holes of sparse files",
    in: "restoreFlagsOf",
    find: '["--sparse", ',
    replace: "[",
    test: {
      file: "test/coordinator/volumes/clients/restic-restore.test.ts",
      title: "a sparse file that is larger than the disk",
    },
  },
  {
    name: "a move misses the files of a renamed folder",
    in: "RECORD_FORMAT",
    find: "%i %C@ %y",
    replace: "0 %T@ %y",
    test: {
      file: "test/agent/volumes/transfer/transfer.test.ts",
      title: "the last pass of a volume move makes the copy identical",
    },
  },
  {
    name: "an export has zeros in place of what it could not read",
    in: "writeArchive",
    find: "stderrLines.length === 0 &&",
    replace: "",
    test: {
      file: "test/agent/volumes/transfer/archives.test.ts",
      title: "a volume export fails if a file cannot be read",
    },
  },
  {
    name: "a move waits for the open connections of the only task",
    in: "PlanBuilder.stopForReplacement",
    find: "isNotRunning || tasks.some(isServing)",
    replace: "true",
    test: { file: "test/core/commands/volumes/volume-transfers.test.ts", title: "without draining its connections" },
  },
  {
    name: "the files in an image's own VOLUME are deleted with their container",
    in: "findEmptyImageVolumes",
    find: "entries?.length === 0",
    replace: "true",
    test: { file: "test/agent/engine/engine-answers.test.ts", title: "VOLUME paths only if they are empty" },
  },
  {
    name: "a deployment after a restore of the coordinator brings back an older image",
    in: "findMissingImages",
    find: "findings.flatMap(({ outdated }) => outdated)",
    replace: "[]",
    test: { file: "test/core/restore/record-missing.test.ts", title: "pushed images after a restore" },
  },
  {
    name: "a preview's expiry deletes the replaced data of a shared volume",
    in: "removeStack",
    find: "withoutOldDataOfKeptVolumes(candidates)",
    replace: "candidates",
    test: { file: REPLACED_DATA, title: "keeps the replaced data of a volume that another stack mounts" },
  },
  {
    name: "the removal of a stack deletes the replaced data of an external volume",
    in: "withoutOldDataOfKeptVolumes",
    find: "volumes.filter(goesWithOriginal)",
    replace: "volumes",
    test: { file: REPLACED_DATA, title: "survives each removal of the stack" },
  },
  {
    name: "a prune of all volumes deletes one that is declared as external",
    in: "stillNeededNote",
    find: "isDeclaredExternal === true",
    replace: "false",
    test: {
      file: "test/cli/commands/volumes/volume-old-data.test.ts",
      title: "keeps a volume that its stack has declared as external",
    },
  },
  {
    name: "an emptied volume pushes out the snapshot of an unrecorded backup",
    in: "recentBackups",
    find: "(standsForDay || precedesLoss)",
    replace: "standsForDay",
    test: {
      file: "test/coordinator/volumes/clients/restic-retention.test.ts",
      title: "does not push out the full snapshot",
    },
  },
  {
    name: "the snapshot of another cluster is protected for one backup only",
    in: "settleBackup",
    find: "keptUpTo(found.foreignSnapshot, true)",
    replace: "holds.keptBackups",
    test: {
      file: "test/coordinator/volumes/backup-retention.test.ts",
      title: "later backups keep the backup of another cluster",
    },
  },
  {
    name: "a restore skips a newer incomplete backup without a warning",
    in: "warnOfSkippedSnapshot",
    find: "newest?.isIncomplete !== true",
    replace: "true",
    test: { file: COMMANDS, title: "names a newer incomplete backup" },
  },
  {
    name: "a renewal deletes what was written to the second copy by hand",
    in: "mustKeepReplica",
    find: "wouldLoseMostData || isChanged",
    replace: "wouldLoseMostData",
    test: {
      file: "test/agent/volumes/store/volume-store.test.ts",
      title: "a replica that somebody has changed by hand",
    },
  },
  {
    name: "the removal of a node deletes kept data without a confirmation",
    in: "allCopies",
    find: ", ...kept]",
    replace: "]",
    test: { file: "test/cli/commands/volumes/volume-prune.test.ts", title: "has left, and needs a confirmation" },
  },
  {
    name: "a prune by name waits for an unmanaged container, and deletes its later writes",
    in: "checkHasNoContainer",
    find: '? "in_use" : "conflict"',
    replace: '? "in_use" : "in_use"',
    test: {
      file: "test/coordinator/volumes/volume-deletion-controller.test.ts",
      title: "own container mounts the old copy",
    },
  },
  {
    name: "a waiting prune deletes what an unmanaged container writes to an old copy",
    in: "continuedOldCopies",
    find: "!unmanaged.some((container) => hasMounted(container, name)) &&",
    replace: "",
    test: {
      file: "test/ssh/host-data/host-volumes.test.ts",
      title: "own container mounts does not count as continued",
    },
  },
  {
    name: "the removal of a node ends the hold after a restore",
    in: "awaitRemovedHost",
    find: "wasRemoved: true,",
    replace: "",
    test: { file: "test/coordinator/volumes/removed-hosts.test.ts", title: "waits for a removed host" },
  },
  {
    name: "a waiting prune deletes the last copy of a volume that was emptied and written again",
    in: "changeSinceRequest",
    find: "current.olderFiles < data.files / 2",
    replace: "false",
    test: { file: "test/coordinator/volumes/volume-deletion-controller.test.ts", title: "emptied and written again" },
  },
  {
    name: "the deletion of a whole volume takes an unmanaged container's later writes",
    in: "recordMountedByUser",
    find: "wasMountedByUser: true as const,",
    replace: "",
    test: {
      file: "test/coordinator/volumes/volume-deletion-controller.test.ts",
      title: "that container has written since",
    },
  },
  {
    name: "a move deletes the old copy of a volume that it does not name",
    in: "withOldCopyDeleted",
    find: "throw oldCopyError(noSpace, oldCopies, name);",
    replace:
      "return { ...outcome, changes: oldCopies.flatMap((other) => removeStaleData(other, transfer.to)(state, context).changes) };",
    test: { file: "test/core/commands/volumes/move-space.test.ts", title: "another of its volumes has one there too" },
  },
  {
    name: "a short keep removes the last backup from before an unnoticed loss of data",
    in: "recentBackups",
    find: "nextMs > createdAtMs",
    replace: "atMs > createdAtMs",
    test: { file: "test/coordinator/volumes/clients/restic-retention.test.ts", title: "emptied and filled again" },
  },
  {
    name: "a keep that is added after a loss of data removes the last full backup",
    in: "planBackup",
    find: "inheritedBytes !== 0",
    replace: "inheritedBytes !== 0 && start.volume.backup?.keep !== undefined",
    test: {
      file: "test/coordinator/volumes/backup-retention.test.ts",
      title: "that is added after a loss of data",
    },
  },
  {
    name: "a waiting restore replaces the adopted data of a global service",
    in: "abandonSeparateData",
    find: "endRestore(state, changeSet, volume)",
    replace: "state",
    test: { file: "test/core/commands/volumes/global-volumes.test.ts", title: "ends a restore to that node only" },
  },
  {
    name: "a task that waits for a volume which its service has left starts when a deployment ends the hold",
    in: "stopTasksOnFormerVolumes",
    find: "formerNames.length === 0",
    replace: "true",
    test: { file: FORMER_VOLUMES, title: "the deployment that ends the hold" },
  },
  {
    name: "a prune empties a disk that is mounted inside the old copy",
    in: "deleteVolume",
    find: "await checkHasNoMount(shell, volume);",
    replace: "",
    test: { file: "test/ssh/host-data/host-volumes.test.ts", title: "nobody but Docker has mounted" },
  },
  {
    name: "a prune deletes a folder that a container mounts by its path",
    in: "hasMounted",
    find: "|| isPathInVolume(mount, volume)",
    replace: "",
    test: { file: "test/ssh/host-data/host-volumes.test.ts", title: "mounts its folder by its path" },
  },
  {
    name: "the previous data is deleted for an archive that tar cannot unpack",
    in: "createPathCheck",
    find: "problem !== undefined",
    replace: "false",
    test: { file: "test/core/volumes/tar-validation.test.ts", title: "agrees with tar" },
  },
  {
    name: "a restored coordinator forgets newer data that is deleted before the last node answers",
    in: "recordEarlyAnswers",
    find: 'observe(pin, { kind: "unchecked", ...copy })',
    replace: "pin",
    test: {
      file: "test/coordinator/volumes/history-coordinator-restore.test.ts",
      title: "if the newer data is deleted",
    },
  },
  {
    name: "a service starts on any node although one has its kept data",
    in: "earlierDataNodesOf",
    find: "keptDataOf(state, name)?.nodeIds.slice(0, 1) ?? ",
    replace: "",
    test: {
      file: "test/coordinator/volumes/history-removed-volumes.test.ts",
      title: "starts on the node with its kept data",
    },
  },
  {
    name: "bringing back one volume's replaced data takes another volume back to an old copy",
    in: "useVolumeData",
    find: "input.node === undefined",
    replace: "false",
    test: { file: "test/cli/commands/volumes/volume-replacement.test.ts", title: "takes other volumes back" },
  },
  {
    name: "kept data can be pruned without --force if its node was down when the volume started empty",
    in: "reconcileVolumePin",
    find: "withKeptDataChecked(state, volume, next)",
    replace: "next",
    test: { file: "test/coordinator/volumes/history-removed-volumes.test.ts", title: "is marked once it starts empty" },
  },
  {
    name: "a node counts as silent because it has the old copy of a removed node's volume",
    in: "findContinuedCopies",
    find: "|| !backend.world().state.node.has(currentNodeId)",
    replace: "",
    test: {
      file: "test/cli/commands/volumes/volume-node-removal.test.ts",
      title: "old copy of data on a removed node",
    },
  },
  {
    name: "old events are never deleted",
    in: "StoreDatabase.#trimHistory",
    find: "this.#trimEvents();",
    replace: "",
    test: { file: "test/store/store.test.ts", title: "deletes the events beyond its limit" },
  },
];
