// Tells whether a task has written to the volume of a `./file` or `./folder`, and gives the volume the files of the task
// that starts. The node merges them just before the start, so it also sees what a task wrote as it stopped.

import { QueuesByKey } from "#core/base/queues-by-key.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { CheckFilesRequest, CheckFilesResponse } from "#core/protocol/volume-store-calls.ts";
import type { FolderListing } from "#images/list-folder.ts";
import type { Clock } from "#ports/clock.ts";
import { type EngineVolumes, isInDockerFolder } from "#ports/engine-volumes.ts";

/** Writes the files that the assignment names to an empty directory. */
export type WriteFiles = (volume: VolumeAssignment, path: string) => Promise<void>;

/** Lets a merge unpack only those files of a large folder that it needs. */
type StoredFolders = {
  readonly listFiles: (reference: string) => Promise<FolderListing>;
  readonly fillVolume: (reference: string, path: string, only?: ReadonlySet<string>) => Promise<void>;
};

export class SentFilesStore {
  readonly #volumes: Pick<EngineVolumes, "inspect">;
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #folders: (() => StoredFolders) | undefined;
  readonly #queues = new QueuesByKey(() => new SerialQueue());
  /** The fingerprint that each volume had when it last had sent files. While that stays, no file is read again. */
  readonly #fingerprints = new Map<string, string>();

  constructor(volumes: Pick<EngineVolumes, "inspect">, clock: Pick<Clock, "nowMs">, folders?: () => StoredFolders) {
    this.#folders = folders;
    this.#volumes = volumes;
    this.#clock = clock;
  }

  check({ volume, known }: CheckFilesRequest): Promise<CheckFilesResponse> {
    return this.#queues.run(volume, async () => {
      const lastFingerprint = this.#fingerprints.get(volume);
      this.#fingerprints.delete(volume);
      const path = await this.#pathOf(volume);
      if (path === undefined) return {};
      // Loaded on demand, so that an idle agent stays small.
      const { fingerprintOf, readContent } = await import("./read-volume.ts");
      const fingerprint = await fingerprintOf(path, known, this.#clock.nowMs());
      const isUnchanged = fingerprint !== undefined && fingerprint === lastFingerprint;
      const content = isUnchanged ? "sent" : await readContent(path, known);
      if (content === "sent" && fingerprint !== undefined) this.#fingerprints.set(volume, fingerprint);
      return content === undefined ? {} : { content };
    });
  }

  /** Call it before a task's container starts. */
  async putInPlace(volumes: readonly VolumeAssignment[], writeFiles: WriteFiles): Promise<void> {
    for (const volume of volumes) {
      const { name, wantedFiles, image } = volume;
      if (wantedFiles === undefined) continue;
      await this.#queues.run(name, async () => {
        const path = await this.#pathOf(name);
        if (path === undefined) return;
        const { replaceSentFiles, unpackedAtOnce } = await import("./replace-files.ts");
        const folders = this.#folders?.();
        await replaceSentFiles(path, wantedFiles, async (staging) =>
          image === undefined || folders === undefined
            ? await unpackedAtOnce(staging, () => writeFiles(volume, staging))
            : { ...(await folders.listFiles(image)), unpack: (only) => folders.fillVolume(image, staging, only) },
        );
      });
    }
  }

  async #pathOf(name: string): Promise<string | undefined> {
    const volume = await this.#volumes.inspect(name);
    return volume !== undefined && isInDockerFolder(volume) ? volume.path : undefined;
  }
}
