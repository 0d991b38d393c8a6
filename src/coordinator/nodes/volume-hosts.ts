// What the coordinator does with the data of volumes on nodes, through their agents.

import { DavitError } from "../../core/model/errors.ts";
import type { VolumeId } from "../../core/model/ids.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import { withEndOnSuccess } from "../../core/protocol/whole-archive.ts";
import { textOf } from "../../images/streams.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { checkMove, type MoveCheck } from "../../ssh/check-move.ts";
import { volumeSizes } from "../../ssh/host-volumes.ts";
import { STATE_DIR } from "../../ssh/paths.ts";
import {
  arrivedArgv,
  compareArgv,
  discardArgv,
  exportArgv,
  forgetArgv,
  incomingName,
  listArgv,
  placeArgv,
  type Placing,
  receiveArgv,
  removeArgv,
  sendArgv,
  unpackArgv,
  verifyArgv,
} from "../../ssh/volume-scripts.ts";
import { drain, type HostStream } from "../agent-client/host-stream.ts";
import type { NodePipe } from "./node-pipes.ts";

export type VolumeHosts = {
  /** Bytes that volumes take up on a node, by name; what was not counted within seconds is left out. */
  readonly sizes: (node: Node, names: readonly string[]) => Promise<ReadonlyMap<string, number>>;
  /** The data of a volume as a tar archive, as it comes. */
  readonly read: (node: Node, volume: Volume) => AsyncGenerator<Uint8Array, void>;
  /** Unpacks an archive beside the volume. Resolves when all of it is on the disk; leaves nothing when it fails. Returns the number of files that the volume has now. */
  readonly receive: (node: Node, volume: Volume, archive: AsyncIterable<Uint8Array>) => Promise<number>;
  /**
   * Copies what has changed since the last time, everything at first. `isLast`: nothing writes to the volume any more, and the copy must be the same
   * in the end.
   */
  readonly copy: (from: Node, to: Node, volume: Volume, isLast: boolean) => Promise<void>;
  /** Rejects with `conflict` if something on one of the nodes would make the last step of the move fail. */
  readonly checkMove: (
    from: Node,
    to: Node,
    volume: Volume,
    transfer: Pick<MoveCheck, "transferId" | "replaces">,
  ) => Promise<void>;
  /** Puts the data that has arrived in the volume's place. Resolves with true if the volume `keepAs` holds replaced data. */
  readonly place: (
    node: Node,
    volume: Volume,
    how: Pick<Placing, "transferId" | "replaces" | "keepAs">,
  ) => Promise<boolean>;
  /** Deletes data that has arrived and is not wanted any more. Never rejects. */
  readonly discard: (node: Node, volume: Volume) => Promise<void>;
  /** Deletes what copying has left on the node that a volume came from. Never rejects. */
  readonly tidy: (from: Node, volume: Volume) => Promise<void>;
};

export type VolumeHostsInput = {
  readonly clusterId: string;
  readonly shell: (node: Node) => HostCommands;
  readonly stream: HostStream;
  readonly pipe: NodePipe;
};

export function createVolumeHosts({ clusterId, shell, stream, pipe }: VolumeHostsInput): VolumeHosts {
  const receiving = new Set<string>();
  const discard = async (node: Node, { id }: Volume): Promise<void> => {
    await drain(stream(node, discardArgv(incomingName(id)))).catch(() => undefined);
  };
  return {
    sizes: (node, names) => volumeSizes(shell(node), names),
    read: (node, { name }) => withEndOnSuccess(stream(node, exportArgv(name))),
    receive: async (node, volume, archive) => {
      if (receiving.has(volume.id))
        throw new DavitError("conflict", `cannot import ${volume.name}: somebody else is doing that`, {
          wayOut: "wait for its end",
        });
      receiving.add(volume.id);
      try {
        return Number(
          await textOf(stream(node, receiveArgv(incomingName(volume.id), clusterId, volume.name), archive)),
        );
      } catch (error) {
        await discard(node, volume);
        throw error;
      } finally {
        receiving.delete(volume.id);
      }
    },
    copy: async (from, to, { id, name }, isLast) => {
      const incoming = incomingName(id);
      const pass = { volume: name, work: workOf(id), isLast };
      const arrived = (): AsyncIterable<Uint8Array> => stream(to, listArgv(incoming, clusterId));
      await drain(stream(to, removeArgv(incoming, clusterId), stream(from, compareArgv(pass), arrived())));
      await pipe({ node: from, argv: sendArgv(pass) }, { node: to, argv: unpackArgv(incoming) });
      await drain(isLast ? stream(from, verifyArgv(pass), arrived()) : stream(from, arrivedArgv(pass.work)));
    },
    checkMove: (from, to, { name, labels }, transfer) =>
      checkMove({
        ...transfer,
        from: { name: from.name, shell: shell(from) },
        to: { name: to.name, shell: shell(to) },
        volume: name,
        labels,
      }),
    place: async (node, { id, name, labels }, how) => {
      const allLabels = { ...labels, "davit.cluster": clusterId };
      const argv = placeArgv({ ...how, incoming: incomingName(id), volume: name, labels: allLabels });
      return (await textOf(stream(node, argv))).trim() !== "";
    },
    // an upload in progress uses the same staging volume
    discard: async (node, volume) => (receiving.has(volume.id) ? undefined : await discard(node, volume)),
    tidy: (from, { id }) => drain(stream(from, forgetArgv(workOf(id)))).catch(() => undefined),
  };
}

/** Where a node keeps lists of a volume that moves away. */
function workOf(id: VolumeId): string {
  return `${STATE_DIR}/moves/${id}`;
}
