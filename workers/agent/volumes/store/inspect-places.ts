// Looks into host folders and Docker volumes: whether they have files, which directory they are, and who else writes
// there.

import { isWithin } from "#core/facts/volumes/host-folders.ts";
import { boundPathOf } from "#core/facts/volumes/known-folders.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { unmanagedNamesOf } from "../base/check-containers.ts";
import type { FolderFacts } from "../base/inspect-folder.ts";
import type { Mounts } from "../base/known-mounts.ts";

export class PlaceInspector {
  readonly #volumes: Pick<EngineVolumes, "inspect" | "containersUsing" | "containersWriting">;
  readonly #mounts: Mounts;
  /** A file server that hangs must block one thread, and not another one with each request. */
  readonly #looks = new Map<string, Promise<FolderFacts>>();

  constructor(volumes: Pick<EngineVolumes, "inspect" | "containersUsing" | "containersWriting">, mounts: Mounts) {
    this.#mounts = mounts;
    this.#volumes = volumes;
  }

  /** `source` is a host's path, or a volume's name. Finding the writers takes calls to Docker. */
  async inspect(source: string, withWriters: boolean): Promise<PlaceFacts> {
    const volume = isHostPath(source) ? undefined : await this.#volumes.inspect(source);
    const path = isHostPath(source) ? source : volume && (boundPathOf(volume.options) ?? volume.path);
    if (path === undefined) return { hasFiles: false, writers: [] };
    const look = this.#looks.get(path) ?? this.#mounts.watch(path).finally(() => this.#looks.delete(path));
    this.#looks.set(path, look);
    return { ...(await look), writers: withWriters ? await this.#writersOf(source, path) : [] };
  }

  /** A container that mounts a parent, as a file manager does, is no writer of this data. */
  async #writersOf(source: string, path: string): Promise<readonly string[]> {
    const ofVolume = isHostPath(source) ? [] : await this.#volumes.containersUsing(source);
    return unmanagedNamesOf([
      ...ofVolume.filter(({ mounts }) => mounts?.some(({ volume, isReadOnly }) => volume === source && !isReadOnly)),
      ...(await this.#volumes.containersWriting((other) => isWithin(other, path))),
    ]);
  }
}
