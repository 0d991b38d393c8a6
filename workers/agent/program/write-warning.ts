// Warns of a mounted folder that a sandboxed program cannot write to. davit does not change the owner of existing data,
// because other services may depend on it. Pure.

import type { Mount } from "#core/model/services/mounts.ts";

/** The folder on the node that is mounted. */
type Folder = { readonly path: string; readonly uid: number; readonly gid: number; readonly mode: number };

/** Returns a line for the program's log. `uid` is the ID of the program's user, and also of its group. */
export function writeWarning(mount: Mount, folder: Folder, uid: number): string | undefined {
  if ((mount.kind !== "volume" && mount.kind !== "bind") || mount.readOnly) return undefined;
  const writeBit = folder.uid === uid ? 0o200 : folder.gid === uid ? 0o020 : 0o002;
  if ((folder.mode & writeBit) !== 0) return undefined;
  const remedy =
    mount.kind === "volume" && folder.uid !== uid
      ? `run \`chown -R ${uid}:${uid} ${folder.path}\` on this node`
      : `let the user ${uid} write to ${folder.path} on this node`;
  return `davit: this program cannot write to ${mount.target}, which belongs to the user ${folder.uid}: ${remedy}, or mount it read-only\n`;
}
