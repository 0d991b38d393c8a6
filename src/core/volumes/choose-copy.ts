// Decides which node has the current data of a volume. It compares the volume's pin with the history that each node
// stores with its copy. A history lists generations: a new one begins at each move, promotion or import. Normally the
// pin is right, and the histories can only reveal a conflict. After the coordinator was restored from a backup, the pin
// may be out of date, so the histories decide. Pure.

import type { NodeId } from "../base/ids.ts";
import { hadGenerationOn } from "../facts/volumes/blocked-volumes.ts";
import { copiesWith, copyOn, holdersOf, nodesWith } from "../facts/volumes/copies.ts";
import type { Node } from "../model/records.ts";
import {
  includesGeneration,
  isBeforeGeneration,
  type Lineage,
  lineagesOf,
  mayUseData,
} from "../model/volumes/data-history.ts";
import type { VolumePin } from "../model/volumes/volume-pin.ts";
import type { DataCopy } from "./inventory.ts";

export type CopyChoice =
  /** The pin needs no new generation. */
  | { readonly kind: "unchanged" }
  /**
   * The data on this node is current. It gets a new generation that supersedes all generations that the nodes reported.
   */
  | { readonly kind: "use"; readonly nodeId: NodeId }
  /** Several copies may have writes that the others lack. */
  | { readonly kind: "diverged"; readonly nodeIds: readonly NodeId[] }
  /** The newest generation is on a node that has not answered. `nodes` names that node, if a history records it. */
  | { readonly kind: "missing"; readonly nodes: readonly string[] };

const UNCHANGED: CopyChoice = { kind: "unchanged" };

export function reportedLineages(copies: readonly DataCopy[]): readonly Lineage[] {
  return copies.flatMap(({ history }) => (history === undefined ? [] : lineagesOf(history)));
}

/**
 * Checks the reported copies for conflicts with a pin that is known to be up to date. A pin without a lineage (list of
 * generations) is new, or is older than histories. The pinned data then counts as current regardless of the
 * histories, because they may not have been updated.
 */
export function checkCopiesAgainstPin(pin: VolumePin, copies: readonly DataCopy[]): CopyChoice {
  const { lineage } = pin;
  const [nodeId] = nodesWith(pin, "current");
  const current = copies.find((copy) => copy.nodeId === nodeId);
  if (current === undefined) return UNCHANGED;
  if (lineage === undefined) return { kind: "use", nodeId: current.nodeId };
  const isInPinLineage = ({ generation }: Lineage): boolean => includesGeneration(lineage, generation);
  const isNewToPinAndPinnedCopy = (other: Lineage): boolean =>
    !isInPinLineage(other) && !includesGeneration(current.history?.lineage, other.generation);
  // An inactive copy is no conflict, unless its history proves that it is newer.
  const conflictingCopies = copies.filter((copy) =>
    reportedLineages([copy])
      .filter(isNewToPinAndPinnedCopy)
      .some((other) => !copyOn(pin, copy.nodeId, "inactive") || other.supersedes.includes(lineage.generation)),
  );
  const isPinnedCopyUnusable = current.history !== undefined && !mayUseData(current.history, lineage);
  const hasGoneBack = hadGenerationOn(pin, current.nodeId) && isBeforeGeneration(current.history, lineage);
  if (isPinnedCopyUnusable || hasGoneBack || conflictingCopies.length > 0)
    return { kind: "diverged", nodeIds: [...new Set([current, ...conflictingCopies].map((copy) => copy.nodeId))] };
  return reportedLineages(copies).every(isInPinLineage) ? UNCHANGED : { kind: "use", nodeId: current.nodeId };
}

/**
 * Checks the data that hosts of an earlier cluster have brought, where `checkCopiesAgainstPin` has no generations to
 * compare: the data is older than histories, or the volume is so new that its pin has no lineage. The services may have
 * started with an empty volume before such a host joined, so a user must choose. Returns undefined if there is no such data.
 */
export function checkJoinedCopies(
  pin: VolumePin,
  copies: readonly DataCopy[],
  joinedNodes: readonly Pick<Node, "id">[],
): CopyChoice | undefined {
  const unknownCopies = copies.filter(
    ({ nodeId, history, labels, isEmpty }) =>
      joinedNodes.some(({ id }) => id === nodeId) &&
      !holdersOf(pin).includes(nodeId) &&
      isEmpty !== true &&
      (history === undefined ? (labels["davit.cluster"] ?? "") !== "" : pin.lineage === undefined),
  );
  if (unknownCopies.length === 0) return undefined;
  return { kind: "diverged", nodeIds: [...nodesWith(pin, "current"), ...unknownCopies.map(({ nodeId }) => nodeId)] };
}

/**
 * Finds the newest data when the pin may be out of date. `mountingNodeIds` are the nodes on which a task runs with the
 * volume. `copies` must contain only data of this cluster.
 */
export function findNewestCopy(
  pin: VolumePin,
  copies: readonly DataCopy[],
  mountingNodeIds: readonly NodeId[],
  nameOf: (id: NodeId) => string,
): CopyChoice {
  const [current, unchecked] = [nodesWith(pin, "current"), copiesWith(pin, "unchecked")];
  const lineages = [...reportedLineages(copies), ...[pin, ...unchecked].flatMap(({ lineage }) => lineage ?? [])];
  const newestGenerations = new Set(
    lineages
      .map(({ generation }) => generation)
      .filter((generation) => !lineages.some(({ supersedes }) => supersedes.includes(generation))),
  );
  const isPinCurrent = newestGenerations.size === 0 || newestGenerations.has(pin.lineage?.generation ?? "");
  const candidates = new Set(isPinCurrent ? current : []);
  for (const { nodeId, history } of copies) {
    const isMounted = mountingNodeIds.includes(nodeId);
    // If data has no history and the pin does not list its node, the data was copied there after the backup.
    const isUnlisted = !holdersOf(pin).includes(nodeId) && mountingNodeIds.length === 0;
    const isPinnedByOldVersion = pin.lineage === undefined && current.includes(nodeId);
    const isCandidate =
      history === undefined
        ? isMounted || isUnlisted || isPinnedByOldVersion
        : history.role === "primary" && (isMounted || newestGenerations.has(history.lineage.generation));
    if (isCandidate) candidates.add(nodeId);
  }
  const nodeIds = [...candidates].sort();
  if (nodeIds.length > 1) return { kind: "diverged", nodeIds };
  const [nodeId] = nodeIds;
  const chosen = copies.find((copy) => copy.nodeId === nodeId);
  const isOnChosenCopyOrPin = (generation: string): boolean =>
    generation === chosen?.history?.lineage.generation || (isPinCurrent && generation === pin.lineage?.generation);
  const missingGenerations = [...newestGenerations].filter((generation) => !isOnChosenCopyOrPin(generation));
  if (missingGenerations.length === 0) return chosen === undefined ? UNCHANGED : { kind: "use", nodeId: chosen.nodeId };
  const places = [
    ...copies.flatMap(({ history }) => history?.supersededBy ?? []),
    ...unchecked.map((copy) => ({ lineage: copy.lineage, node: nameOf(copy.nodeId) })),
  ];
  const names = places.flatMap(({ lineage, node }) => (missingGenerations.includes(lineage.generation) && node) || []);
  return { kind: "missing", nodes: [...new Set(names)].sort() };
}

/** Returns the one of several conflicting copies that had superseded all the others, as after a promotion. */
export function findSuccessor(copies: readonly DataCopy[], nodeIds: readonly NodeId[]): NodeId | undefined {
  if (nodeIds.length < 2) return undefined;
  const historyOn = (id: NodeId): DataCopy["history"] => copies.find(({ nodeId }) => nodeId === id)?.history;
  return nodeIds.find((id) =>
    nodeIds.every((other) => other === id || isBeforeGeneration(historyOn(other), historyOn(id)?.lineage)),
  );
}
