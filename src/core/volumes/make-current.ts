// Makes copies of a volume current. The cause decides what becomes of the other copies, and whether a new generation
// begins. No data is deleted: a copy that is no longer current becomes inactive. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { NodeId } from "../base/ids.ts";
import { type Settable, withSetFields } from "../base/set-fields.ts";
import { copiesWith, copyOn, isGlobalService, nodesWith, tiedNodesOf, tiesVolumes } from "../facts/volumes/copies.ts";
import type { Service } from "../model/records.ts";
import { type Lineage, nextLineage } from "../model/volumes/data-history.ts";
import type { CurrentCopy, InactiveCopy, VolumePin } from "../model/volumes/volume-pin.ts";
import { mapCurrent, withCopies, withFields, withLineage, withTie } from "./copy-list.ts";
import { discard } from "./discard.ts";

/** The service of a task. One of `davit run` follows the data, but ties nothing. */
export type Placer = "global" | "tying" | "one_off";

export function placerOf(service: Service): Placer {
  if (isGlobalService(service)) return "global";
  return tiesVolumes(service) ? "tying" : "one_off";
}

export type Cause =
  /** The planner has placed a task there. */
  | { readonly kind: "placed"; readonly by: Placer }
  /** The data is known to be there, as when a restored coordinator finds tasks that run with it. */
  | { readonly kind: "found"; readonly by?: Placer }
  /** A user lets a global service start with whatever that node has. */
  | { readonly kind: "reset" }
  | ({ readonly generation: string } & NewGeneration);

/** Without `isPresent`, a task creates an empty volume if the node has none. */
type NewGeneration =
  /** The nodes' histories, with these `lineages`, show that it is the newest. */
  | { readonly kind: "newest"; readonly lineages: readonly Lineage[] }
  /** A user has chosen it. If the user could compare the copies (`isInformed`), the writes left behind need no warning. */
  | { readonly kind: "chosen"; readonly isPresent: boolean; readonly isInformed: boolean }
  /** As `chosen`, but only for the services that share the volume with a global one, which keeps all its copies. */
  | { readonly kind: "tied"; readonly isPresent: boolean; readonly removedNodeIds: readonly NodeId[] }
  /** It was the second copy, with the writes until `sinceMs`. */
  | { readonly kind: "promoted"; readonly sinceMs: number | undefined }
  /** The volume was configuration on a node that is lost, and starts with the sent files again. */
  | { readonly kind: "resent" }
  | { readonly kind: "moved" | "imported"; readonly isAutomatic?: true | undefined };

/** A move and an import write a history, so a task must refuse a volume without one even before the node reports it. */
const WRITTEN = { presence: "present", hasHistory: true } as const;

/** Without nodes, the planner chooses one for an empty volume. Returns the same pin if a placement changes nothing. */
export function makeCurrent(pin: VolumePin, nodeIds: readonly NodeId[], cause: Cause): VolumePin {
  if (cause.kind === "placed") return placeOn(pin, nodeIds, cause.by);
  if (cause.kind === "found") return findOn(pin, nodeIds, cause.by);
  if (cause.kind === "reset")
    return takeOver({ ...pin, hasReplacedData: true }, nodeIds, { presence: "planned", hasHistory: false }, "beside");
  const reported = cause.kind === "newest" ? cause.lineages : [];
  const lineage = nextLineage(cause.generation, pin.lineage, ...reported, ...(pin.conflict?.lineages ?? []));
  switch (cause.kind) {
    case "newest":
      if (deepEqual(nodesWith(pin, "current"), nodeIds)) return withLineage(withoutConflict(pin), lineage);
      return takeOver(startOver(pin, lineage), nodeIds, { presence: "present" });
    case "chosen": {
      const next = startOver(pin, lineage, cause.isInformed ? {} : { cause: "given_up" });
      const wasResetToEmpty = !cause.isPresent && copyOn(pin, nodeIds[0], "inactive") === undefined;
      return takeOver(withFields(next, { wasResetToEmpty }), nodeIds, cause.isPresent ? { presence: "present" } : {});
    }
    case "tied": {
      // This generation always supersedes another. One that a node starts by itself does not, so the two differ.
      const first = nextLineage(
        cause.generation,
        pin.lineage ?? nextLineage(pin.id),
        ...(pin.conflict?.lineages ?? []),
      );
      const next = withFields(retire(pin, cause.removedNodeIds), { hasReplacedData: true, conflict: undefined });
      const fields = cause.isPresent
        ? ({ presence: "present" } as const)
        : ({ presence: "planned", hasHistory: false } as const);
      return withTie(takeOver(withLineage(next, first), nodeIds, fields), nodeIds);
    }
    case "promoted":
      return takeOver(startOver(pin, lineage, { cause: "given_up", sinceMs: cause.sinceMs }), nodeIds, {
        presence: "present",
      });
    case "resent":
      // A task may have started on a planned copy without a report.
      return takeOver(startOver({ ...pin, hasReplacedData: true }, lineage, { content: "sent" }), nodeIds, {});
    case "moved": {
      const { wasResetToEmpty, skippedBackup } = pin;
      const next = startOver(pin, lineage, { cause: "moved", content: cause.isAutomatic && "sent" });
      return takeOver(withFields(next, { wasResetToEmpty, skippedBackup }), nodeIds, WRITTEN);
    }
    case "imported": {
      const next = withLineage(pin, nextLineage(cause.generation, pin.lineage));
      return takeOver(withFields(next, { wasResetToEmpty: false, skippedBackup: undefined }), nodeIds, WRITTEN);
    }
  }
}

export function withoutConflict(pin: VolumePin): VolumePin {
  return discard(withFields(pin, { conflict: undefined }), "unchecked");
}

/** Old data on the node stays listed, because only a global service starts on it, and may never do so. */
function placeOn(pin: VolumePin, nodeIds: readonly NodeId[], by: Placer): VolumePin {
  const current = nodesWith(pin, "current");
  const tied = tiedNodesOf(pin);
  const next = takeOver(pin, nodeIds, {}, "beside");
  if (by === "global") return pin.isShared && nodeIds.every((id) => current.includes(id)) ? pin : withTie(next, tied);
  if (current.length === 0) return pin.isShared ? withTie(next, nodeIds) : next;
  return by === "tying" && tied.length === 0 ? withTie(next, nodeIds) : pin;
}

function findOn(pin: VolumePin, nodeIds: readonly NodeId[], by: Placer | undefined): VolumePin {
  const current = nodesWith(pin, "current");
  const isShared = by === "global" || pin.isShared === true;
  const kept = retire(pin, isShared ? [] : current.filter((id) => !nodeIds.includes(id)));
  const taken = takeOver(kept, nodeIds, { presence: "present" });
  const next = discard(taken, "inactive", nodesWith(taken, "current"));
  // With several copies and no tie, `recordUsedCopies` finds the tie from the tasks.
  if (!isShared || (current.length > 1 && pin.isShared === undefined)) return next;
  return withTie(next, by === "global" ? tiedNodesOf(pin) : nodeIds);
}

/** Gives the nodes a current copy with these fields. It takes the place of their inactive one, unless it stands beside it. */
function takeOver(
  pin: VolumePin,
  nodeIds: readonly NodeId[],
  fields: Partial<Settable<CurrentCopy>>,
  place: "instead" | "beside" = "instead",
): VolumePin {
  const added = nodeIds
    .filter((nodeId) => copyOn(pin, nodeId, "current") === undefined)
    .map((nodeId) => {
      const { usedAtMs } = copyOn(pin, nodeId, "inactive") ?? {};
      return withSetFields<CurrentCopy>({ role: "current", nodeId, presence: "planned", usedAtMs });
    });
  const next = mapCurrent(withCopies(pin, [...pin.copies, ...added]), ({ nodeId }) =>
    nodeIds.includes(nodeId) ? fields : {},
  );
  return place === "beside" ? next : discard(next, "inactive", nodeIds);
}

type Retirement = Partial<Settable<Pick<InactiveCopy, "cause" | "sinceMs" | "content">>>;

/** Makes the current copies on these nodes inactive. */
function retire(pin: VolumePin, nodeIds: readonly NodeId[], retirement: Retirement = {}): VolumePin {
  const retired = copiesWith(pin, "current")
    .filter(({ nodeId }) => nodeIds.includes(nodeId))
    .map(({ nodeId, usedAtMs }) => withSetFields<InactiveCopy>({ role: "inactive", nodeId, usedAtMs, ...retirement }));
  const rest = discard(discard(pin, "current", nodeIds), "inactive", nodeIds);
  return withCopies(rest, [...retired, ...rest.copies]);
}

/**
 * Returns the pin of a new generation that has no current copy yet. A planned copy has no data, unless the volume has had
 * any. Only a move continues the data, so that it still has the writes of the copies that earlier moves have left.
 */
function startOver(pin: VolumePin, lineage: Lineage, retirement: Retirement = {}): VolumePin {
  const isMove = retirement.cause === "moved";
  const hasHadData = isMove || (pin.hasReplacedData ?? pin.lineage) !== undefined;
  const withData = copiesWith(pin, "current").filter(({ presence }) => hasHadData || presence !== "planned");
  const retired = retire(
    isMove ? pin : withLineage(pin, lineage),
    withData.map(({ nodeId }) => nodeId),
    retirement,
  );
  const copies = copiesWith(retired, "inactive", "foreign").map((copy) =>
    copy.role === "inactive" ? withFields(copy, { isEmpty: false }) : copy,
  );
  return { id: pin.id, copies, lineage, hasReplacedData: true };
}
