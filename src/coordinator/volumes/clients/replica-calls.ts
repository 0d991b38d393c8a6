// Defines the calls that keep a volume's second copy.

import type { VolumeId } from "#core/base/ids.ts";
import type { Node, Volume } from "#core/model/records.ts";

export type VolumeReplicaClient = {
  /**
   * Copies the changes since the last sync into the staging volume. The first sync copies everything. Returns false if
   * nothing had changed. `isPaused` means that the volume cannot change during the sync. The target node may already
   * have a volume with this name. With `avoidsHardLinks`, the staging volume shares no files with that volume.
   */
  readonly sync: (
    from: Node,
    to: Node,
    volume: Volume,
    isPaused: boolean,
    avoidsHardLinks?: boolean,
  ) => Promise<boolean>;
  /** Pauses the containers that use the volumes, for at most MAX_PAUSE_MS. */
  readonly pause: (from: Node, volumes: readonly Volume[]) => Promise<void>;
  /** Resumes the containers. Rejects if the pause of one of them ended before this call. */
  readonly resume: (from: Node, volumes: readonly Volume[]) => Promise<void>;
  /** Rejects unless the staging volume matches the source at the time of the pause. */
  readonly verify: (from: Node, to: Node, volume: Volume) => Promise<void>;
  /** Deletes an incomplete staging volume. Never rejects. */
  readonly discard: (to: Node, id: VolumeId) => Promise<void>;
};
