// Replicates a volume to a second node with shell scripts. Used when one of the two nodes runs the agent of davit
// 0.2.0. `stream` runs a command on one node, and `pipe` connects commands on two nodes.

import type { VolumeId } from "#core/base/ids.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { STATE_DIR } from "#ssh/base/paths.ts";
import { discardOutput } from "../../agent-client/host-stream.ts";
import type { VolumeReplicaClient } from "../clients/replica-calls.ts";
import type { VolumeClientInput } from "../clients/volume-client.ts";
import {
  compareReplicaArgv,
  type ReplicaVolumes,
  deletedFilesArgv,
  createStagingArgv,
  stagingVolumeName,
  saveSyncTimeArgv,
  listReplicaArgv,
  pauseArgv,
  resumeArgv,
  syncTimeArgv,
  verifyReplicaArgv,
} from "./replica-scripts.ts";
import { discardIncomingArgv, swapInArgv, removeFilesArgv, sendArgv, unpackArgv } from "./volume-scripts.ts";

export function createLegacyReplicaClient(
  { clusterId, stream, pipe }: Pick<VolumeClientInput, "clusterId" | "stream" | "pipe">,
  maxPauseMs: number,
): VolumeReplicaClient {
  const listReplica = (to: Node, volume: Volume): AsyncIterable<Uint8Array> =>
    stream(to, listReplicaArgv(volumeNamesOf(volume)));
  return {
    sync: async (from, to, volume, areContainersPaused) => {
      const workDir = workDirOf(volume.id);
      const volumeNames = volumeNamesOf(volume);
      const syncOptions = { volume: volume.name, workDir, sourceNodeId: from.id, isPaused: areContainersPaused };
      const changeCount = await readText(stream(from, compareReplicaArgv(syncOptions), listReplica(to, volume)));
      if (Number(changeCount) === 0) return false;
      await discardOutput(stream(to, createStagingArgv(volumeNames, clusterId)));
      await discardOutput(
        stream(to, removeFilesArgv(volumeNames.staging, clusterId), stream(from, deletedFilesArgv(workDir))),
      );
      const send = sendArgv({ volume: volume.name, workDir, isFinalPass: areContainersPaused });
      await pipe({ node: from, argv: send }, { node: to, argv: unpackArgv(volumeNames.staging) });
      await discardOutput(
        stream(to, saveSyncTimeArgv(volumeNames.staging), stream(from, syncTimeArgv(workDir, from.id))),
      );
      return true;
    },
    pause: (from, volumes) =>
      discardOutput(stream(from, pauseArgv(pauseStateDirOf(volumes), maxPauseMs / 1_000, namesOf(volumes)))),
    resume: (from, volumes) => discardOutput(stream(from, resumeArgv(pauseStateDirOf(volumes), namesOf(volumes)))),
    verify: (from, to, volume) =>
      discardOutput(stream(from, verifyReplicaArgv(workDirOf(volume.id)), listReplica(to, volume))),
    activate: async (to, volume, options) => {
      const labels = { ...volume.labels, "davit.cluster": clusterId };
      const swapOptions = {
        ...options,
        incoming: stagingVolumeName(volume.id),
        volume: volume.name,
        labels,
        skipIfIncomingMissing: true,
      };
      await discardOutput(stream(to, swapInArgv(swapOptions)));
    },
    discard: (to, id) => discardOutput(stream(to, discardIncomingArgv(stagingVolumeName(id)))).catch(() => undefined),
  };
}

function volumeNamesOf({ id, name }: Volume): ReplicaVolumes {
  return { staging: stagingVolumeName(id), volume: name };
}

/** Returns the directory in which a node keeps the file lists of a replicated volume. */
function workDirOf(id: VolumeId): string {
  return `${STATE_DIR}/copies/${id}`;
}

/**
 * Returns the directory in which a node records the containers that it has paused. Volumes that are replicated together
 * share one directory.
 */
function pauseStateDirOf([first]: readonly Volume[]): string {
  return `${STATE_DIR}/copies/${first?.id ?? "none"}`;
}

function namesOf(volumes: readonly Volume[]): readonly string[] {
  return volumes.map(({ name }) => name);
}

async function readText(output: AsyncIterable<Uint8Array>): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const bytes of output) text += decoder.decode(bytes, { stream: true });
  return text;
}
