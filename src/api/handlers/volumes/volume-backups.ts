// Handles the API endpoints for volume backups.

import type * as contract from "#contract/volumes/backups.ts";
import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import { checkSnapshotId, chooseSnapshot } from "#core/backups/choose-snapshot.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { secretNamesOf } from "#core/backups/login.ts";
import { volumeProtectionOf } from "#core/backups/protection/protection.ts";
import { backupRecordOf } from "#core/backups/volume-backups.ts";
import { DavitError } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { findSecretByName } from "#core/commands/access/secret-values.ts";
import {
  type BackUpInput,
  backUpVolume,
  cancelRestore,
  type RestoreInput,
  restoreNewVolume,
  restoreVolume,
  verifyBackup,
} from "#core/commands/backups/volume-backups.ts";
import type { IfMatch } from "#core/commands/base/change-set.ts";
import type { Command } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { grantsOf } from "#core/grants/stack-scope.ts";
import { grantOf, isGranted } from "#core/model/access/grants.ts";
import type { Volume } from "#core/model/records.ts";
import type { BackupSource } from "#core/model/volumes/volume-backup.ts";
import type { State, World } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { volumeBackupView } from "../../views/volumes/backup-views.ts";
import { findEarlierBackups } from "./earlier-backups.ts";
import { clusterSource, listBackups, searchSnapshots } from "./list-backups.ts";

export function volumeBackupHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const worldOf = (state: State): World => ({ ...backend.world(), state });
  const runCommand = async (
    { actor, ifMatch }: { readonly actor: Actor; readonly ifMatch: IfMatch | undefined },
    action: string,
    ref: string,
    createCommand: (id: string) => Command<Volume> | Promise<Command<Volume>>,
  ): Promise<VolumeBackupView> => {
    const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), ref);
    requireStackAccess(deps, actor, action, stack);
    const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), await createCommand(id));
    const { result } = await mutate(deps, actor, action, command, name);
    return volumeBackupView(backend.world().state, result) ?? {};
  };
  return {
    "POST /v1/volumes/{ref}/backup": ({ params, body, ...request }) =>
      runCommand(request, "volume.backup", params.ref, (ref) => prepareBackup(backend, { ref, worldOf, ...body })),
    "POST /v1/volumes/{ref}/backup/verify": ({ params, ...request }) =>
      runCommand(request, "volume.verify_backup", params.ref, (ref) =>
        verifyBackup({ ref, worldOf }, backupToVerify(backend, ref)),
      ),
    "POST /v1/volumes/{ref}/restore": async ({ params: { ref }, body, ...request }) => {
      const { snapshot = "latest", node, from, deletePrevious } = body;
      const isConnected = (id: NodeId): boolean => backend.world().presence.get(id) === "ready";
      const input = { snapshot, node, deletePrevious, worldOf, isConnected };
      checkSnapshotId(ref, snapshot);
      if (from === undefined)
        return await runCommand(request, "volume.restore", ref, async (id) =>
          prepareRestore(backend, restoreVolume, {
            ...input,
            ref: id,
            ...(await backupToRestore(deps, request.actor, { ref: id, snapshot, node })),
          }),
        );
      const found = await searchSnapshots(deps, request.actor, "volume.restore", { ref, from, node });
      // This comes first, so that a typo does not create a new volume.
      const { id: named, isOfCluster } = chooseSnapshot(found.source.volume, found, snapshot);
      const { volume, source } = found;
      const chosen = isOfCluster ? { snapshot: named, source: clusterSource(source) } : { source };
      if (volume !== undefined)
        return await runCommand(request, "volume.restore", ref, (id) =>
          prepareRestore(backend, restoreVolume, { ...input, ref: id, ...chosen }),
        );
      const command = await prepareRestore(backend, restoreNewVolume, { ...input, ref, ...chosen });
      const { result } = await mutate(deps, request.actor, "volume.restore", command, ref);
      return volumeBackupView(backend.world().state, result) ?? {};
    },
    "POST /v1/stacks/{name}/earlier-backups": ({ params, body, actor }) =>
      findEarlierBackups(deps, actor, params.name, body),
    "DELETE /v1/volumes/{ref}/restore": ({ params, ...request }) =>
      runCommand(request, "volume.cancel_restore", params.ref, cancelRestore),
    "GET /v1/volumes/{ref}/backups": ({ params, query, actor }) => listOf(deps, actor, params.ref, query.node),
    "GET /v1/volumes/{ref}/snapshots": async ({ params, query, actor }) =>
      (await listOf(deps, actor, params.ref, query.node)).snapshots,
    "POST /v1/volumes/{ref}/snapshots/search": async ({ params: { ref }, body, actor }) =>
      (await searchSnapshots(deps, actor, "volume.search_snapshots", { ref, ...body })).snapshots,
  };
}

function listOf(deps: ApiDependencies, actor: Actor, ref: string, node?: string): Promise<contract.BackupList> {
  const volume = findByNameOrId("volume", deps.backend.world().state.volume.values(), ref);
  return listBackups(deps, actor, { label: volume.name, volume, node });
}

/** Only here is the state what the caller may see. A command would tell a confined token which secrets exist. */
function prepareBackup(backend: Backend, input: BackUpInput): Command<Volume> {
  const { state } = backend.world();
  const { name: volume, stack = "" } = findByNameOrId("volume", state.volume.values(), input.ref);
  const missing = secretNamesOf(input).find(
    (name) =>
      findSecretByName(state, name) === undefined && !isGranted(grantsOf(state, stack), grantOf("secret", name)),
  );
  if (missing === undefined) return backUpVolume(input);
  throw new DavitError("not_found", `cannot back up ${volume}: there is no secret '${missing}'`, {
    hint: "name a secret, not a file or a value. To store one: `davit secret create NAME FILE`",
  });
}

/** A restore may wait for hours. So `deletePrevious` covers only the data that the node has now. */
async function prepareRestore<Input extends RestoreInput>(
  backend: Backend,
  restore: (input: Input) => Command<Volume>,
  input: Input,
): Promise<Command<Volume>> {
  if (input.deletePrevious !== true) return restore(input);
  const { name, nodeId } = backend.dryRun((state, context) => {
    const outcome = restore(input)(state, context);
    const [record = backupRecordOf(state, outcome.result.id)] = outcome.changes.flatMap((change) =>
      change.kind === "volumeBackup" && change.op === "put" ? [change.record] : [],
    );
    return { ...outcome, result: { name: outcome.result.name, nodeId: record.run?.nodeId } };
  });
  return restore({ ...input, deletableFingerprint: nodeId && (await backend.volumeFingerprint(nodeId, name)) });
}

/** A backup among those of the whole cluster. */
type OfCluster = { readonly snapshot: string; readonly source: BackupSource };

function lastGoodOfCluster(state: State, volume: Volume): OfCluster | undefined {
  const { data, last } = volumeProtectionOf(state, volume);
  return last?.isOfCluster === true && data.kind === "volume"
    ? { snapshot: last.snapshot, source: clusterSource({ ...last, volume: volume.name }) }
    : undefined;
}

/** A good backup of the cluster must not clear the failed trial of the volume's own. */
function backupToVerify(backend: Backend, ref: string): OfCluster | undefined {
  const { state } = backend.world();
  const volume = findByNameOrId("volume", state.volume.values(), ref);
  const { lastBackup, lastFailures } = backupRecordOf(state, volume.id);
  return volume.backup && lastBackup && lastFailures?.verify ? undefined : lastGoodOfCluster(state, volume);
}

/**
 * Returns undefined for the volume's own backups. An ID is looked up first, so that a mistyped one is an error of the
 * request, and no failed restore. The last good backup is known without its repository, which may be down just now.
 */
async function backupToRestore(
  deps: ApiDependencies,
  actor: Actor,
  { ref, snapshot, node }: Pick<RestoreInput, "ref" | "snapshot" | "node">,
): Promise<OfCluster | undefined> {
  const { state } = deps.backend.world();
  const volume = findByNameOrId("volume", state.volume.values(), ref);
  const { last, newest } = volumeProtectionOf(state, volume);
  const ofCluster = clusterBackupOf(state)?.repository;
  if (newest !== undefined && ["latest", last?.snapshot].includes(snapshot)) return lastGoodOfCluster(state, volume);
  // The state forgets a removed volume with the next run, but the cluster's repository keeps its backups.
  const hasOwn = (volume.backup ?? backupRecordOf(state, volume.id).usedSettings) !== undefined;
  if (snapshot === "latest" && (hasOwn || ofCluster === undefined)) return undefined;
  const list = await listOf(deps, actor, ref, node);
  const { id, isOfCluster } = chooseSnapshot(volume.name, list, snapshot);
  return isOfCluster && ofCluster !== undefined
    ? { snapshot: id, source: clusterSource({ repository: ofCluster, volume: volume.name }) }
    : undefined;
}
