// Serves `davit cp --snapshot`, which copies a file or folder out of a backup. The archive travels in the frames of
// exec, so that a failure in its middle can still give its reason.

import { posix } from "node:path";
import { Duplex } from "node:stream";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import { chooseSnapshot, describeUnreadable } from "#core/backups/choose-snapshot.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { type LocatedPath, locatePath } from "#core/backups/files/locate-path.ts";
import { unreadFileError } from "#core/backups/files/read-files.ts";
import { volumeProtectionOf } from "#core/backups/protection/protection.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import type { SnapshotFiles, SnapshotFilesRequest } from "#core/protocol/backup-calls.ts";
import { encodeExecError, encodeExecFrame, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import { requireStackAccess, writeAuditEntry } from "../../server/bind.ts";
import { listBackups, readerNodeOf } from "../volumes/list-backups.ts";
import { bridgeExec, type ExecContext, requireWebSocket } from "./exec-bridge.ts";

const ACTION = "service.copy_from_backup";

type Caller = Pick<ExecContext, "deps" | "actor" | "c">;
type Query = { readonly snapshot: string; readonly path: string; readonly index?: number };

export async function serveSnapshotFiles(caller: Caller, ref: string, query: Query): Promise<Response> {
  const { deps, actor, c } = caller;
  const world = deps.backend.world();
  const service = resolveService(world.state, ref);
  requireStackAccess(deps, actor, ACTION, service.stack);
  const path = posix.resolve(query.path);
  const located = locatePath(world.state, service, path, query.index ?? 1);
  // A service may mount the volume of another stack, whose backups also have what it has deleted since.
  if (located.volume !== undefined) requireStackAccess(deps, actor, ACTION, located.volume.stack);
  requireWebSocket(c);
  const list = await listBackups(deps, actor, located);
  const chosen = chooseSnapshot(located.label, list, query.snapshot);
  // An older backup must not pass for the last one.
  const { repository } = (located.volume && volumeProtectionOf(world.state, located.volume).last) ?? {};
  const hidden = list.unreadable.find((one) => one.repository === repository);
  if (query.snapshot === "latest" && hidden !== undefined)
    throw new DavitError("unavailable", describeUnreadable(hidden), {
      hint: `to read an older backup in another repository, use --snapshot ${chosen.id}`,
    });
  await writeAuditEntry(deps, actor, ACTION, service.name, `reads ${path} from backup ${chosen.id}`);
  const request = { path: located.path, name: query.path.endsWith("/.") ? "." : posix.basename(path) };
  const node = readerNodeOf(world, located.label, located.volume, undefined);
  return await bridgeExec({ ...caller, node }, async () => {
    const abort = new AbortController();
    const files = readFiles(caller, located, chosen, { ...request, nodeId: node.id, signal: abort.signal });
    const first = await files.next();
    if (first.done !== true) return toDuplex(framesOf(chosen, first.value, files), abort);
    throw unreadFileError(first.value === "special" ? "special" : "missing", path, chosen, list.snapshots);
  });
}

type Reading = Omit<SnapshotFilesRequest, "snapshot"> & { readonly nodeId: NodeId; readonly signal: AbortSignal };

function readFiles(
  { deps: { backend } }: Caller,
  { label, volume }: LocatedPath,
  { id: snapshot, isOfCluster }: SnapshotView,
  { nodeId, signal, ...files }: Reading,
): SnapshotFiles {
  const request = { ...files, snapshot };
  if (volume !== undefined && isOfCluster !== true) return backend.readSnapshotFiles(volume, nodeId, request, signal);
  const backup = clusterBackupOf(backend.world().state);
  if (backup === undefined) throw new DavitError("conflict", "the cluster's backups have just been turned off");
  return backend.clusterBackups.readFiles(backup, label, request, signal);
}

async function* framesOf({ id, at }: SnapshotView, first: Uint8Array, rest: SnapshotFiles): AsyncGenerator<Uint8Array> {
  try {
    yield encodeExecFrame(EXEC_FRAME.stderr, Buffer.from(JSON.stringify({ id, at })));
    yield encodeExecFrame(EXEC_FRAME.stdout, first);
    for await (const bytes of rest) yield encodeExecFrame(EXEC_FRAME.stdout, bytes);
    yield encodeExecFrame(EXEC_FRAME.exit, Buffer.from(JSON.stringify({ exitCode: 0 })));
  } catch (error) {
    yield encodeExecError(reasonOf(error));
  }
}

/** The stream ignores its input. Destroying it ends restic on the node. */
function toDuplex(frames: AsyncGenerator<Uint8Array>, abort: AbortController): Duplex {
  return new Duplex({
    read() {
      void frames.next().then(({ done, value }) => this.push(done === true ? null : value));
    },
    write: (_bytes, _encoding, done) => done(),
    destroy(error, done) {
      abort.abort();
      done(error);
    },
  });
}
