// Opens the data that a release stored with the current code: the real store, backend and API, with unreachable nodes.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { onTestFinished } from "vitest";
import { serveApi } from "#api/serve.ts";
import { decrypt } from "#auth/encryption.ts";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import { createVerifier } from "#auth/verifier.ts";
import { createClient } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import { createBackend } from "#coordinator/backend.ts";
import { createJitter } from "#coordinator/certificates/create-controller.ts";
import { assembleCoordinator, initializeState } from "#coordinator/control/assemble.ts";
import { loadSecretKey } from "#coordinator/keys/secret-key.ts";
import { signerFactory } from "#coordinator/keys/start-up.ts";
import { AuditLogController } from "#coordinator/monitoring/audit-log-controller.ts";
import { createStandbyOperations } from "#coordinator/pair/hosts/operations.ts";
import { createBackupRunner } from "#coordinator/state-backups/backups.ts";
import { DavitError } from "#core/base/errors.ts";
import type { State } from "#core/model/world.ts";
import type { PairRecord } from "#core/pair/pair-record.ts";
import { BlobStore } from "#images/blob-store.ts";
import { openStore } from "#store/open.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FakePair } from "#test/fakes/fake-pair.ts";
import { modelMeter } from "#test/fakes/model-usage.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { writeBlobs } from "./recorded-files.ts";

export type RecordingInfo = { readonly atMs: number; readonly registry: string };

/** Reads and decompresses a file in a release's folder. */
export function recorded(release: string, name: string): Buffer {
  return gunzipSync(readFileSync(join(import.meta.dirname, release, `${name}.gz`)));
}

/** Reads a JSON file in a release's folder. */
export function recordedJson(release: string, name: string): unknown {
  return JSON.parse(recorded(release, name).toString());
}

async function unreachable(): Promise<never> {
  throw new DavitError("unavailable", "no node can be reached here");
}

export type OpenedRelease = {
  readonly client: DavitClient;
  readonly socketPath: string;
  readonly state: State;
  readonly pairRecord: PairRecord | undefined;
  readonly decrypt: (encrypted: string) => string;
};

/** Opens a copy of a release's data, with the clock set to the time of the recording. */
export async function openRecorded(release: string): Promise<OpenedRelease> {
  const dataDir = mkdtempSync(join(tmpdir(), "davit-released-"));
  for (const name of ["davit.db", "secret.key"])
    writeFileSync(join(dataDir, name), recorded(release, name), { mode: 0o600 });
  writeBlobs(join(import.meta.dirname, release), dataDir);
  const clock = new FakeClock((recordedJson(release, "recorded.json") as RecordingInfo).atMs);
  const random = createSystemRandom();
  const ports = { clock, random, hasher: createHasher(), nextRunTime: createNextRunCalculator(), log: silentLog };
  const { store, snapshot } = await openStore({ dataDir, clock });
  const loaded = await store.load();
  const onFatalError = (error: DavitError): never => {
    throw error;
  };
  const { queue, epochHistory, epoch } = await initializeState({ store, loaded, clock, random, onFatalError });
  const secretKey = loadSecretKey(dataDir, random, true);
  const opened = (encrypted: string): string => decrypt(secretKey, encrypted);
  const { coordinator, trust, signer } = assembleCoordinator({
    ...ports,
    queue,
    epochHistory,
    epoch,
    onFatalError,
    dialer: { openControlStream: unreachable },
    signerOf: signerFactory(opened),
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    newIssuerKey: unreachable,
    decrypt: opened,
    onNodeRemoved: () => undefined,
  });
  const nowhere = new Proxy({}, { get: () => unreachable }) as never;
  const refusals = new AuditLogController(coordinator.context, { store, epoch: epoch.epoch });
  const backend = createBackend({
    blobs: new BlobStore(join(dataDir, "images")),
    ...ports,
    notifications: { channels: () => [], messages: () => [], test: () => Promise.resolve(undefined) },
    standby: createStandbyOperations({
      ...new FakePair(() => queue.state).ports,
      queue,
      secretKey,
      clock,
      world: () => coordinator.worldOf(queue.state),
    }),
    auditLog: refusals,
    decrypt: opened,
    databases: { known: () => undefined, refresh: () => Promise.resolve() },
    backup: createBackupRunner({ snapshot, secretKey, queue, epochHistory, clock }),
    recovery: () => ({ key: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE", copies: [{ node: "n1" }] }),
    queue,
    store,
    coordinator,
    usage: modelMeter({ ...coordinator.context, worldOf: (state) => coordinator.worldOf(state) }),
    controllers: () => [],
    dashboardStatusOf: () => ({ state: "pending" }),
    ownNodeId: () => undefined,
    storage: () => ({ hostName: "manager", dataDir, disk: undefined, writeError: undefined }),
    joins: nowhere,
    invitations: nowhere,
    upgrades: nowhere,
    calls: nowhere,
    volumes: nowhere,
    volumeStore: nowhere,
    clusterBackupClient: nowhere,
    transfers: { checkMove: unreachable, progressOf: () => undefined },
    backups: nowhere,
    clusterBackups: {
      activity: () => undefined,
      arrivedBytes: () => 0,
      inspect: unreachable,
      updateBackupOf: () => undefined,
      beginUpdateBackup: () => undefined,
      waitForUpdateBackup: unreachable,
      endUpdateBackup: () => undefined,
      prepareRepository: unreachable,
      newestSnapshots: unreachable,
      listing: unreachable,
      snapshotsOf: unreachable,
      readFiles: nowhere,
    },
    stagingCleanup: nowhere,
    cleanupMessageOf: () => "",
    addressAdviceFor: () => undefined,
    links: nowhere,
    shell: unreachable,
    encrypt: (text) => text,
    encryptSecret: createSecretEncrypter(secretKey),
    jitterOf: createJitter(ports.hasher),
    hasDnsHook: false,
    epoch: epoch.epoch,
  });
  const socketPath = join(dataDir, "davit.sock");
  const api = serveApi({
    backend,
    signer,
    verifier: createVerifier(() => trust.issuerKeys()),
    log: silentLog,
    clock,
    socketPath,
  });
  onTestFinished(async () => {
    await api.stop();
    await store.close();
    rmSync(dataDir, { recursive: true, force: true });
  });
  const { row: pairRecord } = await store.head();
  return {
    client: createClient({ kind: "socket", socketPath }),
    socketPath,
    state: queue.state,
    pairRecord,
    decrypt: opened,
  };
}
