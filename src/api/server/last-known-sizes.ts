// Answers with the sizes that were measured last if measuring is slow, as it is for volumes with many files. That is only
// for lists. Whatever deletes data measures it again.

import type { VolumeSizeView } from "#contract/volumes/volumes.ts";
import type { Clock } from "#ports/clock.ts";
import { answerWithin } from "../backend/answer-within.ts";

/** A list waits this long for new sizes. If the last ones took longer, it does not wait at all. */
const MAX_WAIT_MS = 200;

type Sizes = readonly VolumeSizeView[];
type Known = { readonly places: string; readonly sizes: Sizes; readonly wasSlow: boolean };

export class LastKnownSizes {
  readonly #clock: Pick<Clock, "after" | "nowMs">;
  /** By caller, because a confined token sees fewer volumes. */
  readonly #known = new Map<string, Known>();

  constructor(clock: Pick<Clock, "after" | "nowMs">) {
    this.#clock = clock;
  }

  /** `places` must change with the volumes, with their nodes, and when one of these is lost. */
  async read(caller: string, places: string, measure: () => Promise<Sizes>): Promise<Sizes> {
    const known = this.#known.get(caller);
    const measured = this.#measure(caller, places, measure);
    if (known?.places !== places) return await measured;
    const latest = measured.catch(() => known.sizes);
    return known.wasSlow ? known.sizes : await answerWithin(this.#clock, MAX_WAIT_MS, latest, known.sizes);
  }

  async #measure(caller: string, places: string, measure: () => Promise<Sizes>): Promise<Sizes> {
    const startedMs = this.#clock.nowMs();
    const sizes = await measure();
    const measuredAt = new Date(startedMs).toISOString();
    const kept = sizes.map(({ isCoveredByCurrentData: _isCovered, ...size }) => ({ ...size, measuredAt }));
    this.#known.set(caller, { places, sizes: kept, wasSlow: this.#clock.nowMs() - startedMs > MAX_WAIT_MS });
    return sizes;
  }
}
