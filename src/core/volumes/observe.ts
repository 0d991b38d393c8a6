// Notes what davit has learned about the copies of a volume. That never changes which of them is current. Pure.

import type { NodeId } from "../base/ids.ts";
import { withSetFields } from "../base/set-fields.ts";
import { copiesWith, copyOn, createdNodesOf, holdersOf, nodesWith } from "../facts/volumes/copies.ts";
import { includesGeneration, type Lineage } from "../model/volumes/data-history.ts";
import type { CopyContent } from "../model/volumes/sent-files.ts";
import type { CurrentCopy, InactiveCopy, VolumePin } from "../model/volumes/volume-pin.ts";
import { mapCurrent, withCopies, withFields, withLineage, withoutMoves, withTie } from "./copy-list.ts";
import { discard } from "./discard.ts";
import { type DataCopy, type Inventories, isMissingOnNode } from "./inventory.ts";

export type Observation =
  /** Tasks have had the current copies on these nodes. */
  | { readonly kind: "used"; readonly nodeIds: readonly NodeId[]; readonly hasHistory?: true }
  /** The tasks of the services that are not global use these copies. */
  | { readonly kind: "tied"; readonly nodeIds: readonly NodeId[] }
  /** The current data on these nodes has been deleted. */
  | { readonly kind: "missing"; readonly nodeIds: readonly NodeId[] }
  | { readonly kind: "inactive"; readonly nodeIds: readonly NodeId[]; readonly cause?: "given_up" | undefined }
  /** Exactly these nodes have foreign volumes. */
  | { readonly kind: "foreign"; readonly nodeIds: readonly NodeId[] }
  | { readonly kind: "unchecked"; readonly nodeId: NodeId; readonly lineage: Lineage }
  /** The current data has another generation than the pin says, or an unknown one. */
  | { readonly kind: "generation"; readonly lineage: Lineage | undefined }
  /** What a copy of a `./file` or `./folder` has. Undefined if that is unknown. */
  | { readonly kind: "content"; readonly nodeId: NodeId; readonly content: CopyContent | undefined }
  | ({ readonly kind: "listed" } & Listing);

/** What the nodes have under the volume's name. A node that has not answered keeps its copy as it is. */
export type Listing = {
  readonly name: string;
  readonly inventories: Inventories;
  /** Those of the reported volumes that may be this one. */
  readonly reports: readonly DataCopy[];
  readonly isGlobal: boolean;
  readonly secondNodeId: NodeId | undefined;
  /** The nodes that answer for the first time, long after a restore. */
  readonly lateNodeIds: readonly NodeId[];
};

export function observe(pin: VolumePin, seen: Observation): VolumePin {
  switch (seen.kind) {
    case "used":
      return mapCurrent(pin, ({ nodeId, presence, hasHistory }) =>
        seen.nodeIds.includes(nodeId)
          ? { presence: presence === "planned" ? "present" : presence, hasHistory: seen.hasHistory ?? hasHistory }
          : {},
      );
    case "tied":
      return withTie(pin, seen.nodeIds);
    case "missing":
      return tieMissingCopy(
        mapCurrent(pin, ({ nodeId }) => (seen.nodeIds.includes(nodeId) ? { presence: "missing" } : {})),
      );
    case "inactive": {
      const added = seen.nodeIds
        .filter((nodeId) => copyOn(pin, nodeId, "inactive") === undefined)
        .map((nodeId) => {
          const cause = seen.cause ?? (copyOn(pin, nodeId, "discarded") && "moved");
          return withSetFields<InactiveCopy>({ role: "inactive", nodeId, cause });
        });
      return withCopies(pin, [...pin.copies, ...added]);
    }
    case "foreign": {
      const foreign = seen.nodeIds.map((nodeId) => ({ role: "foreign", nodeId }) as const);
      return withCopies(pin, [...discard(pin, "foreign").copies, ...foreign]);
    }
    case "unchecked": {
      const { nodeId, lineage } = seen;
      const known = [pin, ...copiesWith(pin, "unchecked")];
      if (known.some((other) => includesGeneration(other.lineage, lineage.generation))) return pin;
      return withCopies(pin, [...pin.copies, { role: "unchecked", nodeId, lineage }]);
    }
    case "generation":
      return withLineage(pin, seen.lineage);
    case "content":
      return observeContent(pin, seen.nodeId, seen.content);
    case "listed":
      return seen.isGlobal ? observeSeparateData(pin, seen) : observeData(pin, seen);
  }
}

/** The writes in a copy that was left are given up, unless a move has taken them along. */
function observeContent(pin: VolumePin, nodeId: NodeId, content: CopyContent | undefined): VolumePin {
  const copies = pin.copies.map((copy) => {
    if (copy.nodeId !== nodeId) return copy;
    if (copy.role === "current") return withFields(copy, { content });
    if (copy.role !== "inactive" || copy.content === undefined) return copy;
    return withFields(copy, { content: undefined, cause: copy.cause ?? (content === "written" && "given_up") });
  });
  return withCopies(pin, copies);
}

/** Old data on which a global service has run is that node's current data. */
function observeSeparateData(pin: VolumePin, listing: Listing): VolumePin {
  const used = createdNodesOf(pin).filter((nodeId) => reportOn(listing, nodeId)?.history?.role === "primary");
  return mapCurrent(discard(pin, "inactive", used), (copy) => presenceOf(copy, listing));
}

function observeData(pin: VolumePin, listing: Listing): VolumePin {
  const next = observeInactive(observeGeneration(pin, listing), listing);
  return tieMissingCopy(
    mapCurrent(next, (copy) => ({
      ...presenceOf(copy, listing),
      usedAtMs: pin.conflict !== undefined && lastUseMsOf(copy, listing),
    })),
  );
}

/** If no global service mounts the volume any more, its only copy is the data of whichever service comes next. */
function tieMissingCopy(pin: VolumePin): VolumePin {
  const [copy, ...others] = copiesWith(pin, "current");
  return pin.isShared && copy?.presence === "missing" && others.length === 0 ? withTie(pin, [copy.nodeId]) : pin;
}

/** davit's own volume may lack its history in the middle of a move, so that does not count as a loss of the history. */
function presenceOf(copy: CurrentCopy, listing: Listing): { presence?: CurrentCopy["presence"]; hasHistory?: boolean } {
  const { inventories, name } = listing;
  if (copy.presence === "planned" || !inventories.has(copy.nodeId)) return {};
  const report = reportOn(listing, copy.nodeId);
  const keepsHistory = copy.hasHistory === true && (report === undefined || "davit.cluster" in report.labels);
  return {
    presence: isMissingOnNode(inventories, copy.nodeId, name) ? "missing" : "present",
    hasHistory: report?.history !== undefined || keepsHistory,
  };
}

/**
 * Notes the ID of the current data once its node reports the present generation. If the ID changes within a generation,
 * somebody has replaced the folder, which may then lack the writes of the copies that moves have left.
 *
 * `volume adopt` accepts any data on a node, or none. From this report on the volume must exist there, even if no task
 * has run yet. Otherwise its deletion would let a task start on an empty volume.
 */
function observeGeneration(pin: VolumePin, listing: Listing): VolumePin {
  const [copy, ...others] = copiesWith(pin, "current");
  const history = reportOn(listing, copy?.nodeId)?.history;
  if (copy === undefined || others.length > 0 || history?.role !== "primary") return pin;
  if (history.lineage.generation !== pin.lineage?.generation) return pin;
  const isConfirmed = copy.presence === "planned" && pin.hasReplacedData === true && pin.conflict === undefined;
  const isReplaced = (copy.dataId ?? history.dataId) !== history.dataId;
  return mapCurrent(isReplaced ? withoutMoves(pin) : pin, () => ({
    dataId: history.dataId,
    presence: isConfirmed ? "present" : copy.presence,
  }));
}

/**
 * Adds the reported data that the current data supersedes, and removes the copies that no longer exist. A late node can
 * bring data that was in use until it failed. If a user has chosen other data meanwhile, its writes were given up.
 */
function observeInactive(pin: VolumePin, listing: Listing): VolumePin {
  const { inventories, name, reports, lateNodeIds } = listing;
  const { conflict, lineage } = pin;
  const added = reports
    .filter(({ nodeId }) => !holdersOf(pin).includes(nodeId))
    .filter(({ history }) =>
      history === undefined
        ? conflict?.kind === "diverged"
        : conflict !== undefined || includesGeneration(lineage, history.lineage.generation),
    )
    .map(({ nodeId, history }) => {
      const isGivenUp = conflict === undefined && history?.role === "primary" && lateNodeIds.includes(nodeId);
      return withSetFields<InactiveCopy>({ role: "inactive", nodeId, cause: isGivenUp && "given_up" });
    });
  const gone = nodesWith(pin, "inactive").filter((nodeId) => isMissingOnNode(inventories, nodeId, name));
  const inactive = [...copiesWith(discard(pin, "inactive", gone), "inactive"), ...added].map((copy) =>
    withFields(copy, {
      isEmpty: inventories.has(copy.nodeId) ? inventories.get(copy.nodeId)?.get(name)?.isEmpty : copy.isEmpty,
      usedAtMs: lastUseMsOf(copy, listing),
    }),
  );
  return withCopies(pin, [...discard(pin, "inactive").copies, ...inactive]);
}

/** The second copy has its time in its own record. */
function lastUseMsOf({ nodeId, usedAtMs }: CurrentCopy | InactiveCopy, listing: Listing): number | undefined {
  const report = reportOn(listing, nodeId);
  return nodeId === listing.secondNodeId ? undefined : (report?.history?.usedAtMs ?? report?.modifiedAtMs ?? usedAtMs);
}

function reportOn({ reports }: Listing, nodeId: NodeId | undefined): DataCopy | undefined {
  return reports.find((report) => report.nodeId === nodeId);
}
