// Lists the fields whose names in the database differ from their names in the code, as `nameInCode: "storedName"`. The
// stored names never change, because earlier releases must still be able to read the database. Pure.

import type { RecordKind, RecordKinds } from "../../src/core/model/records.ts";
import {
  createNameTranslator,
  type NameTranslator,
  type SerializedNames,
} from "../../src/core/model/serialized-names.ts";

const STORED_NAMES: { readonly [Kind in RecordKind]?: SerializedNames<RecordKinds[Kind]> } = {
  service: { rolloutRequest: "asked", idleReplicas: "asleep", moves: { fields: { isExclusive: "alone" } } },
  task: {
    deregistration: "withdrawal",
    stopGeneration: "endsFrom",
    isAddressReleased: "released",
    waitReason: "waiting",
  },
  nodeStatus: { lastSeenAtMs: "unseenSinceMs", networkError: "networkTrouble" },
  rollout: {
    isBlocked: "isHeld",
    ignoredFailures: "forgiven",
    handledRequests: "answered",
    progress: { fields: { total: "of" } },
    paused: { fields: { isManual: "byHand" } },
  },
  job: { deploymentKey: "made", triggeringRuns: "followed", lastRunNumber: "runs", lastSucceededRun: "succeeded" },
  certificate: { lastError: "trouble", isRenewalRequested: "isAsked" },
  removedNode: { cleanup: { fields: { abortReason: "givenUp" } } },
  volume: { originalName: "replacedIn", replica: { fields: { templateName: "of" } } },
  volumePin: { createdOnNodeIds: "madeOn", staleNodeIds: "old", hasReplacedData: "isRenewed" },
  volumeReplica: { snapshotAtMs: "atMs", stagedAtMs: "arrivedAtMs", syncEndedAtMs: "doneAtMs" },
  volumeTransfer: { isLocked: "isHeld" },
  volumeDeletion: { targets: "copies", requestedAtMs: "askedAtMs" },
  volumeBackup: {
    usedSettings: "used",
    lastBackup: "last",
    lastVerification: "verified",
    lastFailures: "failed",
    nextRuns: "due",
    untaggedSnapshotIds: "unmarked",
  },
};

const TRANSLATORS = new Map<string, NameTranslator<unknown>>(
  Object.entries(STORED_NAMES).map(([kind, names]) => [kind, createNameTranslator<unknown>(names)]),
);

export function serializeRecord<Kind extends RecordKind>(kind: Kind, record: RecordKinds[Kind]): string {
  return JSON.stringify(TRANSLATORS.get(kind)?.toSerialized(record) ?? record);
}

export function parseRecord<Kind extends RecordKind>(kind: Kind, text: string): RecordKinds[Kind] {
  const json: unknown = JSON.parse(text);
  return (TRANSLATORS.get(kind)?.fromSerialized(json) ?? json) as RecordKinds[Kind];
}
