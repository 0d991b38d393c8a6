// Measures, exports, imports and moves the data of volumes on nodes, through their agents.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { parseStagingName, stagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeRequest } from "#core/protocol/volume-operations.ts";
import type { CopyNames, DeletePreviousOptions, ImportedArchive } from "#core/protocol/volume-transfer-calls.ts";
import { type ListedFile, MAX_LISTING_BYTES } from "#core/volumes/folder-changes.ts";
import { withholdEndUntilSuccess } from "#core/volumes/tar-validation.ts";
import { inLargeChunks } from "#images/streams.ts";
import { continuedOldCopies, listVolumes, volumeSizes } from "#ssh/host-data/host-volumes.ts";
import { runToCompletion } from "../../agent-client/volume-operations.ts";
import { type CopyJob, type CopyTransports, runPass, verifyCopy } from "./copy-passes.ts";

export type VolumeClient = {
  /**
   * Returns the disk usage of volumes on a node, in bytes, keyed by name. Omits volumes that cannot be measured within
   * a few seconds.
   */
  readonly sizes: (node: Node, names: readonly string[]) => Promise<ReadonlyMap<string, number>>;
  /** Returns the given old copies that have not changed, and whose files the current data still mostly has. */
  readonly findContinued: (oldNode: Node, currentNode: Node, names: readonly string[]) => Promise<readonly string[]>;
  /** Streams the data of a volume or a host's folder as a tar archive. Returns why that may not show one moment. */
  readonly exportArchive: (
    node: Node,
    request: VolumeRequest<"exportArchive">,
    signal?: AbortSignal,
  ) => AsyncGenerator<Uint8Array, string | void>;
  readonly listFiles: (node: Node, volume: string, paths?: readonly string[]) => Promise<readonly ListedFile[]>;
  /**
   * Unpacks an archive into a temporary staging volume, which is deleted on failure. Resolves once all data is on disk.
   * With `deletePrevious`, the volume's current files are deleted if the disk cannot hold both the old and the new
   * data.
   */
  readonly importArchive: (
    node: Node,
    volume: Volume,
    archive: AsyncIterable<Uint8Array>,
    deletePrevious?: DeletePreviousOptions,
  ) => Promise<ImportedArchive>;
  /**
   * Runs one copy pass: the first pass copies everything, and later passes copy only the changes. `isFinalPass` means that
   * nothing writes to the volume any more, so the copy must match the volume exactly. Rejects with `conflict` if a
   * retry would not help. Returns false if there was nothing to copy.
   */
  readonly copy: (
    from: Node,
    to: Node,
    volume: Volume,
    isFinalPass: boolean,
    control?: Pick<CopyJob, "signal" | "onProgress">,
  ) => Promise<boolean>;
  /**
   * Checks both nodes before a move, and rejects with `conflict` if the move would fail. `hasData` returns true if the
   * target node is known to hold this cluster's data for a volume.
   */
  readonly checkMove: (
    from: Node,
    to: Node,
    volumes: readonly Volume[],
    hasData: (volume: Volume) => boolean,
  ) => Promise<void>;
  /** Returns the IDs of the volume's latest backups, which the node has recorded next to the data. */
  readonly recordedSnapshots: (node: Node, volume: Volume) => Promise<readonly string[]>;
  /** Returns a value that changes when a task has had the volume, or when any of its files has changed. */
  readonly fingerprint: (node: Node, name: string) => Promise<string>;
  /** Rejects with `conflict` if a full disk or a container keeps the node from using its old copy or `replaced` data. */
  readonly checkOldData: (node: Node, volume: string, replaced?: string) => Promise<void>;
  /** Deletes the volume's staging volume on the node. Never rejects. */
  readonly discardStaging: (node: Node, volume: Volume) => Promise<void>;
  /** Returns the names of this cluster's staging volumes on a node. */
  readonly listStaging: (node: Node) => Promise<readonly string[]>;
  /** Deletes a staging volume. Returns false if an upload is using it. */
  readonly removeStaging: (node: Node, name: string) => Promise<boolean>;
  /** Deletes the temporary files that a move left on the source node. Never rejects. */
  readonly cleanUpSource: (from: Node, volume: Volume) => Promise<void>;
};

export type VolumeClientInput = CopyTransports & { readonly clusterId: string };

export function createVolumeClient(input: VolumeClientInput): VolumeClient {
  const { clusterId, shell, operations } = input;
  /** The staging volumes of the uploads in progress. */
  const uploads = new Set<string>();
  const removeStaging = async (node: Node, staging: string): Promise<boolean> => {
    if (uploads.has(staging)) return false;
    await operations.call(node, "discardStaging", { staging });
    return true;
  };
  const discardStaging = async (node: Node, volume: Volume): Promise<void> => {
    await removeStaging(node, volumeAndStagingNames(volume).staging).catch(() => undefined);
  };
  return {
    sizes: (node, names) => volumeSizes(shell(node), names),
    findContinued: (oldNode, currentNode, names) =>
      continuedOldCopies({ old: shell(oldNode), current: shell(currentNode) }, names),
    exportArchive: (...request) => exportArchive(input, ...request),
    importArchive: async (node, volume, archive, deletePrevious) => {
      const names = volumeAndStagingNames(volume);
      if (uploads.has(names.staging))
        throw new DavitError("conflict", `cannot import ${volume.name}: another import of it is in progress`, {
          hint: "wait until it has finished",
        });
      uploads.add(names.staging);
      try {
        return await importArchive(input, node, { ...names, deletePrevious }, archive);
      } finally {
        uploads.delete(names.staging);
      }
    },
    copy: async (from, to, volume, isFinalPass, control) => {
      const copy = { from, to, names: volumeAndStagingNames(volume), isReplica: false, ...control };
      const { hasChanged, digest } = await runPass(input, copy, isFinalPass);
      if (isFinalPass && hasChanged) await verifyCopy(input, copy, digest);
      return hasChanged;
    },
    checkMove: (from, to, volumes, hasData) => checkMove(input, from, to, volumes, hasData),
    recordedSnapshots: (node, { name }) => operations.call(node, "listRecordedSnapshots", { volume: name }),
    checkOldData: async (node, volume, replaced) => {
      await operations.call(node, "checkOldData", { volume, replaced });
    },
    listFiles: (...query) => listFiles(input, ...query),
    fingerprint: (node, volume) => operations.call(node, "fingerprintData", { volume }),
    discardStaging,
    listStaging: async (node) =>
      [...(await listVolumes(shell(node)))].flatMap(([name, owner]) =>
        owner === clusterId && parseStagingName(name) !== undefined ? [name] : [],
      ),
    removeStaging,
    cleanUpSource: async (from, volume) => {
      await operations.call(from, "discardListings", volumeAndStagingNames(volume)).catch(() => undefined);
    },
  };
}

async function* exportArchive(
  { operations }: CopyTransports,
  node: Node,
  request: VolumeRequest<"exportArchive">,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array, string | void> {
  let liveReason: string | undefined = "the volume has pause: false";
  async function* read(): AsyncGenerator<Uint8Array, void> {
    const result = yield* operations.stream(node, "exportArchive", request, { signal });
    if (result !== null) ({ liveReason } = result);
  }
  yield* withholdEndUntilSuccess(inLargeChunks(read()));
  return liveReason;
}

async function importArchive(
  { operations }: CopyTransports,
  node: Node,
  request: VolumeRequest<"importArchive">,
  archive: AsyncIterable<Uint8Array>,
): Promise<ImportedArchive> {
  const progress = { isPreviousDataDeleted: false };
  try {
    // The operation produces output only to report that it deletes the previous data.
    const upload = operations.stream(node, "importArchive", request, { input: archive });
    return await runToCompletion(upload, () => void (progress.isPreviousDataDeleted = true));
  } catch (cause) {
    await operations.call(node, "discardStaging", request).catch(() => undefined);
    if (!progress.isPreviousDataDeleted) throw cause;
    const code = cause instanceof DavitError ? cause.code : "unavailable";
    const message = `${reasonOf(cause)}. The previous data was deleted to make space, so the volume is empty`;
    throw new DavitError(code, message, {
      kind: "previous_data_deleted",
      hint: "remove the cause and import again. `davit status` shows how to get the old data back from a second copy or a backup",
      cause,
    });
  }
}

async function checkMove(
  { operations }: CopyTransports,
  from: Node,
  to: Node,
  volumes: readonly Volume[],
  hasData: (volume: Volume) => boolean,
): Promise<void> {
  try {
    const measured = [];
    for (const volume of volumes) {
      const size = await operations.call(from, "checkMoveSource", { volume: volume.name });
      measured.push({ ...volumeAndStagingNames(volume), size, isKnown: hasData(volume) });
    }
    await operations.call(to, "checkMoveTarget", { volumes: measured });
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    const names = volumes.map(({ name }) => name).join(", ");
    throw new DavitError(error.code, `cannot move volume ${names} to ${to.name}: ${error.message}`, error);
  }
}

async function listFiles(
  { operations }: CopyTransports,
  node: Node,
  volume: string,
  paths?: readonly string[],
): Promise<readonly ListedFile[]> {
  const listing =
    paths === undefined
      ? operations.stream(node, "listFiles", { volume })
      : operations.stream(node, "listPaths", { volume }, { input: [Buffer.from(JSON.stringify(paths))] });
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of listing) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > 2 * MAX_LISTING_BYTES) throw new DavitError("unavailable", `${node.name} lists too many files`);
  }
  const lines = Buffer.concat(chunks).toString().split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as ListedFile);
}

function volumeAndStagingNames({ id, name }: Volume): CopyNames {
  return { volume: name, staging: stagingName("incoming", id) };
}
