// Chooses the node from which `davit cp --snapshot` reads, and explains a file that it cannot read. Pure.

import { DavitError } from "../../base/errors.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Node } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { type Candidate, describeSnapshots } from "../choose-snapshot.ts";

/** `path` is the one in the container. */
export function unreadFileError(
  result: "missing" | "special",
  path: string,
  chosen: Candidate,
  snapshots: readonly Candidate[],
): DavitError {
  if (result === "special")
    return new DavitError(
      "not_supported",
      `in backup ${describeSnapshots([chosen])}, ${path} is a link or a special file`,
      {
        hint: "name the file to which it leads, or the folder that it is in",
      },
    );
  const others = snapshots.filter(({ id }) => id !== chosen.id);
  const advice = "check the path, which must not lead through a link";
  return new DavitError("not_found", `backup ${describeSnapshots([chosen])} has no file or folder ${path}`, {
    hint: others.length === 0 ? advice : `${advice}. Or try another backup: ${describeSnapshots(others)}`,
  });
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
