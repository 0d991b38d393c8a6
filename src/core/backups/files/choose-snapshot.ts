// Chooses the backup from which `davit cp --snapshot` reads, and the node that reads it. No command lists the backups of
// a host's folder or an image's volume, so the errors name them. Pure.

import { DavitError } from "../../base/errors.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Node } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { isSameSnapshot } from "../volume-backups.ts";
import type { LocatedPath } from "./locate-path.ts";

/** A hint should fit on a few lines. */
const MAX_NAMED_BACKUPS = 20;

/** `at` is a time in ISO 8601. */
export type Candidate = { readonly id: string; readonly at: string; readonly isIncomplete?: true };

/** `snapshots` has the oldest first. "latest" is the newest complete one. */
export function chooseSnapshot<One extends Candidate>(
  { label, volume }: LocatedPath,
  snapshots: readonly One[],
  requested: string,
): One {
  if (snapshots.length === 0)
    throw new DavitError("not_found", `there are no backups of ${label}`, {
      hint:
        volume === undefined
          ? "only a backup of the whole cluster can have it, and confined tokens cannot read those. See `davit backup --help`"
          : `to look in another repository: \`davit volume snapshots ${label} --from PLACE\``,
    });
  const matches =
    requested === "latest"
      ? snapshots.filter(({ isIncomplete }) => isIncomplete !== true).slice(-1)
      : snapshots.filter(({ id }) => isSameSnapshot(id, requested));
  const [chosen, ...others] = matches;
  if (chosen === undefined) {
    const missing = requested === "latest" ? "complete backup" : `backup ${requested}`;
    throw new DavitError("not_found", `${label} has no ${missing}`, { hint: `name one of ${describe(snapshots)}` });
  }
  if (others.length === 0) return chosen;
  throw new DavitError("invalid_input", `the IDs of ${matches.length} backups of ${label} start with ${requested}`, {
    hint: `name one of ${describe(matches)}`,
  });
}

/** `path` is the one in the container. */
export function unreadFileError(
  result: "missing" | "special",
  path: string,
  chosen: Candidate,
  snapshots: readonly Candidate[],
): DavitError {
  if (result === "special")
    return new DavitError("not_supported", `in backup ${describe([chosen])}, ${path} is a link or a special file`, {
      hint: "name the file to which it leads, or the folder that it is in",
    });
  const others = snapshots.filter(({ id }) => id !== chosen.id);
  const advice = "check the path, which must not lead through a link";
  return new DavitError("not_found", `backup ${describe([chosen])} has no file or folder ${path}`, {
    hint: others.length === 0 ? advice : `${advice}. Or try another backup: ${describe(others)}`,
  });
}

function describe(snapshots: readonly Candidate[]): string {
  const named = snapshots.slice(-MAX_NAMED_BACKUPS).toReversed();
  const list = named.map(({ id, at }) => `${id} (${at.replace(/\.\d+Z$/, "Z")})`).join(", ");
  return named.length === snapshots.length ? list : `${list} and ${snapshots.length - named.length} older ones`;
}

/**
 * The files use the operation's streams, which a repository on another node would need for itself. So the node with
 * the repository reads them. It gets the password for that, which an edge node must not, unless it has the volume.
 */
export function chooseFileReader(
  state: State,
  { node, repositoryNode: reader = node }: { readonly node: Node; readonly repositoryNode?: Node | undefined },
): Node {
  if (reader.edge !== undefined && reader.id !== node.id)
    throw new DavitError(
      "not_supported",
      `the backups are on the edge node ${reader.name}, which does not get their password, so it cannot read single files`,
      { hint: "restore the backup as a new volume: `davit volume restore NEW --from PLACE --from-volume VOLUME`" },
    );
  if (!hasOutdatedAgent(state, reader.id)) return reader;
  throw new DavitError("not_supported", `the agent of ${reader.name} is too old to read single files of a backup`, {
    hint: "run `davit upgrade`, then try again",
  });
}
