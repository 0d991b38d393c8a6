// Keeps a copy (replica) of a volume on a second node, by calling the volume operations of both nodes' agents. Each
// sync writes to a temporary staging volume, which then replaces the replica. If either agent is too old for these
// operations, the shell scripts in legacy/ are used instead.

import type { VolumeId } from "#core/base/ids.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { MAX_PAUSE_MS } from "#core/protocol/moment-calls.ts";
import type { PausedContainers } from "#core/protocol/volume-transfer-calls.ts";
import { type CopyJob, runPass, verifyCopy } from "./clients/copy-passes.ts";
import type { VolumeReplicaClient } from "./clients/replica-calls.ts";
import type { VolumeClientInput } from "./clients/volume-client.ts";
import { createLegacyReplicaClient } from "./legacy/replica-client.ts";

export function createVolumeReplicaClient(input: VolumeClientInput): VolumeReplicaClient {
  const { operations, supportsVolumeOperations } = input;
  const legacy = createLegacyReplicaClient(input, MAX_PAUSE_MS);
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
      if (![from, to].every(supportsVolumeOperations)) return await legacy.sync(from, to, volume, isPaused);
      const copy = { ...replicaCopyJob(from, to, volume), isReplica: !avoidsHardLinks };
      const { hasChanged, digest } = await runPass(input, copy, isPaused);
      digests.set(volume.id, digest);
      return hasChanged;
    },
    pause: async (from, volumes) => {
      if (!supportsVolumeOperations(from)) return await legacy.pause(from, volumes);
      const request = { volumes: namesOf(volumes), limitMs: MAX_PAUSE_MS };
      pausesByNode.set(from.id, await operations.call(from, "pauseUsers", request));
    },
    resume: async (from, volumes) => {
      if (!supportsVolumeOperations(from)) return await legacy.resume(from, volumes);
      const pause = pausesByNode.get(from.id);
      pausesByNode.delete(from.id);
      if (pause !== undefined) await operations.call(from, "resumeUsers", { ...pause, volumes: namesOf(volumes) });
    },
    verify: (from, to, volume) =>
      [from, to].every(supportsVolumeOperations)
        ? verifyCopy(input, replicaCopyJob(from, to, volume), digests.get(volume.id))
        : legacy.verify(from, to, volume),
    activate: legacy.activate,
    discard: async (to, id) => {
      digests.delete(id);
      if (!supportsVolumeOperations(to)) return await legacy.discard(to, id);
      await operations.call(to, "discardStaging", { staging: stagingName("copying", id) }).catch(() => undefined);
    },
  };
}

function replicaCopyJob(from: Node, to: Node, { id, name }: Volume): CopyJob {
  return { from, to, names: { volume: name, staging: stagingName("copying", id) }, isReplica: true };
}
