// Restores a coordinator's data from a backup. The backup is unpacked and opened in a staging directory, so a bad
// backup changes nothing. Then the nodes are queried for their running tasks, and the state is updated to match. The
// new data replaces the old only at the end.

import { mkdirSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { openCopy } from "../../auth/recovery-key.ts";
import { unseal } from "../../auth/seal.ts";
import { createVerifier } from "../../auth/verifier.ts";
import { clusterOf } from "../../core/facts/nodes.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { HeldReport } from "../../core/model/held-report.ts";
import { ID_BYTES, idFromBytes, idSourceFrom, type NodeId } from "../../core/model/ids.ts";
import type { EpochChain } from "../../core/model/lease.ts";
import type { State } from "../../core/model/world.ts";
import { type Adoption, adopt } from "../../core/restore/adopt.ts";
import { refusalToReplace } from "../../core/restore/judge.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Hasher } from "../../ports/hasher.ts";
import type { Random } from "../../ports/random.ts";
import type { PreparedRestore, Restorer, RestoreRequest, UnpackedBackup } from "../../ports/restorer.ts";
import type { Loaded, Store } from "../../ports/store.ts";
import { issuerSigners } from "../keys/begin.ts";
import { loadSecretKey, writePrivate } from "../keys/secret-key.ts";
import { createTrust, signersOf } from "../keys/trust.ts";
import { askNodes, type NodeAnswer, type NodeAsker } from "./ask-node.ts";
import { previewOf } from "./preview.ts";

/** The subdirectory of the data directory in which a backup is unpacked. */
const UNPACKED = "restoring";
/** The setting that records which backup was restored, so that a repeated command can be detected. */
const RESTORED = "restored-from";
/** After the coordinator's machine loses power, a node reports itself as connected until its lease expires. */
const LEASE_WAIT_MS = 8_000;
const ASK_AGAIN_MS = 1_000;

/** Access to the database and key of a stopped coordinator. */
export type DataFiles = {
  /** Rejects with `conflict` while a coordinator uses them. */
  readonly open: (dataDir: string) => Promise<{
    readonly store: Store;
    readonly adoptEpochs: (epochs: EpochChain) => Promise<number>;
  }>;
  readonly replace: (dataDir: string, from: string, keepIn: string) => Promise<boolean>;
};

export type RestorerInput = {
  readonly clock: Clock;
  readonly random: Random;
  readonly hasher: Hasher;
  readonly files: DataFiles;
  /** Opens connections to the nodes, using the keys in the given state. */
  readonly dial: (
    state: State,
    unseal: (sealed: string) => string,
  ) => Pick<NodeAsker, "dialer" | "readOld"> & { readonly close: () => void };
};

export function createRestorer(input: RestorerInput): Restorer {
  return { openCopy: (copy, key) => openCopy(key, copy), prepare: (request) => prepare(input, request) };
}

async function prepare(input: RestorerInput, request: RestoreRequest): Promise<PreparedRestore> {
  const { dataDir, backup, force } = request;
  const isNew = !hasFiles(dataDir);
  if (isNew && backup === undefined) throw noData(dataDir);
  const present = backup === undefined ? undefined : await lookAtPresent(input, dataDir, force);
  const directory = backup === undefined ? dataDir : unpack(dataDir, backup);
  const clear = (): void => {
    if (backup === undefined) return;
    rmSync(directory, { recursive: true, force: true });
    if (isNew) removeEmpty(dataDir);
  };
  try {
    const opened = await input.files.open(directory);
    try {
      const loaded = await opened.store.load();
      if (loaded.state.cluster.size === 0) throw noData(dataDir);
      if (present !== undefined && backup !== undefined && !force) refuse(dataDir, present, loaded, backup);
      const answers = await ask(input, directory, loaded, force);
      const adoption = adoptionOf(input, loaded.state, answers);
      return {
        preview: previewOf(loaded, answers, adoption),
        finish: async () => {
          await save(input, opened, adoption, answers, backup);
          return backup === undefined ? undefined : await place(input, dataDir);
        },
        discard: async () => {
          await opened.store.close();
          clear();
        },
      };
    } catch (error) {
      await opened.store.close().catch(() => undefined);
      throw error;
    }
  } catch (error) {
    clear();
    throw error;
  }
}

function noData(dataDir: string): DavitError {
  return new DavitError("not_found", `cannot restore: ${dataDir} has no data of a coordinator`, {
    wayOut: "name a backup: davit restore FILE",
  });
}

function hasFiles(dataDir: string): boolean {
  try {
    return readdirSync(dataDir).length > 0;
  } catch {
    return false;
  }
}

function removeEmpty(dataDir: string): void {
  try {
    rmSync(join(dataDir, "lock"), { force: true });
    rmdirSync(dataDir);
  } catch {
    // Another process has written to the directory meanwhile, so keep it.
  }
}

/** Loads the state that is currently in the data directory. Returns undefined if there is none. */
async function lookAtPresent({ files }: RestorerInput, dataDir: string, force: boolean): Promise<Loaded | undefined> {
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
        wayOut: "replace it with --force: davit keeps the old files beside the new ones",
        cause,
      },
    );
  }
}

function refuse(dataDir: string, present: Loaded, loaded: Loaded, { manifest }: UnpackedBackup): void {
  if (present.settings.get(RESTORED) === sourceOf(manifest))
    throw new DavitError("already_exists", `${dataDir} was restored from this backup already`, {
      wayOut: "start the coordinator. To go back to the backup once more, use --force",
    });
  const refusal = refusalToReplace(dataDir, present, loaded);
  if (refusal !== undefined) throw refusal;
}

function sourceOf({ clusterId, epoch, revision, createdAt }: UnpackedBackup["manifest"]): string {
  return `${clusterId} ${epoch} ${revision} ${createdAt}`;
}

function unpack(dataDir: string, { files }: UnpackedBackup): string {
  const directory = join(dataDir, UNPACKED);
  try {
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    for (const name of ["davit.db", "secret.key"])
      writePrivate(join(directory, name), files.get(name) ?? new Uint8Array());
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot unpack the backup in ${dataDir}: ${reasonOf(cause)}`, {
      wayOut: "choose a directory that you can write to and that has free space",
      cause,
    });
  }
  return directory;
}

/** Queries all nodes. Throws `conflict` if another coordinator is connected to one of them, unless `force` is set. */
async function ask(
  { clock, random, dial }: RestorerInput,
  directory: string,
  { state, chain }: Loaded,
  force: boolean,
): Promise<readonly NodeAnswer[]> {
  const secretKey = loadSecretKey(directory, random, true);
  const opened = (sealed: string): string => unseal(secretKey, sealed);
  const { close, ...ways } = dial(state, opened);
  const trust = createTrust({
    cluster: clusterOf(state),
    epoch: chain.at(-1) ?? { epoch: 0, nonce: "" },
    clock,
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    ...signersOf(() => state, issuerSigners(opened)),
  });
  const startedMs = clock.bootMs();
  try {
    for (;;) {
      const answers = await askNodes({ ...ways, trust, clock }, [...state.node.values()]);
      const driven = answers.find(({ report }) => report?.isDriven === true);
      if (driven === undefined || force) return answers;
      if (clock.bootMs() - startedMs > LEASE_WAIT_MS)
        throw new DavitError("conflict", `cannot restore: a coordinator is connected to ${driven.node.name}`, {
          wayOut: "stop that coordinator first. If you cannot, use --force: the nodes then leave it",
        });
      await clock.sleep(ASK_AGAIN_MS);
    }
  } finally {
    close();
  }
}

function adoptionOf({ clock, random, hasher }: RestorerInput, state: State, answers: readonly NodeAnswer[]): Adoption {
  const reports = new Map<NodeId, HeldReport>(
    answers.flatMap(({ node, report }) => (report === undefined ? [] : [[node.id, report] as const])),
  );
  const newId = idSourceFrom(idFromBytes(random.bytes(ID_BYTES)));
  return adopt(state, reports, { nowMs: clock.nowMs(), newId, hash: (text) => hasher.hash(text) });
}

/**
 * Saves the adopted state and the nodes' epochs. A node accepts a coordinator only if its chain contains the last epoch
 * that the node accepted.
 */
async function save(
  { clock }: RestorerInput,
  { store, adoptEpochs }: Awaited<ReturnType<DataFiles["open"]>>,
  { changes, notes }: Adoption,
  answers: readonly NodeAnswer[],
  backup: UnpackedBackup | undefined,
): Promise<void> {
  const epoch = await adoptEpochs(answers.flatMap(({ report }) => report?.chain ?? []));
  const from = backup === undefined ? "its present data" : `a backup of ${backup.manifest.createdAt}`;
  const subject = { kind: "cluster", id: "cluster", name: "cluster" };
  const events = [`the coordinator was restored from ${from}`, ...notes].map((message) => ({
    type: "coordinator.restored",
    subject,
    message,
  }));
  await store.commit({ epoch, atMs: clock.nowMs(), changes, guards: [], events, audit: [] });
  if (backup !== undefined) await store.putSetting(epoch, RESTORED, sourceOf(backup.manifest));
  await store.close();
}

async function place({ clock, files }: RestorerInput, dataDir: string): Promise<string | undefined> {
  const name = `replaced-${new Date(clock.nowMs()).toISOString().slice(0, 19).replaceAll(":", "-")}`;
  return (await files.replace(dataDir, UNPACKED, name)) ? join(dataDir, name) : undefined;
}
