// Creates the controllers for the backups of the whole cluster, and answers the API's questions that need a node.

import type { ClusterBackupBackend, UpdateBackupBackend } from "#api/backend/cluster-backups.ts";
import { clusterBackupOf, entriesOf, snapshotsOf } from "#core/backups/cluster/entries.ts";
import { INDEX_LABEL, neededSnapshots } from "#core/backups/cluster/repository.ts";
import { withStackSnapshots } from "#core/backups/cluster/stack-snapshots.ts";
import { DavitError } from "#core/base/errors.ts";
import { chooseIndexNode } from "#core/commands/backups/cluster-run-plan.ts";
import { updateSnapshotsOf } from "#core/commands/backups/update-backups.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import type { ListedSnapshot, RepositorySettings } from "#core/model/cluster/cluster-backup.ts";
import type { Controller, ControllerContext } from "../controllers/controller.ts";
import { clusterTargetOf } from "../volumes/backup-targets.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import { withSizes } from "../volumes/clients/restic-client.ts";
import { listRepository } from "./client.ts";
import { ClusterBackupController, type ClusterBackupInput } from "./cluster-backup-controller.ts";
import { DataRollbackController, type DataRollbackInput } from "./data-rollback-controller.ts";
import { prepareRepository } from "./prepare-repository.ts";
import { RebuildController, type RebuildInput } from "./rebuild-controller.ts";
import { UpdateBackupController } from "./update-backup-controller.ts";

type Input = Omit<ClusterBackupInput, "unrecordedSnapshots"> & RebuildInput & DataRollbackInput;

export function createClusterBackups(
  context: ControllerContext,
  input: Input,
): { readonly backend: ClusterBackupBackend; readonly controllers: readonly Controller[] } {
  const { queue, worldOf } = context;
  const { client } = input;
  const { backups, updates } = createWriters(context, input);
  const rebuild = new RebuildController(context, input);
  const targetOf = (settings: RepositorySettings, label: string): BackupTarget => {
    const index = chooseIndexNode(worldOf(queue.state), settings.repository);
    if (index.kind === "proceed") return clusterTargetOf({ ...input, state: queue.state }, settings, index.node, label);
    throw new DavitError("unavailable", `cannot open ${settings.repository}: ${index.reason}`, {
      hint: "see `davit node ls`",
    });
  };
  const listing = (): Promise<readonly ListedSnapshot[]> =>
    listExisting(client, clusterBackupOf(queue.state), targetOf);
  const backend: ClusterBackupBackend = {
    listing,
    activity: () => backups.activity,
    arrivedBytes: () => rebuild.arrivedBytes,
    inspect: client.inspect,
    ...updateBackendOf(updates),
    readFiles: (settings, label, request, signal) =>
      client.readFiles({ ...targetOf(settings, label), signal }, request),
    prepareRepository: async (settings) =>
      await prepareRepository(client, settings.repository, targetOf(settings, INDEX_LABEL), mainSiteNodes(queue.state)),
    newestSnapshots: async () => {
      const backup = clusterBackupOf(queue.state);
      const listed = (backup && (await listRepository(client, targetOf(backup, INDEX_LABEL)))) ?? [];
      const needed = neededSnapshots(listed);
      const valid = listed.filter(({ id }) => needed.has(id)).sort((a, b) => a.atMs - b.atMs);
      return new Map(valid.map((snapshot) => [snapshot.label, snapshot]));
    },
    snapshotsOf: async (volume, options) => {
      const backup = clusterBackupOf(queue.state);
      if (backup === undefined) return [];
      const target = targetOf(backup, volume);
      const listed = await listing();
      const valid = new Set([
        ...neededSnapshots(listed),
        ...entriesOf(backup).flatMap(snapshotsOf),
        ...updateSnapshotsOf(queue.state),
      ]);
      const repository = await client.open(target);
      const own = (await repository.run("listSnapshots", {})).filter(({ id }) => valid.has(id));
      const snapshots = withStackSnapshots(queue.state, backup, listed, volume, own);
      return options?.withSizes === true ? await withSizes(repository, snapshots) : snapshots;
    },
  };
  return { backend, controllers: [backups, rebuild, updates, new DataRollbackController(context, input)] };
}

async function listExisting(
  client: Input["client"],
  backup: RepositorySettings | undefined,
  targetOf: (settings: RepositorySettings, label: string) => BackupTarget,
): Promise<readonly ListedSnapshot[]> {
  const listed = backup === undefined ? [] : await listRepository(client, targetOf(backup, INDEX_LABEL));
  if (listed !== undefined) return listed;
  throw new DavitError("unavailable", `${backup?.repository} no longer has the cluster's backups`, {
    hint: "check that its disk is mounted",
  });
}

/** Both write to the repository, and old backups are removed only while no update is being backed up. */
function createWriters(
  context: ControllerContext,
  input: Input,
): { readonly backups: ClusterBackupController; readonly updates: UpdateBackupController } {
  const isRemovingBackups = (): boolean => backups.activity?.stepKind === "removal";
  const updates = new UpdateBackupController(context, { ...input, isRemovingBackups });
  const unrecordedSnapshots = (): readonly string[] | undefined => updates.unrecordedSnapshots;
  const backups = new ClusterBackupController(context, { ...input, unrecordedSnapshots });
  return { backups, updates };
}

function updateBackendOf(updates: UpdateBackupController): UpdateBackupBackend {
  return {
    updateBackupOf: (stack) => updates.attemptOf(stack),
    beginUpdateBackup: (newCode) => updates.begin(newCode),
    waitForUpdateBackup: (stack, timeoutMs) => updates.waitFor(stack, timeoutMs),
    endUpdateBackup: (stack) => updates.end(stack),
  };
}
