// Lists the mutants of volumes: ways in which davit has lost data, or has left a service down. The simulation of volumes
// must catch each of them.

import type { Mutant } from "./mutant.ts";

export const VOLUME_MUTANTS: readonly Mutant[] = [
  {
    name: "a restored coordinator does not put volumes on hold",
    in: "holdVolumes",
    find: "record: { ...clusterOf(state), awaitedNodes, formerlyDeadNodeIds, uncheckedHosts }",
    replace: "record: clusterOf(state)",
    actions: ["move", "lose node", "restore coordinator"],
  },
  {
    name: "a restored coordinator does not wait for the nodes that have not answered",
    in: "reviewInventories",
    find: "const isAfterRestore = awaitedNodes !== undefined;",
    replace: "const isAfterRestore = awaitedNodes !== undefined && silentNodes.length === 0;",
    actions: ["move", "lose node", "restore coordinator"],
  },
  {
    name: "a restored coordinator uses the data that a move left behind, and renews the second copy from it",
    in: "afterRestore",
    find: "const newest = findNewest(pin, copies, busyNodeIds);",
    replace: "const newest = confirmPin({ ...pin, lineage: undefined }, copies);",
    actions: ["move", "stop", "restore coordinator"],
  },
  {
    name: "an import or a restore deletes the data that it replaces",
    in: "isDisposable",
    find: 'if (content.kind !== "copy" || isStagingEmpty) return false;',
    replace: 'if (content.kind !== "copy") return true;',
    actions: ["import"],
  },
  {
    name: "an empty or new volume replaces the second copy of the earlier data",
    in: "isDisposable",
    find: 'if (content.kind !== "copy" || isStagingEmpty) return false;',
    replace: 'if (content.kind !== "copy") return false;\n  if (history?.role === "replica") return true;',
    actions: ["delete outside davit", "forget", "import", "prune"],
  },
  {
    name: "a move deletes the data of a node that has returned after a promotion",
    in: "isDisposable",
    find: 'history.role === "replica" && history.dataId === dataId',
    replace: "history.dataId === dataId",
    actions: ["lose node", "move"],
  },
  {
    name: "backups of a new volume push out those of the earlier volume",
    in: "VolumeBackupController.#claimRepository",
    find: 'if (refusal !== undefined) throw new DavitError("conflict", refusal, { kind: "backup_refused" });',
    replace: "",
    actions: ["backup", "remove stack"],
  },
  {
    name: "a move that fails never gives up",
    in: "recordTransferFailure",
    find: "if (failedTries >= MAX_FAILED_TRIES)",
    replace: "if (false)",
    actions: ["move", "fail reads"],
  },
  {
    name: "the partial data of an interrupted copy stays on its node",
    in: "StagingCleanupController.#cleanUp",
    find: "await client.listStaging(node)",
    replace: "[]",
    actions: ["move", "restore coordinator"],
  },
  {
    name: "a promotion is refused when the volume is gone from a node that answers",
    in: "promoteVolumeReplica",
    find: '=== "ready" && !isGone',
    replace: '=== "ready"',
    actions: ["delete outside davit", "backup"],
  },
  {
    name: "a move skips its last pass",
    in: "VolumeTransferController.#execute",
    find: "await client.copy(from, to, volume, true, signal);",
    replace: ";",
    actions: ["move"],
  },
  {
    name: "a move takes a read error in its last pass for success",
    in: "VolumeTransferController.#execute",
    find: "await client.copy(from, to, volume, true, signal);",
    replace: "await client.copy(from, to, volume, true, signal).catch(() => undefined);",
    actions: ["move", "fail reads"],
  },
  {
    name: "davit does not say that no node can take the second copy",
    in: "planReplica",
    find: "setNoReplicaReason(state, volumeIds, placement.reason)",
    replace: "[]",
    actions: ["drain", "lose node"],
  },
];
