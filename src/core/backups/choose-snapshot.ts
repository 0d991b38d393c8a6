// Finds the backup that a user means, among those of all repositories. The errors name the others, because no command
// lists the backups of a host's folder or an image's volume. Pure.

import type { SnapshotView, UnreadableRepository } from "#contract/volumes/backups.ts";
import { DavitError } from "../base/errors.ts";
import { preferCrashConsistent } from "./consistency.ts";
import { isSameSnapshot } from "./volume-backups.ts";

/** A hint should fit on a few lines. */
const MAX_NAMED_BACKUPS = 20;

export type Candidate = Pick<
  SnapshotView,
  "id" | "at" | "isIncomplete" | "consistency" | "liveDatabase" | "stackSnapshot"
>;

export function checkSnapshotId(
  name: string,
  snapshot: string,
  listCommand = `\`davit volume snapshots ${name}\``,
): void {
  if (/^(latest|[0-9a-f]{4,64})$/.test(snapshot)) return;
  throw new DavitError("invalid_input", `cannot restore ${name}: '${snapshot.slice(0, 80)}' is not a backup ID`, {
    hint: `see them: ${listCommand}`,
  });
}

/** `snapshots` has the oldest first. `label` is the name of the data, which has a slash unless it is a volume. */
export function chooseSnapshot<One extends Candidate>(
  label: string,
  {
    snapshots,
    unreadable = [],
  }: { readonly snapshots: readonly One[]; readonly unreadable?: readonly UnreadableRepository[] },
  requested: string,
): One {
  const matching = snapshots.filter(({ id, stackSnapshot = id }) =>
    [id, stackSnapshot].some((one) => isSameSnapshot(one, requested)),
  );
  const [chosen, ...others] = requested === "latest" ? [preferCrashConsistent(snapshots).chosen] : matching;
  if (chosen !== undefined && others.length === 0) return chosen;
  if (chosen !== undefined)
    throw new DavitError(
      "invalid_input",
      `the IDs of ${others.length + 1} backups of ${label} start with ${requested}`,
      {
        hint: `name one of ${describeSnapshots(matching)}`,
      },
    );
  if (snapshots.length === 0)
    throw new DavitError("not_found", `there are no backups of ${label}`, {
      hint: label.includes("/")
        ? "only a backup of the whole cluster can have it, and confined tokens cannot read those. See `davit backup --help`"
        : `to look in another repository: \`davit volume snapshots ${label} --from PLACE\``,
    });
  const missing = `${label} has no ${requested === "latest" ? "complete backup" : `backup ${requested}`}`;
  throw new DavitError("not_found", [missing, ...unreadable.map(describeUnreadable)].join(", but "), {
    hint: `name one of ${describeSnapshots(snapshots)}`,
  });
}

export function describeUnreadable({ repository, message }: UnreadableRepository): string {
  return `the backups in ${repository} cannot be listed: ${message}`;
}

export function describeSnapshots(snapshots: readonly Candidate[]): string {
  const named = snapshots.slice(-MAX_NAMED_BACKUPS).toReversed();
  const list = named.map(({ id, at }) => `${id} (${at.replace(/\.\d+Z$/, "Z")})`).join(", ");
  return named.length === snapshots.length ? list : `${list} and ${snapshots.length - named.length} older ones`;
}
