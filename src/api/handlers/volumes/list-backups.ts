// Lists the backups of a piece of data from all its repositories, for every command that shows or reads one. The state
// that a confined token sees has no backups of the whole cluster.

import { isAllowed } from "#auth/roles.ts";
import type { BackupList, BackupSourceRequest, SnapshotView } from "#contract/volumes/backups.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import {
  backupRecordOf,
  isRepositoryMissing,
  missingRepositoryHint,
  repositoryOf,
} from "#core/backups/volume-backups.ts";
import { compareBy } from "#core/base/compare.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { knownSettings, resolveBackupSource } from "#core/commands/backups/backup-sources.ts";
import { chooseReaderNode } from "#core/commands/backups/due-backups.ts";
import { withLastUsedBackupSettings } from "#core/commands/backups/volume-backups.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import type { Node, Volume } from "#core/model/records.ts";
import type { BackupSource, Snapshot } from "#core/model/volumes/volume-backup.ts";
import type { World } from "#core/model/world.ts";
import { refuseIfConfined, requireStackAccess } from "../../server/bind.ts";
import { REFUSED_OTHER_BACKUPS } from "../../server/confined-endpoints.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";

/** `label` is the data's name in the cluster's repository. Only a `volume` can have backups of its own. */
type Data = { readonly label: string; readonly volume?: Volume | undefined; readonly node?: string | undefined };

/** A repository that cannot be read hides no other. Its error is thrown only if no backup is left to show. */
export async function listBackups(
  deps: ApiDependencies,
  actor: Actor,
  { label, volume, node }: Data,
): Promise<BackupList> {
  const { state } = deps.backend.world();
  const record = volume && backupRecordOf(state, volume.id);
  const own = record && repositoryOf(withLastUsedBackupSettings(volume, record), record);
  const ofCluster = clusterBackupOf(state)?.repository;
  const errors: (readonly [repository: string, error: unknown])[] = [];
  const noteError = (repository: string) => (error: unknown) => (errors.push([repository, error]), []);
  const lists = await Promise.all([
    volume && own !== undefined ? listOwn(deps, actor, volume, own, node).catch(noteError(own)) : [],
    ofCluster === undefined ? [] : listOfCluster(deps, actor, label).catch(noteError(ofCluster)),
  ]);
  const snapshots = lists.flat().sort(compareBy(({ at }) => at));
  // A repository that has had no backup yet hides nothing.
  const unreadable = errors.filter(
    ([, error]) => !(error instanceof DavitError && error.cause && error.code === "not_found"),
  );
  const fatal = errors.find(([, error]) => error instanceof DavitError && error.code === "forbidden");
  const [, error] = fatal ?? (snapshots.length === 0 ? (unreadable[0] ?? errors[0]) : undefined) ?? [];
  if (error !== undefined) throw error;
  return { snapshots, unreadable: unreadable.map(([repository, cause]) => ({ repository, message: reasonOf(cause) })) };
}

async function listOfCluster(
  { backend, nodeQueries }: ApiDependencies,
  actor: Actor,
  label: string,
): Promise<readonly SnapshotView[]> {
  const list = (): Promise<readonly Snapshot[]> => backend.clusterBackups.snapshotsOf(label, { withSizes: true });
  const snapshots = await nodeQueries.run(actor, "snapshots of the cluster", label, list);
  return snapshots.map((one) => ({ ...snapshotView(one), isOfCluster: true }));
}

/**
 * The node that lists the backups gets restic and the repository's password. So a caller who may not change the volume
 * may not choose that node, and may not make davit install restic there.
 */
async function listOwn(
  { backend, nodeQueries, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  volume: Volume,
  repository: string,
  nodeRef: string | undefined,
): Promise<readonly SnapshotView[]> {
  const world = backend.world();
  const { lastBackup, keptBackups } = backupRecordOf(world.state, volume.id);
  const node = readerNodeOf(world, volume.name, volume, nodeRef);
  const mayInstall = isAllowed(actor.scopes, "api:deploy", volume.configuredByStack ?? volume.stack);
  if (!mayInstall && node.id !== chooseReaderNode(world, volume.id)?.id)
    throw new DavitError(
      "forbidden",
      `permission denied: the token '${actor.name}' may only read ${volume.name}, so it cannot choose the node that gets the password of its backups`,
      { hint: "leave out --node" },
    );
  try {
    const snapshots = await nodeQueries.run(actor, `snapshots on ${node.id}`, volume.id, () =>
      nodeStreamLimits.during(actor, node, () => backend.volumeSnapshots(volume, node.id, { mayInstall })),
    );
    const keptUntilMs = keptBackups?.untilMs ?? -Infinity;
    return snapshots.map((one) => ({ ...snapshotView(one), ...(one.atMs <= keptUntilMs && { isKept: true }) }));
  } catch (error) {
    if (lastBackup !== undefined || !isRepositoryMissing(reasonOf(error))) rethrowWithHint(error, repository);
    throw new DavitError("not_found", `${repository} has no backups of ${volume.name} yet`, {
      hint: `make one with \`davit volume backup ${volume.name}\`. If you expect backups there, check that their disk is mounted`,
      cause: error,
    });
  }
}

export function clusterSource({ repository, volume }: Pick<BackupSource, "repository" | "volume">): BackupSource {
  return { repository, volume, password: "", isOfCluster: true };
}

/**
 * Lists the snapshots at the place that a request names, oldest first. The cluster's repository may have both kinds of
 * backups. The snapshots may belong to any stack, so a token that is limited to one stack is refused.
 */
export async function searchSnapshots(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  { ref, from, node }: { readonly ref: string; readonly from: BackupSourceRequest; readonly node?: string | undefined },
): Promise<{
  readonly source: BackupSource;
  readonly volume?: Volume | undefined;
  readonly snapshots: readonly SnapshotView[];
}> {
  refuseIfConfined(deps, actor, { action, subject: ref, ...REFUSED_OTHER_BACKUPS });
  requireStackAccess(deps, actor, action, undefined);
  const { backend, nodeStreamLimits } = deps;
  const world = backend.world();
  const volume = [...world.state.volume.values()].find(({ id, name }) => id === ref || name === ref);
  const { repository: _repository, volume: _volume, ...login } = from;
  // The cluster's repository has a password and a login of its own.
  const ofCluster = Object.keys(login).length === 0 ? clusterBackupOf(world.state)?.repository : undefined;
  const source = resolveBackupSource(world.state, volume?.name ?? ref, from, ofCluster);
  const reader = readerNodeOf(world, source.volume, volume, node);
  const isOfCluster = source.repository === ofCluster;
  const saved = isOfCluster ? await listOfCluster(deps, actor, source.volume) : [];
  // Most volumes have no backups of their own there, and then neither a password nor a login for them.
  const hasOwn = knownSettings(world.state, source.volume).some(({ repository }) => repository === source.repository);
  const mayLackOwn = isOfCluster && !hasOwn && (saved.length > 0 || from.repository === undefined);
  const own = await nodeStreamLimits
    .during(actor, reader, () => backend.repositorySnapshots(source, reader.id))
    .catch((error: unknown) => (mayLackOwn ? [] : rethrowWithHint(error, source.repository)));
  return { source, volume, snapshots: [...own.map(snapshotView), ...saved].sort(compareBy(({ at }) => at)) };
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

function snapshotView(snapshot: Snapshot): SnapshotView {
  const { id, atMs, bytes, consistency, liveDatabase, isIncomplete, isBeforeSkipped, deployment, images } = snapshot;
  return {
    id,
    at: toIsoTime(atMs),
    ...optionalField("bytes", bytes),
    ...optionalField("consistency", consistency),
    ...optionalField("liveDatabase", liveDatabase),
    ...optionalField("isIncomplete", isIncomplete),
    ...optionalField("isBeforeSkipped", isBeforeSkipped),
    ...optionalField("deployment", deployment),
    ...optionalField("images", images),
    ...optionalField("stackSnapshot", snapshot.stackSnapshot),
  };
}
