// Keeps a copy (replica) of a volume on a second node, by calling the volume operations of both nodes' agents. Each
// sync writes to a temporary staging volume, which then replaces the replica.

import type { VolumeId } from "#core/base/ids.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { MAX_PAUSE_MS } from "#core/protocol/moment-calls.ts";
import type { PausedContainers } from "#core/protocol/volume-transfer-calls.ts";
import { type CopyTransports, type CopyJob, runPass, verifyCopy } from "./clients/copy-passes.ts";
import type { VolumeReplicaClient } from "./clients/replica-calls.ts";

export function createVolumeReplicaClient(input: CopyTransports): VolumeReplicaClient {
  const { operations } = input;
  /** The digest of each volume after its last sync, until its copy ends. `verify` compares the copy with it. */
  const digests = new Map<VolumeId, string>();
  /**
   * The current pause of each source node. One per node is enough, because a node is the source of only one sync at a
   * time.
   */
  const pausesByNode = new Map<string, PausedContainers>();
  const namesOf = (volumes: readonly Volume[]): readonly string[] => volumes.map(({ name }) => name);
  return {
    sync: async (from, to, volume, isPaused, avoidsHardLinks = false) => {
      const copy = { ...replicaCopyJob(from, to, volume), isReplica: !avoidsHardLinks };
      const { hasChanged, digest } = await runPass(input, copy, isPaused);
      digests.set(volume.id, digest);
      return hasChanged;
    },
    pause: async (from, volumes) => {
      const request = { volumes: namesOf(volumes), limitMs: MAX_PAUSE_MS };
      pausesByNode.set(from.id, await operations.call(from, "pauseUsers", request));
    },
    resume: async (from, volumes) => {
      const pause = pausesByNode.get(from.id);
      pausesByNode.delete(from.id);
      if (pause !== undefined) await operations.call(from, "resumeUsers", { ...pause, volumes: namesOf(volumes) });
    },
    verify: (from, to, volume) => verifyCopy(input, replicaCopyJob(from, to, volume), digests.get(volume.id)),
    discard: async (to, id) => {
      digests.delete(id);
      await operations.call(to, "discardStaging", { staging: stagingName("copying", id) }).catch(() => undefined);
    },
  };
}

function replicaCopyJob(from: Node, to: Node, { id, name }: Volume): CopyJob {
  return { from, to, names: { volume: name, staging: stagingName("copying", id) }, isReplica: true };
}
