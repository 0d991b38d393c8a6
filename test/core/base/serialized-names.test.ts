// Tests that names which the code has changed keep their released form in the database and on the wire.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { createNameTranslator } from "#core/base/serialized-names.ts";
import type { RecordKind } from "#core/model/records.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import type { Frame } from "#core/protocol/frames.ts";
import { STATE_REPORT_NAMES } from "#core/protocol/wire-names.ts";
import { fromOldNames, toOldNames } from "#migrations/0017_names.ts";

test("translating field names for serialization also renames fields in nested objects and list items, and preserves unknown fields and field order", () => {
  type Order = { total: number; items?: { price: number }[]; buyer?: { name: string } | null };
  const names = createNameTranslator<Order>({
    total: "sum",
    items: { name: "lines", fields: { price: "cost" } },
    buyer: { fields: { name: "who" } },
  });
  const stored = '{"later":{"sum":0},"sum":3,"lines":[{"cost":1},{"cost":2}],"buyer":null}';
  const order = names.fromSerialized(JSON.parse(stored));
  expect(order).toEqual({ later: { sum: 0 }, total: 3, items: [{ price: 1 }, { price: 2 }], buyer: null });
  expect(JSON.stringify(names.toSerialized(order))).toBe(stored);
});

test.each<[RecordKind, object, object]>([
  ["acmeAccount", { encryptedKey: 1 }, { sealedKey: 1 }],
  ["authority", { encryptedKey: 1 }, { sealedKey: 1 }],
  ["certificate", { encryptedPem: 1 }, { sealedPem: 1 }],
  [
    "cluster",
    {
      nodesUnreportedSinceRestore: 1,
      deadInBackupNodeIds: 2,
      removedVolumesWithData: 3,
      notificationChannels: [{ encryptedAddress: 1, encryptedSigningSecret: 2 }],
      unreportedHosts: [{ hasJoinedAfterBackup: 1 }],
    },
    {
      awaitedNodes: 1,
      formerlyDeadNodeIds: 2,
      keptVolumes: 3,
      notificationChannels: [{ sealedAddress: 1, sealedSigningSecret: 2 }],
      uncheckedHosts: [{ isUnknown: 1 }],
    },
  ],
  ["clusterKey", { encryptedPrivateKey: 1 }, { sealedPrivateKey: 1 }],
  ["image", { isTagged: 1 }, { isCurrent: 1 }],
  ["issuerKey", { encryptedPrivateJwk: 1 }, { sealedPrivateJwk: 1 }],
  ["job", { nextScheduledAtMs: 1, requestedRunCount: 2 }, { nextTickAtMs: 1, requested: 2 }],
  ["removedNode", { hasRejoinedWithoutData: 1 }, { isWithoutData: 1 }],
  [
    "rollout",
    { forceUpdateCount: 1, paused: { previousState: 1 }, unhealthyCount: 3 },
    { force: 1, paused: { from: 1 }, unhealthy: 3 },
  ],
  ["run", { missedRunCount: 1, scheduledAtMs: 2 }, { missed: 1, tickAtMs: 2 }],
  [
    "service",
    { forceUpdateCount: 1, job: { requestedRunCount: 1 }, oneOffSourceId: 3 },
    { force: 1, job: { requested: 1 }, oneOffOf: 3 },
  ],
  ["serviceVersion", { createdBy: 1, isRebuiltFromTasks: 2 }, { by: 1, isAdopted: 2 }],
  ["task", { forceUpdateCount: 1, boundNodeId: 2, isPrepareOnly: 3 }, { force: 1, onlyNode: 2, onlyPrepare: 3 }],
  ["userToken", { sessionDigests: 1 }, { sessions: 1 }],
  ["volume", { isKeptAfterDataLoss: 1, configuredByStack: 2 }, { isKeptCopy: 1, settingsStack: 2 }],
  [
    "volumeBackup",
    {
      lastBackupBeforeDataLoss: 1,
      failurePeriod: 2,
      isRetentionUnconfirmed: 3,
      ownedRepositories: 4,
      repositoryCheck: { settingsKey: 1 },
      run: { wasReportedOverdue: 1, requestedAtMs: 2 },
    },
    {
      beforeShrinking: 1,
      failedSpan: 2,
      isKeepUnconfirmed: 3,
      ownRepositories: 4,
      repositoryCheck: { key: 1 },
      run: { isOverdue: 1, sinceMs: 2 },
    },
  ],
  [
    "volumeDeletion",
    { targets: [{ requiresClusterOwnership: 1, isKnownToHaveData: 2 }] },
    { copies: [{ isOnlyIfCreated: 1, wasUsed: 2 }] },
  ],
  [
    "volumeReplica",
    { failedAttempts: 1, lastError: 2, syncsEmptyVolumes: 3, isSourceAbandoned: 4 },
    { failedTries: 1, failure: 2, hasEmptyVolumes: 3, isAbandoned: 4 },
  ],
  [
    "volumeTransfer",
    { failedAttempts: 1, lastError: 2, replacesWithEmptyVolume: 3, undoFromVolume: 4 },
    { failedTries: 1, failure: 2, isEmpty: 3, sourceVolume: 4 },
  ],
])("a record of the kind %s converts from and to the field names of schema 16", (kind, record, stored) => {
  expect(fromOldNames(kind, stored as never)).toEqual(record);
  expect(toOldNames(kind, record as never)).toEqual(stored);
});

test("an agent's report of its stored state keeps its field names on the wire", () => {
  const report = STATE_REPORT_NAMES.fromSerialized({ isDriven: true, copies: [], chain: [] });
  expect(report).toEqual({ hasCoordinator: true, stateBackups: [], epochHistory: [] });
});

const METRICS = { cpuFraction: 0, memoryUsedBytes: 1, diskFreeBytes: 2, diskTotalBytes: 3 };
const LEASE = { seq: 1, epoch: 1, nonce: "n", leaseMs: 1 };
const VERSION = { epoch: 1, generation: 2 };

test.each<[Frame, object]>([
  [
    { type: "heartbeat", seq: 1 },
    { type: "beat", seq: 1 },
  ],
  [
    { type: "leaseRenewal", ...LEASE, coordinatorTimeMs: 1, assignmentsVersion: VERSION },
    { type: "grant", ...LEASE, issuerTimeMs: 1, work: VERSION },
  ],
  [
    { type: "taskStatus", tasks: [], removedTaskIds: ["t"] },
    { type: "observe", tasks: [], gone: ["t"] },
  ],
  [
    { type: "resync", document: "routes" },
    { type: "resync", of: "routes" },
  ],
  [
    { type: "metrics", metrics: METRICS },
    { type: "measured", measured: METRICS },
  ],
  [
    { type: "activity", waiting: [asId("s")], active: [] },
    { type: "called", waiting: ["s"], active: [] },
  ],
  [{ type: "shuttingDown" }, { type: "leaving" }],
  [
    { type: "shutdownProgress", tasks: 2 },
    { type: "moving", tasks: 2 },
  ],
  [
    { type: "configUnavailable", configId: "c" },
    { type: "noConfig", config: "c" },
  ],
  [
    { type: "configRequest", configId: "c", offset: 0 },
    { type: "wantConfig", config: "c", offset: 0 },
  ],
  [
    { type: "config", configId: "c", offset: 0, length: 1, data: "d" },
    { type: "config", config: "c", offset: 0, length: 1, data: "d" },
  ],
  [
    { type: "challenge", protocol: 1, agentVersion: "v", nodeId: "n", nonce: "n", trustedKeyIds: ["k"] },
    { type: "challenge", protocol: 1, agentVersion: "v", nodeId: "n", nonce: "n", knownKeys: ["k"] },
  ],
  [
    { type: "open", protocol: 1, token: "t", epochHistory: [], nonce: "n", issuerKeys: [] },
    { type: "open", protocol: 1, token: "t", chain: [], nonce: "n", issuerKeys: [] },
  ],
  [
    { type: "refuse", code: "forked_history", message: "m", otherCoordinatorToken: "t" },
    { type: "refuse", code: "forked_history", message: "m", proof: "t" },
  ],
])("the protocol frame %j is sent in the format that davit 0.2.0 expects", (frame, wire) => {
  const bytes = encodeFrame(frame);
  expect(JSON.parse(new TextDecoder().decode(bytes))).toEqual(wire);
  expect(new FrameDecoder().push(bytes)).toEqual([frame]);
});
