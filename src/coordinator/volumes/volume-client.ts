// Measures, exports, imports and moves the data of volumes on nodes, by running commands through their agents.

import { DavitError } from "../../core/model/errors.ts";
import type { VolumeId } from "../../core/model/ids.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import { withholdEndUntilSuccess } from "../../core/protocol/tar-validation.ts";
import { readAsText } from "../../images/streams.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { checkMove, type MoveCheck } from "./legacy/check-move.ts";
import { listVolumes, volumeSizes } from "../../ssh/volumes/host-volumes.ts";
import { STATE_DIR } from "../../ssh/paths.ts";
import {
  completePassArgv,
  compareArgv,
  discardArgv,
  exportArgv,
  removeWorkDirArgv,
  incomingVolumeName,
  listArgv,
  swapInArgv,
  type SwapOptions,
  receiveArgv,
  removeArgv,
  sendArgv,
  unpackArgv,
  verifyArgv,
} from "./legacy/volume-scripts.ts";
import { discardOutput, type HostStream } from "../agent-client/host-stream.ts";
import type { NodePipe } from "./legacy/node-pipes.ts";
import type { VolumeOperations } from "../agent-client/volume-operations.ts";
import type { PeerPipe } from "./peer-pipes.ts";

export type VolumeClient = {
  /**
   * Returns the disk usage of volumes on a node, in bytes, keyed by name. Omits volumes that cannot be measured within
   * a few seconds.
   */
  readonly sizes: (node: Node, names: readonly string[]) => Promise<ReadonlyMap<string, number>>;
  /** Returns those of the named volumes that the node does not have. */
  readonly missing: (node: Node, names: readonly string[]) => Promise<readonly string[]>;
  /** Streams the data of a volume as a tar archive. */
  readonly read: (node: Node, volume: Volume) => AsyncGenerator<Uint8Array, void>;
  /**
   * Unpacks an archive into a staging volume, which is deleted on failure. Resolves once all data is on disk. The
   * result is the number of files that the volume currently has.
   */
  readonly receive: (node: Node, volume: Volume, archive: AsyncIterable<Uint8Array>) => Promise<number>;
  /**
   * Copies the changes since the last pass, or everything the first time. `isLast` means that nothing writes to the
   * volume any more, so the result must match it exactly.
   */
  readonly copy: (from: Node, to: Node, volume: Volume, isLast: boolean) => Promise<void>;
  /** Rejects with `conflict` if something on one of the nodes would make the last step of the move fail. */
  readonly checkMove: (
    from: Node,
    to: Node,
    volume: Volume,
    transfer: Pick<MoveCheck, "transferId" | "replaces">,
  ) => Promise<void>;
  /**
   * Replaces the volume's data with the staged data. Resolves with true if the replaced data was saved in the volume
   * named `keepAs`.
   */
  readonly activate: (
    node: Node,
    volume: Volume,
    options: Pick<SwapOptions, "transferId" | "replaces" | "keepAs">,
  ) => Promise<boolean>;
  /** Deletes staged data that is no longer needed. Never rejects. */
  readonly discard: (node: Node, volume: Volume) => Promise<void>;
  /** Deletes the temporary files that a move left on the source node. Never rejects. */
  readonly cleanUpSource: (from: Node, volume: Volume) => Promise<void>;
};

export type VolumeClientInput = {
  readonly clusterId: string;
  readonly shell: (node: Node) => HostCommands;
  readonly stream: HostStream;
  readonly pipe: NodePipe;
  readonly operations: VolumeOperations;
  readonly peerPipe: PeerPipe;
};

export function createVolumeClient({ clusterId, shell, stream, pipe }: VolumeClientInput): VolumeClient {
  const importsInProgress = new Set<string>();
  const discard = async (node: Node, { id }: Volume): Promise<void> => {
    await discardOutput(stream(node, discardArgv(incomingVolumeName(id)))).catch(() => undefined);
  };
  return {
    sizes: (node, names) => volumeSizes(shell(node), names),
    missing: async (node, names) => {
      const existing = await listVolumes(shell(node));
      return names.filter((name) => !existing.has(name));
    },
    read: (node, { name }) => withholdEndUntilSuccess(stream(node, exportArgv(name))),
    receive: async (node, volume, archive) => {
      if (importsInProgress.has(volume.id))
        throw new DavitError("conflict", `cannot import ${volume.name}: another import of it is in progress`, {
          hint: "wait until it has finished",
        });
      importsInProgress.add(volume.id);
      try {
        return Number(
          await readAsText(stream(node, receiveArgv(incomingVolumeName(volume.id), clusterId, volume.name), archive)),
        );
      } catch (error) {
        await discard(node, volume);
        throw error;
      } finally {
        importsInProgress.delete(volume.id);
      }
    },
    copy: async (from, to, { id, name }, isLast) => {
      const stagingName = incomingVolumeName(id);
      const pass = { volume: name, workDir: workDirOf(id), isLast };
      const listStaged = (): AsyncIterable<Uint8Array> => stream(to, listArgv(stagingName, clusterId));
      await discardOutput(
        stream(to, removeArgv(stagingName, clusterId), stream(from, compareArgv(pass), listStaged())),
      );
      await pipe({ node: from, argv: sendArgv(pass) }, { node: to, argv: unpackArgv(stagingName) });
      await discardOutput(
        isLast ? stream(from, verifyArgv(pass), listStaged()) : stream(from, completePassArgv(pass.workDir)),
      );
    },
    checkMove: (from, to, { name, labels }, transfer) =>
      checkMove({
        ...transfer,
        from: { name: from.name, shell: shell(from) },
        to: { name: to.name, shell: shell(to) },
        volume: name,
        labels,
      }),
    activate: async (node, { id, name, labels }, options) => {
      const allLabels = { ...labels, "davit.cluster": clusterId };
      const argv = swapInArgv({ ...options, incoming: incomingVolumeName(id), volume: name, labels: allLabels });
      return (await readAsText(stream(node, argv))).trim() !== "";
    },
    // An upload in progress uses the same staging volume.
    discard: async (node, volume) => (importsInProgress.has(volume.id) ? undefined : await discard(node, volume)),
    cleanUpSource: (from, { id }) =>
      discardOutput(stream(from, removeWorkDirArgv(workDirOf(id)))).catch(() => undefined),
  };
}

/** Returns the directory in which the source node keeps the file lists of a volume that is being moved. */
function workDirOf(id: VolumeId): string {
  return `${STATE_DIR}/moves/${id}`;
}
