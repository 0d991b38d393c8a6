// Handles the API endpoints for volume backups and builds their views.

import type * as contract from "../../contract/backups.ts";
import type { VolumeBackupView } from "../../contract/backups.ts";
import type { Command } from "../../core/commands/command.ts";
import type { IfMatch } from "../../core/commands/change-set.ts";
import { chooseReaderNode } from "../../core/commands/volumes/due-backups.ts";
import { ifUnchanged } from "../../core/commands/if-match.ts";
import { findByNameOrId } from "../../core/commands/resolve.ts";
import {
  backupOf,
  backUpVolume,
  withReadSettings,
  repositoryOf,
  restoreVolume,
  verifyBackup,
} from "../../core/commands/volumes/volume-backups.ts";
import { DavitError } from "../../core/model/errors.ts";
import type { Volume } from "../../core/model/records.ts";
import type { BackupRun } from "../../core/model/volume-backup.ts";
import type { State, World } from "../../core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../bind.ts";
import type { Actor } from "../context.ts";
import type { ApiDependencies } from "../dependencies.ts";
import { iso, optionalField } from "../view-helpers.ts";

export function volumeBackupHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const worldOf = (state: State): World => ({ ...backend.world(), state });
  const runCommand = async (
    { actor, ifMatch }: { readonly actor: Actor; readonly ifMatch: IfMatch | undefined },
    action: string,
    ref: string,
    createCommand: (id: string) => Command<Volume>,
  ): Promise<VolumeBackupView> => {
    const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), ref);
    requireStackAccess(deps, actor, action, stack);
    const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), createCommand(id));
    const { result } = await mutate(deps, actor, action, command);
    return volumeBackupView(backend.world().state, result) ?? {};
  };
  return {
    "POST /v1/volumes/{ref}/backup": ({ params, body, ...request }) =>
      runCommand(request, "volume.backup", params.ref, (ref) => backUpVolume({ ref, worldOf, ...body })),
    "POST /v1/volumes/{ref}/backup/verify": ({ params, ...request }) =>
      runCommand(request, "volume.verify_backup", params.ref, (ref) => verifyBackup({ ref, worldOf })),
    "POST /v1/volumes/{ref}/restore": ({ params, body, ...request }) => {
      const { snapshot = "latest", node } = body;
      const { presence } = backend.world();
      const isConnected = (id: string): boolean =>
        [...presence].some(([nodeId, state]) => nodeId === id && state === "ready");
      return runCommand(request, "volume.restore", params.ref, (ref) =>
        restoreVolume({ ref, snapshot, node, worldOf, isConnected }),
      );
    },
    "GET /v1/volumes/{ref}/snapshots": async ({ params, query }) => {
      const world = backend.world();
      const { state } = world;
      const volume = findByNameOrId("volume", state.volume.values(), params.ref);
      const record = backupOf(state, volume.id);
      if (repositoryOf(withReadSettings(volume, record), record) === undefined) return [];
      const node =
        query.node === undefined
          ? chooseReaderNode(world, volume.id)
          : findByNameOrId("node", state.node.values(), query.node);
      if (node === undefined)
        throw new DavitError("unavailable", `list the backups of ${volume.name}: no node answers`, {
          hint: "see davit node ls",
        });
      return (await backend.volumeSnapshots(volume, node.id)).map(({ atMs, ...rest }) => ({ ...rest, at: iso(atMs) }));
    },
  };
}

/**
 * Builds the view of a volume's backups. Returns undefined for a volume that has neither backups nor a backup
 * configuration, and for a per-replica volume.
 */
export function volumeBackupView(state: State, volume: Volume): VolumeBackupView | undefined {
  const record = state.volumeBackup.get(volume.id);
  if (volume.perReplica === true || (record === undefined && volume.backup === undefined)) return undefined;
  const {
    last: lastBackup,
    verified: lastVerification,
    due: dueTimes,
    run,
    failed: failuresByKind = {},
  } = record ?? {};
  const failures = Object.entries(failuresByKind).map(([kind, { atMs, message }]) => {
    return { kind: kind as BackupRun["kind"], at: iso(atMs), message };
  });
  return {
    ...optionalField("repository", repositoryOf(volume, record)),
    ...(lastBackup === undefined
      ? {}
      : { lastAt: iso(lastBackup.atMs), snapshot: lastBackup.snapshot, bytes: lastBackup.bytes }),
    ...(dueTimes?.backup?.atMs === undefined ? {} : { nextAt: iso(dueTimes.backup.atMs) }),
    ...(lastVerification === undefined ? {} : { verifiedAt: iso(lastVerification.atMs) }),
    ...(run === undefined ? {} : { run: runView(run) }),
    ...(failures.length === 0 ? {} : { failures }),
  };
}

function runView({ id, kind, sinceMs, isOverdue, message }: BackupRun): NonNullable<VolumeBackupView["run"]> {
  return {
    id,
    kind,
    since: iso(sinceMs),
    ...optionalField("isOverdue", isOverdue),
    ...optionalField("message", message),
  };
}
