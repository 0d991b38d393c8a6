// Lists the fields that had other names up to schema 16, as `nameInCode: "storedName"`. Pure.

import { createNameTranslator, type NameTranslator, type SerializedNames } from "#core/base/serialized-names.ts";
import type { NotificationChannel } from "#core/model/cluster/notification-channel.ts";
import type { RecordKind, RecordKinds } from "#core/model/records.ts";
import type { UnreportedHost, VolumePin } from "#core/model/volumes/volume-pin.ts";
import { parsePin, serializePin, type StoredPin } from "./0017_pins.ts";

type OldCluster = Record<"nodesUnreportedSinceRestore" | "deadInBackupNodeIds" | "removedVolumesWithData", unknown> & {
  readonly unreportedHosts: UnreportedHost;
  readonly notificationChannels: NotificationChannel;
};
type OldKinds = Omit<RecordKinds, "cluster"> & { readonly cluster: OldCluster };
type Row = { readonly id: string };

const STORED_NAMES: { readonly [Kind in RecordKind]?: SerializedNames<OldKinds[Kind]> } = {
  cluster: {
    nodesUnreportedSinceRestore: "awaitedNodes",
    deadInBackupNodeIds: "formerlyDeadNodeIds",
    unreportedHosts: { name: "uncheckedHosts", fields: { hasJoinedAfterBackup: "isUnknown" } },
    removedVolumesWithData: "keptVolumes",
    notificationChannels: {
      fields: { encryptedAddress: "sealedAddress", encryptedSigningSecret: "sealedSigningSecret" },
    },
  },
  service: {
    rolloutRequest: "asked",
    idleReplicas: "asleep",
    moves: { fields: { isExclusive: "alone" } },
    forceUpdateCount: "force",
    job: { fields: { requestedRunCount: "requested" } },
    oneOffSourceId: "oneOffOf",
  },
  serviceVersion: { createdBy: "by", isRebuiltFromTasks: "isAdopted" },
  task: {
    deregistration: "withdrawal",
    stopGeneration: "endsFrom",
    isAddressReleased: "released",
    waitReason: "waiting",
    forceUpdateCount: "force",
    boundNodeId: "onlyNode",
    isPrepareOnly: "onlyPrepare",
  },
  nodeStatus: { lastSeenAtMs: "unseenSinceMs", networkError: "networkTrouble" },
  rollout: {
    isBlocked: "isHeld",
    ignoredFailures: "forgiven",
    handledRequests: "answered",
    progress: { fields: { total: "of" } },
    paused: { fields: { isManual: "byHand", previousState: "from" } },
    forceUpdateCount: "force",
    unhealthyCount: "unhealthy",
  },
  job: {
    deploymentKey: "made",
    triggeringRuns: "followed",
    lastRunNumber: "runs",
    lastSucceededRun: "succeeded",
    requestedRunCount: "requested",
    nextScheduledAtMs: "nextTickAtMs",
  },
  run: { scheduledAtMs: "tickAtMs", missedRunCount: "missed" },
  image: { isTagged: "isCurrent" },
  certificate: { lastError: "trouble", isRenewalRequested: "isAsked", encryptedPem: "sealedPem" },
  acmeAccount: { encryptedKey: "sealedKey" },
  authority: { encryptedKey: "sealedKey" },
  clusterKey: { encryptedPrivateKey: "sealedPrivateKey" },
  issuerKey: { encryptedPrivateJwk: "sealedPrivateJwk" },
  userToken: { sessionDigests: "sessions" },
  removedNode: { cleanup: { fields: { abortReason: "givenUp" } }, hasRejoinedWithoutData: "isWithoutData" },
  volume: {
    originalName: "replacedIn",
    replica: { fields: { templateName: "of" } },
    isKeptAfterDataLoss: "isKeptCopy",
    configuredByStack: "settingsStack",
  },
  volumeReplica: {
    snapshotAtMs: "atMs",
    stagedAtMs: "arrivedAtMs",
    syncEndedAtMs: "doneAtMs",
    syncsEmptyVolumes: "hasEmptyVolumes",
    isSourceAbandoned: "isAbandoned",
    lastError: "failure",
    failedAttempts: "failedTries",
  },
  volumeTransfer: {
    isLocked: "isHeld",
    undoFromVolume: "sourceVolume",
    replacesWithEmptyVolume: "isEmpty",
    lastError: "failure",
    failedAttempts: "failedTries",
  },
  volumeDeletion: {
    targets: { name: "copies", fields: { isKnownToHaveData: "wasUsed", requiresClusterOwnership: "isOnlyIfCreated" } },
    requestedAtMs: "askedAtMs",
  },
  volumeBackup: {
    usedSettings: "used",
    lastBackup: "last",
    lastVerification: "verified",
    lastFailures: "failed",
    nextRuns: "due",
    untaggedSnapshotIds: "unmarked",
    run: { fields: { requestedAtMs: "sinceMs", wasReportedOverdue: "isOverdue" } },
    ownedRepositories: "ownRepositories",
    lastBackupBeforeDataLoss: "beforeShrinking",
    isRetentionUnconfirmed: "isKeepUnconfirmed",
    failurePeriod: "failedSpan",
    repositoryCheck: { fields: { settingsKey: "key" } },
  },
};

const TRANSLATORS = new Map<string, NameTranslator<unknown>>(
  Object.entries(STORED_NAMES).map(([kind, names]) => [kind, createNameTranslator<unknown>(names)]),
);

export function toOldNames(kind: RecordKind, record: Row): Row {
  if (kind === "volumePin") return serializePin(record as VolumePin);
  return (TRANSLATORS.get(kind)?.toSerialized(record) ?? record) as Row;
}

export function fromOldNames(kind: RecordKind, stored: Row): Row {
  if (kind === "volumePin") return parsePin(stored as StoredPin);
  return (TRANSLATORS.get(kind)?.fromSerialized(stored) ?? stored) as Row;
}
