// Restores a coordinator's data from a backup. The backup is unpacked and opened in a staging directory, so a bad
// backup changes nothing. Then the nodes are queried for their running tasks, and the state is updated to match. The
// new data replaces the old only at the end.

import { mkdirSync, mkdtempSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decrypt } from "#auth/encryption.ts";
import { decryptStateBackup, parseRecoveryKey, recoveryPassword } from "#auth/recovery-key.ts";
import { createVerifier } from "#auth/verifier.ts";
import type { RebuildView } from "#contract/cluster/backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes, idSourceFrom, type NodeId } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { isEdgeNode, mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { CLUSTER_FOLDER } from "#core/model/cluster/cluster-backup.ts";
import type { NodeStateReport } from "#core/model/node-state-report.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import type { State } from "#core/model/world.ts";
import { type Adoption, adoptRunningTasks } from "#core/restore/adopt.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { overwriteError } from "#core/restore/overwrite-check.ts";
import { recordUnadoptedItems } from "#core/restore/record-missing.ts";
import { tryRead } from "#disk/read-file.ts";
import type { Clock } from "#ports/clock.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { PairMemberStore } from "#ports/pair.ts";
import type { Random } from "#ports/random.ts";
import type { PreparedRestore, Restorer, RestoreRequest, UnpackedBackup } from "#ports/restorer.ts";
import type { LoadedState } from "#ports/store.ts";
import { loadSecretKey, writePrivateFile } from "../keys/secret-key.ts";
import { signerFactory } from "../keys/start-up.ts";
import { createTrust, createSigners } from "../keys/trust.ts";
import { preparePairRecordUpdate } from "../pair/hosts/restored-pair-record.ts";
import { prepareStandbyData } from "../pair/hosts/standby-data.ts";
import { previewOf } from "./preview.ts";
import { queryNodes, type NodeQueryResult, type NodeQueryInput } from "./query-nodes.ts";
import { saveRebuild } from "./save-rebuild.ts";

/** The subdirectory of the data directory in which a backup is unpacked. */
const STAGING_DIR = "restoring";
/** The setting that records which backup was restored, so that a repeated command can be detected. */
const RESTORED_FROM_SETTING = "restored-from";
/**
 * How long to wait for the nodes' leases to expire. If the old coordinator's machine loses power, each node reports
 * that coordinator as connected until the node's lease expires.
 */
const LEASE_WAIT_MS = 8_000;
const QUERY_RETRY_MS = 1_000;

/**
 * Access to the database and key of a stopped coordinator. `replace` replaces these files with those in
 * `sourceDir`, and keeps the old ones in `oldFilesDir`. It returns true if it kept any old files.
 */
export type DataFiles = {
  /**
   * Opens the files. Rejects with `conflict` while a coordinator uses them. `adoptEpochs` saves the epochs that the
   * nodes have accepted. An epoch identifies one start of a coordinator.
   */
  readonly open: (dataDir: string) => Promise<{
    readonly store: PairMemberStore;
    readonly adoptEpochs: (epochs: EpochHistory) => Promise<number>;
  }>;
  readonly replace: (dataDir: string, sourceDir: string, oldFilesDir: string) => Promise<boolean>;
};

export type RestorerInput = {
  readonly clock: Clock;
  readonly random: Random;
  readonly hasher: Hasher;
  readonly nextRunTime: NextRunTime;
  readonly files: DataFiles;
  /** Opens connections to the nodes, using the keys in the given state. `decrypt` decrypts those keys. */
  readonly openNodeConnections: (
    state: State,
    decrypt: (encrypted: string) => string,
  ) => Pick<NodeQueryInput, "dialer"> & { readonly close: () => void };
};

export function createRestorer(input: RestorerInput): Restorer {
  return {
    decryptStateBackup: (encrypted, key) => decryptStateBackup(key, encrypted),
    repositoryPassword: (key) => recoveryPassword(parseRecoveryKey(key), CLUSTER_FOLDER),
    prepare: (request) => prepare(input, request),
    rebuild: (backup, dataDir) => rebuild(input, backup, dataDir),
    prepareStandby: (dataDir, setUp) =>
      prepareStandbyData(dataDir, setUp, {
        load: async () => (await loadExistingState(input, dataDir, false))?.state,
        stagingDir: join(dataDir, STAGING_DIR),
        replace: () => replaceData(input, dataDir),
      }),
  };
}

async function prepare(input: RestorerInput, request: RestoreRequest): Promise<PreparedRestore> {
  const { dataDir, backup, force } = request;
  const wasDataDirEmpty = !hasFiles(dataDir);
  if (wasDataDirEmpty && backup === undefined) throw noDataError(dataDir);
  const existingState = backup === undefined ? undefined : await loadExistingState(input, dataDir, force);
  const directory = backup === undefined ? dataDir : unpack(dataDir, backup);
  const cleanUp = (): void => {
    if (backup === undefined) return;
    rmSync(directory, { recursive: true, force: true });
    if (wasDataDirEmpty) removeIfEmpty(dataDir);
  };
  try {
    const opened = await input.files.open(directory);
    try {
      const loaded = await opened.store.load();
      if (loaded.state.cluster.size === 0) throw noDataError(dataDir);
      if (existingState !== undefined && backup !== undefined && !force)
        checkReplaceable(dataDir, existingState, loaded, backup);
      const updatePairRecord = await preparePairRecordUpdate(opened.store, request);
      const results = await queryAllNodes(input, directory, loaded, request);
      const adoption = planAdoption(input, loaded.state, results, request);
      return {
        preview: previewOf(loaded, results, adoption, request),
        finish: async () => {
          await updatePairRecord();
          await save(input, opened, adoption, results, backup);
          return backup === undefined ? undefined : await replaceData(input, dataDir);
        },
        discard: async () => {
          await opened.store.close();
          cleanUp();
        },
      };
    } catch (error) {
      await opened.store.close().catch(() => undefined);
      throw error;
    }
  } catch (error) {
    cleanUp();
    throw error;
  }
}

async function rebuild(
  input: RestorerInput,
  backup: UnpackedBackup,
  dataDir: string | undefined,
): Promise<RebuildView> {
  const existing = dataDir === undefined ? undefined : (await loadExistingState(input, dataDir, false))?.state;
  if (existing !== undefined && existing.node.size + existing.service.size + existing.secret.size > 0)
    throw new DavitError("conflict", `cannot rebuild: ${dataDir} has a cluster`, { hint: "use a fresh host" });
  const folder = dataDir ?? mkdtempSync(join(tmpdir(), "davit-rebuild-"));
  try {
    const { store } = await input.files.open(unpack(folder, backup));
    let view: RebuildView;
    try {
      view = await saveRebuild(input, store, backup);
    } finally {
      await store.close();
    }
    if (dataDir !== undefined) await replaceData(input, dataDir);
    return view;
  } finally {
    if (dataDir === undefined) rmSync(folder, { recursive: true, force: true });
  }
}

function noDataError(dataDir: string): DavitError {
  return new DavitError("not_found", `cannot restore: ${dataDir} contains no coordinator data`, {
    hint: "name a backup: `davit restore FILE`",
  });
}

function hasFiles(dataDir: string): boolean {
  return tryRead(() => readdirSync(dataDir).length > 0) ?? false;
}

function removeIfEmpty(dataDir: string): void {
  try {
    rmSync(join(dataDir, "lock"), { force: true });
    rmdirSync(dataDir);
  } catch {
    // Another process has written to the directory meanwhile, so keep it.
  }
}

/** Loads the state that is currently in the data directory. Returns undefined if there is none. */
async function loadExistingState(
  { files }: RestorerInput,
  dataDir: string,
  force: boolean,
): Promise<LoadedState | undefined> {
  if (!hasFiles(dataDir) || !readdirSync(dataDir).includes("davit.db")) return undefined;
  try {
    const { store } = await files.open(dataDir);
    const loaded = await store.load();
    await store.close();
    return loaded;
  } catch (cause) {
    if (cause instanceof DavitError && cause.code === "conflict") throw cause;
    if (force) return undefined;
    throw new DavitError(
      "storage_failed",
      `cannot compare the backup with the data in ${dataDir}: ${reasonOf(cause)}`,
      {
        hint: "use --force to replace the existing data: davit keeps the old files beside the new ones",
        cause,
      },
    );
  }
}

function checkReplaceable(
  dataDir: string,
  existingState: LoadedState,
  backupState: LoadedState,
  { manifest }: UnpackedBackup,
): void {
  if (existingState.settings.get(RESTORED_FROM_SETTING) === backupIdOf(manifest))
    throw new DavitError("already_exists", `${dataDir} was restored from this backup already`, {
      hint: "start the coordinator. To go back to the backup once more, use --force",
    });
  const error = overwriteError(dataDir, existingState, backupState);
  if (error !== undefined) throw error;
}

function backupIdOf({ clusterId, epoch, revision, createdAt }: UnpackedBackup["manifest"]): string {
  return `${clusterId} ${epoch} ${revision} ${createdAt}`;
}

function unpack(dataDir: string, { files }: UnpackedBackup): string {
  const directory = join(dataDir, STAGING_DIR);
  try {
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    for (const name of ["davit.db", "secret.key"])
      writePrivateFile(join(directory, name), files.get(name) ?? new Uint8Array());
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot unpack the backup in ${dataDir}: ${reasonOf(cause)}`, {
      hint: "choose a directory that you can write to and that has free space",
      cause,
    });
  }
  return directory;
}

/**
 * Queries all nodes. Throws `conflict` if another coordinator is connected to a node of the main site, unless `force`
 * is set. Edge nodes do not count, because their leases outlast a dead coordinator by minutes.
 */
async function queryAllNodes(
  { clock, random, openNodeConnections }: RestorerInput,
  directory: string,
  { state, epochHistory }: LoadedState,
  { force, isTakeover }: RestoreRequest,
): Promise<readonly NodeQueryResult[]> {
  const secretKey = loadSecretKey(directory, random, true);
  const decryptValue = (encrypted: string): string => decrypt(secretKey, encrypted);
  const { close, ...connections } = openNodeConnections(state, decryptValue);
  const agentAuth = createTrust({
    cluster: clusterOf(state),
    epoch: epochHistory.at(-1) ?? { epoch: 0, nonce: "" },
    clock,
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    ...createSigners(() => state, signerFactory(decryptValue)),
  });
  const startedMs = clock.bootMs();
  const input = { ...connections, agentAuth, clock };
  try {
    const edgeResults = queryNodes(input, [...state.node.values()].filter(isEdgeNode));
    for (;;) {
      const results = await queryNodes(input, mainSiteNodes(state));
      const connected = results.find(({ report }) => report?.hasCoordinator === true);
      if (connected === undefined || force) return [...results, ...(await edgeResults)];
      if (clock.bootMs() - startedMs > LEASE_WAIT_MS) throw connectedError(connected.node.name, isTakeover === true);
      await clock.sleep(QUERY_RETRY_MS);
    }
  } finally {
    close();
  }
}

function connectedError(nodeName: string, isTakeover: boolean): DavitError {
  const [action, hint] = isTakeover
    ? [
        "take over",
        "the other coordinator works, so repair the connection between the two machines. To replace it anyway, use --force: the changes that only it has are lost",
      ]
    : [
        "restore",
        "stop that coordinator first. If you cannot, use --force: the nodes then switch to the restored coordinator",
      ];
  return new DavitError("conflict", `cannot ${action}: a coordinator is connected to ${nodeName}`, { hint });
}

/** Computes the changes that make the restored state match the tasks that run on the nodes. */
function planAdoption(
  { clock, random, hasher }: RestorerInput,
  state: State,
  results: readonly NodeQueryResult[],
  { backup, isTakeover }: RestoreRequest,
): Adoption {
  const reports = new Map<NodeId, NodeStateReport>(
    results.flatMap(({ node, report }) => (report === undefined ? [] : [[node.id, report] as const])),
  );
  const newId = idSourceFrom(idFromBytes(random.bytes(ID_BYTES)));
  const adoption = adoptRunningTasks(state, reports, {
    nowMs: clock.nowMs(),
    newId,
    hash: (text) => hasher.hash(text),
  });
  return recordUnadoptedItems(
    state,
    reports,
    blockVolumesUntilReported(state, reports, adoption),
    {
      ...(backup && { backupTime: backup.manifest.createdAt }),
      ...(isTakeover && { isTakeover }),
    },
    clock.nowMs(),
  );
}

/**
 * Saves the updated state and the epochs that the nodes have accepted. An epoch is a sequence number that increases
 * with each start of a coordinator. A node accepts a coordinator only if the coordinator knows the node's latest epoch.
 */
async function save(
  { clock }: RestorerInput,
  { store, adoptEpochs }: Awaited<ReturnType<DataFiles["open"]>>,
  { changes, notes }: Adoption,
  results: readonly NodeQueryResult[],
  backup: UnpackedBackup | undefined,
): Promise<void> {
  const epoch = await adoptEpochs(results.flatMap(({ report }) => report?.epochHistory ?? []));
  const source = backup === undefined ? "its existing data" : `a backup made at ${backup.manifest.createdAt}`;
  const subject = { kind: "cluster", id: "cluster", name: "cluster" };
  const events = [`the coordinator was restored from ${source}`, ...notes].map((message) => ({
    type: "coordinator.restored",
    subject,
    message,
  }));
  await store.commit({ epoch, atMs: clock.nowMs(), changes, preconditions: [], events, audit: [] });
  if (backup !== undefined) await store.putSetting(epoch, RESTORED_FROM_SETTING, backupIdOf(backup.manifest));
  await store.close();
}

async function replaceData({ clock, files }: RestorerInput, dataDir: string): Promise<string | undefined> {
  const name = `replaced-${new Date(clock.nowMs()).toISOString().slice(0, 19).replaceAll(":", "-")}`;
  return (await files.replace(dataDir, STAGING_DIR, name)) ? join(dataDir, name) : undefined;
}
