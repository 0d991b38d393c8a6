// Runs the commands on nodes that keep a replica of a volume on a second node. The commands run through the agents.

import type { VolumeId } from "../../core/model/ids.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import {
  compareCopyArgv,
  type CopyPlaces,
  goneArgv,
  growArgv,
  growingName,
  keepSinceArgv,
  listCopyArgv,
  pauseArgv,
  resumeArgv,
  sinceArgv,
  verifyCopyArgv,
} from "../../ssh/copy-scripts.ts";
import { STATE_DIR } from "../../ssh/paths.ts";
import { discardArgv, placeArgv, removeArgv, sendArgv, unpackArgv } from "../../ssh/volume-scripts.ts";
import { drain } from "../agent-client/host-stream.ts";
import type { VolumeHostsInput } from "./volume-hosts.ts";

/** The longest time that a service is paused for a replica sync. */
const MAX_PAUSE_S = 10;

export type CopyHosts = {
  /**
   * Copies the changes since the last sync into the staging volume, or everything the first time. Returns false if
   * nothing had changed. `isPaused` means that the volume cannot change during the sync.
   */
  readonly follow: (from: Node, to: Node, volume: Volume, isPaused: boolean) => Promise<boolean>;
  /** Pauses the containers that use the volumes, for at most MAX_PAUSE_S seconds. */
  readonly pause: (from: Node, volumes: readonly Volume[]) => Promise<void>;
  /** Resumes the containers. Rejects if one of them was already running again. */
  readonly resume: (from: Node, volumes: readonly Volume[]) => Promise<void>;
  /** Rejects unless the staging volume matches the source at the time of the pause. */
  readonly verify: (from: Node, to: Node, volume: Volume) => Promise<void>;
  /** Replaces the replica with the staging volume, if one exists. */
  readonly place: (
    to: Node,
    volume: Volume,
    how: { readonly transferId: string; readonly replaces: boolean },
  ) => Promise<void>;
  /** Deletes an incomplete staging volume. Never rejects. */
  readonly discard: (to: Node, id: VolumeId) => Promise<void>;
};

export function createCopyHosts({ clusterId, stream, pipe }: Omit<VolumeHostsInput, "shell">): CopyHosts {
  const listed = (to: Node, volume: Volume): AsyncIterable<Uint8Array> => stream(to, listCopyArgv(placesOf(volume)));
  return {
    follow: async (from, to, volume, isPaused) => {
      const work = workOf(volume.id);
      const places = placesOf(volume);
      const pass = { volume: volume.name, work, nodeId: from.id, isPaused };
      const changed = await textOf(stream(from, compareCopyArgv(pass), listed(to, volume)));
      if (Number(changed) === 0) return false;
      await drain(stream(to, growArgv(places, clusterId)));
      await drain(stream(to, removeArgv(places.growing, clusterId), stream(from, goneArgv(work))));
      const send = sendArgv({ volume: volume.name, work, isLast: isPaused });
      await pipe({ node: from, argv: send }, { node: to, argv: unpackArgv(places.growing) });
      await drain(stream(to, keepSinceArgv(places.growing), stream(from, sinceArgv(work, from.id))));
      return true;
    },
    pause: (from, volumes) => drain(stream(from, pauseArgv(pausedOf(volumes), MAX_PAUSE_S, namesOf(volumes)))),
    resume: (from, volumes) => drain(stream(from, resumeArgv(pausedOf(volumes), namesOf(volumes)))),
    verify: (from, to, volume) => drain(stream(from, verifyCopyArgv(workOf(volume.id)), listed(to, volume))),
    place: async (to, volume, how) => {
      const labels = { ...volume.labels, "davit.cluster": clusterId };
      const placing = { ...how, incoming: growingName(volume.id), volume: volume.name, labels, isOptional: true };
      await drain(stream(to, placeArgv(placing)));
    },
    discard: (to, id) => drain(stream(to, discardArgv(growingName(id)))).catch(() => undefined),
  };
}

function placesOf({ id, name }: Volume): CopyPlaces {
  return { growing: growingName(id), volume: name };
}

/** Returns the directory in which a node keeps the file lists of a replicated volume. */
function workOf(id: VolumeId): string {
  return `${STATE_DIR}/copies/${id}`;
}

/** Returns the directory in which a node records the paused containers of volumes that are replicated together. */
function pausedOf([first]: readonly Volume[]): string {
  return `${STATE_DIR}/copies/${first?.id ?? "none"}`;
}

function namesOf(volumes: readonly Volume[]): readonly string[] {
  return volumes.map(({ name }) => name);
}

async function textOf(output: AsyncIterable<Uint8Array>): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const bytes of output) text += decoder.decode(bytes, { stream: true });
  return text;
}
