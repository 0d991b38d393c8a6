// Handles the API endpoints for volume backups.

import { isAllowed } from "#auth/roles.ts";
import type * as contract from "#contract/volumes/backups.ts";
import type { BackupSourceRequest, SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import { secretNamesOf } from "#core/backups/login.ts";
import {
  isRepositoryMissing,
  isSameSnapshot,
  missingRepositoryHint,
  backupRecordOf,
  repositoryOf,
} from "#core/backups/volume-backups.ts";
import { compareBy } from "#core/base/compare.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { findSecretByName } from "#core/commands/access/secret-values.ts";
import { knownSettings, resolveBackupSource } from "#core/commands/backups/backup-sources.ts";
import { chooseReaderNode } from "#core/commands/backups/due-backups.ts";
import {
  type BackUpInput,
  backUpVolume,
  cancelRestore,
  withLastUsedBackupSettings,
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
import type { Node, Volume } from "#core/model/records.ts";
import type { BackupSource, Snapshot } from "#core/model/volumes/volume-backup.ts";
import type { State, World } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate, refuseIfConfined, requireStackAccess } from "../../server/bind.ts";
import { REFUSED_OTHER_BACKUPS } from "../../server/confined-endpoints.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { volumeBackupView } from "../../views/volumes/backup-views.ts";
import { clusterSourceFor, findClusterSnapshot, listClusterSnapshots } from "./cluster-snapshots.ts";
import { findEarlierBackups } from "./earlier-backups.ts";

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
      runCommand(request, "volume.verify_backup", params.ref, (ref) => verifyBackup({ ref, worldOf })),
    "POST /v1/volumes/{ref}/restore": async ({ params: { ref }, body, ...request }) => {
      const { snapshot = "latest", node, from, deletePrevious } = body;
      const isConnected = (id: NodeId): boolean => backend.world().presence.get(id) === "ready";
      const input = { snapshot, node, deletePrevious, worldOf, isConnected };
      if (from === undefined)
        return await runCommand(request, "volume.restore", ref, async (id) =>
          prepareRestore(backend, restoreVolume, {
            ...input,
            ref: id,
            ...(await findClusterSnapshot(backend, id, snapshot)),
          }),
        );
      const { volume, ...found } = await searchSnapshots(deps, request.actor, "volume.restore", { ref, from, node });
      const chosen = chooseSource(found, snapshot);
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
    "GET /v1/volumes/{ref}/snapshots": ({ params, query, actor }) => snapshotViews(deps, actor, params.ref, query),
    "POST /v1/volumes/{ref}/snapshots/search": async ({ params: { ref }, body, actor }) =>
      (await searchSnapshots(deps, actor, "volume.search_snapshots", { ref, ...body })).snapshots.map(
        ({ source, ...one }) => ({ ...snapshotView(one), ...optionalField("isOfCluster", source.isOfCluster) }),
      ),
  };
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

/** Lists both kinds of backups, oldest first. If the cluster's have `wantedId`, the volume's own may be out of reach. */
export async function snapshotViews(
  deps: ApiDependencies,
  actor: Actor,
  ref: string,
  { node: nodeRef, wantedId }: { readonly node?: string; readonly wantedId?: string },
): Promise<readonly SnapshotView[]> {
  const { state } = deps.backend.world();
  const volume = findByNameOrId("volume", state.volume.values(), ref);
  const { keptBackups } = backupRecordOf(state, volume.id);
  const ofCluster = await listClusterSnapshots(deps, actor, volume);
  const own = await listSnapshots(deps, actor, ref, nodeRef).catch((error: unknown) => {
    if (ofCluster.some(({ id }) => id === wantedId)) return [];
    if (ofCluster.length > 0 && error instanceof DavitError && error.code === "not_found") return [];
    throw error;
  });
  return [
    ...own.map((one) => ({
      ...snapshotView(one),
      ...(one.atMs <= (keptBackups?.untilMs ?? -Infinity) && { isKept: true as const }),
    })),
    ...ofCluster.map((one) => ({ ...snapshotView(one), isOfCluster: true as const })),
  ].sort(compareBy(({ at }) => at));
}

/**
 * The node that lists the backups gets restic and the repository's password. So a caller who may not change the volume
 * may not choose that node, and may not make davit install restic there.
 */
async function listSnapshots(
  { backend, nodeQueries, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  ref: string,
  nodeRef: string | undefined,
): Promise<readonly Snapshot[]> {
  const world = backend.world();
  const volume = findByNameOrId("volume", world.state.volume.values(), ref);
  const record = backupRecordOf(world.state, volume.id);
  const repository = repositoryOf(withLastUsedBackupSettings(volume, record), record);
  if (repository === undefined) return [];
  const node = readerNodeOf(world, volume.name, volume, nodeRef);
  const mayInstall = isAllowed(actor.scopes, "api:deploy", volume.configuredByStack ?? volume.stack);
  if (!mayInstall && node.id !== chooseReaderNode(world, volume.id)?.id)
    throw new DavitError(
      "forbidden",
      `permission denied: the token '${actor.name}' may only read ${volume.name}, so it cannot choose the node that gets the password of its backups`,
      { hint: "leave out --node" },
    );
  try {
    return await nodeQueries.run(actor, `snapshots on ${node.id}`, volume.id, () =>
      nodeStreamLimits.during(actor, node, () => backend.volumeSnapshots(volume, node.id, { mayInstall })),
    );
  } catch (error) {
    if (record.lastBackup !== undefined || !isRepositoryMissing(reasonOf(error))) rethrowWithHint(error, repository);
    throw new DavitError("not_found", `${repository} has no backups of ${volume.name} yet`, {
      hint: `make one with \`davit volume backup ${volume.name}\`. If you expect backups there, check that their disk is mounted`,
      cause: error,
    });
  }
}

type FoundSnapshot = Snapshot & { readonly source: BackupSource };
/** `source` is where davit has looked first. */
type Search = { readonly source: BackupSource; readonly snapshots: readonly FoundSnapshot[] };

/**
 * Lists the snapshots of the source in a request, oldest first. The cluster's repository may have both kinds of backups.
 * The snapshots may belong to any stack, so a token that is limited to one stack is refused.
 */
async function searchSnapshots(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  { ref, from, node }: { readonly ref: string; readonly from: BackupSourceRequest; readonly node?: string | undefined },
): Promise<Search & { readonly volume: Volume | undefined }> {
  refuseIfConfined(deps, actor, { action, subject: ref, ...REFUSED_OTHER_BACKUPS });
  requireStackAccess(deps, actor, action, undefined);
  const { backend, nodeQueries, nodeStreamLimits } = deps;
  const world = backend.world();
  const volume = [...world.state.volume.values()].find(({ id, name }) => id === ref || name === ref);
  const name = volume?.name ?? ref;
  const ofCluster = clusterSourceFor(world.state, name, from);
  const source = resolveBackupSource(world.state, name, from, ofCluster?.repository);
  const reader = readerNodeOf(world, source.volume, volume, node);
  const listOwn = async (): Promise<readonly FoundSnapshot[]> => {
    const list = (): Promise<readonly Snapshot[]> => backend.repositorySnapshots(source, reader.id);
    const own = await nodeStreamLimits
      .during(actor, reader, list)
      .catch((error: unknown) => rethrowWithHint(error, source.repository));
    return own.map((one) => ({ ...one, source }));
  };
  if (ofCluster?.repository !== source.repository) return { source, volume, snapshots: await listOwn() };
  const saved = await nodeQueries.run(actor, "snapshots of the cluster", source.volume, () =>
    backend.clusterBackups.snapshotsOf(source.volume),
  );
  // Most volumes have no backups of their own there, and then neither a password nor a login for them.
  const hasOwn = knownSettings(world.state, source.volume).some(({ repository }) => repository === source.repository);
  const own = await listOwn().catch((error: unknown) => {
    if (hasOwn || (saved.length === 0 && from.repository !== undefined)) throw error;
    return [];
  });
  const snapshots = [...own, ...saved.map((one) => ({ ...one, source: ofCluster }))];
  return { source, volume, snapshots: snapshots.sort((a, b) => a.atMs - b.atMs) };
}

/** Throws `not_found` if the search lacks the requested snapshot, so that a typo does not create a new volume. */
function chooseSource(
  { source: { volume, repository }, snapshots }: Search,
  requestedId: string,
): { readonly source: BackupSource; readonly snapshot: string } {
  const matching = snapshots.filter(({ id }) => requestedId === "latest" || isSameSnapshot(id, requestedId));
  const { id, source } = matching.findLast(({ isIncomplete }) => isIncomplete !== true) ?? matching.at(-1) ?? {};
  // The cluster's repository also has snapshots that no index names, so "latest" would not do there.
  if (id !== undefined && source !== undefined) return { source, snapshot: source.isOfCluster ? id : requestedId };
  throw new DavitError(
    "not_found",
    `${repository} has no backup ${requestedId === "latest" ? "" : `${requestedId} `}of ${volume}`,
    {
      hint: `see them: \`davit volume snapshots ${volume} --from ${repository}\``,
    },
  );
}

/** Returns the node that reads the backup repository: the requested node, or one that davit chooses. */
export function readerNodeOf(
  world: World,
  name: string,
  volume: Volume | undefined,
  nodeRef: string | undefined,
): Node {
  if (nodeRef !== undefined) return findByNameOrId("node", world.state.node.values(), nodeRef);
  const node = chooseReaderNode(world, volume?.id);
  if (node !== undefined) return node;
  throw new DavitError("unavailable", `no node answers that could read the backups of ${name}`, {
    hint: "see `davit node ls`",
  });
}

function rethrowWithHint(error: unknown, repository: string | undefined): never {
  if (!(error instanceof DavitError) || !isRepositoryMissing(error.message)) throw error;
  throw new DavitError(error.code, error.message, { hint: missingRepositoryHint(repository), cause: error });
}

export function snapshotView(snapshot: Snapshot): SnapshotView {
  const { id, atMs, bytes, consistency, isIncomplete, isBeforeSkipped, deployment, images } = snapshot;
  return {
    id,
    at: toIsoTime(atMs),
    ...optionalField("bytes", bytes),
    ...optionalField("consistency", consistency),
    ...optionalField("isIncomplete", isIncomplete),
    ...optionalField("isBeforeSkipped", isBeforeSkipped),
    ...optionalField("deployment", deployment),
    ...optionalField("images", images),
  };
}
