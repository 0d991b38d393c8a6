// Remembers how far the downloads of images have come, so that their tasks can show it. Each change is sent to the
// coordinator, so a download is noted only at intervals, and a quick one never.

import type { Clock } from "#ports/clock.ts";
import type { DownloadProgress } from "#ports/container-engine.ts";

export const PROGRESS_INTERVAL_MS = 5_000;

export class SlowDownloads {
  readonly #clock: Pick<Clock, "bootMs">;
  readonly #onChange: () => void;
  readonly #progressByImage = new Map<string, DownloadProgress>();

  constructor(clock: Pick<Clock, "bootMs">, onChange: () => void) {
    this.#clock = clock;
    this.#onChange = onChange;
  }

  get progressByImage(): ReadonlyMap<string, DownloadProgress> {
    return this.#progressByImage;
  }

  /** Runs `download`, and notes the progress that it reports until it ends. */
  async track(
    image: string,
    download: (onProgress: (progress: DownloadProgress) => void) => Promise<void>,
  ): Promise<void> {
    let notedAtMs = this.#clock.bootMs();
    try {
      await download((progress) => {
        if (this.#clock.bootMs() - notedAtMs < PROGRESS_INTERVAL_MS) return;
        notedAtMs = this.#clock.bootMs();
        this.#progressByImage.set(image, progress);
        this.#onChange();
      });
    } finally {
      this.#progressByImage.delete(image);
    }
  }
}
