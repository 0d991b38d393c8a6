// Translates between a volume's list of copies and its form up to schema 16, which had a list of nodes for each
// property. Pure.

import type { NodeId } from "#core/base/ids.ts";
import { withSetFields } from "#core/base/set-fields.ts";
import { copiesWith, createdNodesOf, isDataMissing, nodesWith, tiedNodesOf } from "#core/facts/volumes/copies.ts";
import type { Lineage } from "#core/model/volumes/data-history.ts";
import type { CopyContent } from "#core/model/volumes/sent-files.ts";
import type { CurrentCopy, InactiveCopy, VolumePin } from "#core/model/volumes/volume-pin.ts";

type NodeIds = readonly NodeId[];

export type StoredPin = Omit<VolumePin, "copies" | "isShared" | "hasReplacedData" | "wasResetToEmpty"> & {
  readonly nodeIds: NodeIds;
  readonly tiedNodeIds?: NodeIds;
  readonly madeOn?: NodeIds;
  readonly isMissing?: true;
  readonly missingOnNodeIds?: NodeIds;
  readonly historyNodeIds?: NodeIds;
  /** Early builds of 0.3.0 stored a single node. */
  readonly historyNodeId?: NodeId;
  readonly reportedData?: { readonly nodeId: NodeId; readonly generation: string; readonly dataId: string };
  readonly old?: NodeIds;
  readonly movedFrom?: { readonly generation: string; readonly nodeIds: NodeIds };
  readonly givenUpOn?: readonly { readonly nodeId: NodeId; readonly sinceMs?: number }[];
  readonly contentByNodeId?: Readonly<Record<string, CopyContent>>;
  readonly emptyNodeIds?: NodeIds;
  readonly staleUsedAtMs?: Readonly<Record<string, number>>;
  readonly otherDataNodeIds?: NodeIds;
  readonly earlyCopies?: readonly { readonly nodeId: NodeId; readonly lineage: Lineage }[];
  readonly isRenewed?: true;
  readonly isForgotten?: true;
};

export function parsePin(stored: StoredPin): VolumePin {
  const { id, nodeIds, tiedNodeIds, old = [], otherDataNodeIds = [], earlyCopies = [] } = stored;
  const { lineage, conflict, skippedBackup, wasBroughtBack, outsidePaths, noReplicaReason } = stored;
  return withSetFields<VolumePin>({
    id,
    copies: [
      ...nodeIds.map((nodeId) => parseCurrent(stored, nodeId)),
      ...old.map((nodeId) => parseInactive(stored, nodeId)),
      ...movedNodesOf(stored).flatMap((nodeId) =>
        [...nodeIds, ...old].includes(nodeId) ? [] : ({ role: "discarded", nodeId } as const),
      ),
      ...otherDataNodeIds.map((nodeId) => ({ role: "foreign", nodeId }) as const),
      ...earlyCopies.map((copy) => ({ role: "unchecked", ...copy }) as const),
    ],
    isShared: tiedNodeIds && true,
    hasReplacedData: stored.isRenewed,
    wasResetToEmpty: stored.isForgotten,
    lineage,
    conflict,
    skippedBackup,
    wasBroughtBack,
    outsidePaths,
    noReplicaReason,
    expectsWrites: stored.expectsWrites,
    lastMoveAttemptAtMs: stored.lastMoveAttemptAtMs,
  });
}

function parseCurrent(stored: StoredPin, nodeId: NodeId): CurrentCopy {
  const { madeOn = [], missingOnNodeIds, historyNodeIds = [stored.historyNodeId], reportedData } = stored;
  const isMissing = missingOnNodeIds?.includes(nodeId) ?? (stored.isMissing === true && madeOn[0] === nodeId);
  const isCreated = madeOn.includes(nodeId);
  const isReported = reportedData?.nodeId === nodeId && reportedData.generation === stored.lineage?.generation;
  return withSetFields<CurrentCopy>({
    role: "current",
    nodeId,
    presence: isCreated ? (isMissing ? "missing" : "present") : "planned",
    isTied:
      stored.tiedNodeIds !== undefined &&
      (stored.tiedNodeIds.includes(nodeId) || (isMissing && !missingOnNodeIds && stored.nodeIds.length === 1)),
    hasHistory: isCreated && historyNodeIds.includes(nodeId),
    content: stored.contentByNodeId?.[nodeId],
    dataId: isReported && reportedData.dataId,
    usedAtMs: stored.staleUsedAtMs?.[nodeId],
  });
}

function movedNodesOf({ movedFrom, lineage }: StoredPin): NodeIds {
  return movedFrom !== undefined && movedFrom.generation === lineage?.generation ? movedFrom.nodeIds : [];
}

function parseInactive(stored: StoredPin, nodeId: NodeId): InactiveCopy {
  const givenUp = stored.givenUpOn?.find((entry) => entry.nodeId === nodeId);
  return withSetFields<InactiveCopy>({
    role: "inactive",
    nodeId,
    cause: givenUp === undefined ? movedNodesOf(stored).includes(nodeId) && "moved" : "given_up",
    sinceMs: givenUp?.sinceMs,
    content: stored.contentByNodeId?.[nodeId] === "sent" && !stored.nodeIds.includes(nodeId) && "sent",
    isEmpty: stored.emptyNodeIds?.includes(nodeId),
    usedAtMs: stored.staleUsedAtMs?.[nodeId],
  });
}

export function serializePin(pin: VolumePin): StoredPin {
  const { copies: _copies, isShared, hasReplacedData, wasResetToEmpty, ...sameFields } = pin;
  const { generation = "" } = pin.lineage ?? {};
  const [current, inactive] = [copiesWith(pin, "current"), copiesWith(pin, "inactive")];
  const listed = <Item>(items: readonly Item[]): readonly Item[] | false => items.length > 0 && items;
  const nodesOf = (copies: readonly { readonly nodeId: NodeId }[]): NodeIds | false =>
    listed(copies.map(({ nodeId }) => nodeId));
  const moved = nodesOf([...inactive.filter(({ cause }) => cause === "moved"), ...copiesWith(pin, "discarded")]);
  const givenUp = inactive.filter(({ cause }) => cause === "given_up");
  const times = [...inactive, ...current].flatMap(({ nodeId, usedAtMs }) =>
    usedAtMs === undefined ? [] : [[nodeId, usedAtMs] as const],
  );
  const contents = [...inactive, ...current].flatMap(({ nodeId, content }) =>
    content === undefined ? [] : [[nodeId, content] as const],
  );
  return withSetFields<StoredPin>({
    ...sameFields,
    nodeIds: nodesWith(pin, "current"),
    tiedNodeIds: isShared && tiedNodesOf(pin),
    madeOn: listed(createdNodesOf(pin)),
    isMissing: isDataMissing(pin),
    missingOnNodeIds:
      (isShared ?? current.length > 1) && nodesOf(current.filter(({ presence }) => presence === "missing")),
    historyNodeIds: nodesOf(current.filter(({ hasHistory }) => hasHistory)),
    reportedData: current.flatMap(({ nodeId, dataId }) =>
      dataId === undefined ? [] : { nodeId, generation, dataId },
    )[0],
    old: nodesOf(inactive),
    movedFrom: moved && { generation, nodeIds: moved },
    givenUpOn: listed(givenUp.map(({ nodeId, sinceMs }) => ({ nodeId, ...(sinceMs !== undefined && { sinceMs }) }))),
    contentByNodeId: contents.length > 0 && Object.fromEntries(contents),
    emptyNodeIds: nodesOf(inactive.filter(({ isEmpty }) => isEmpty)),
    staleUsedAtMs: times.length > 0 && Object.fromEntries(times),
    otherDataNodeIds: listed(nodesWith(pin, "foreign")),
    earlyCopies: listed(copiesWith(pin, "unchecked").map(({ nodeId, lineage }) => ({ nodeId, lineage }))),
    isRenewed: hasReplacedData,
    isForgotten: wasResetToEmpty,
  });
}
