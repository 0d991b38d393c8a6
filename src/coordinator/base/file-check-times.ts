// Remembers when the sent files of each volume were last checked for writes. The times are not stored, because an idle
// cluster would then write all the time. So after a start they are unknown, except that a standby knows until when its
// primary was at work.

import type { VolumeId } from "#core/base/ids.ts";
import type { State } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";

export class FileCheckTimes {
  readonly #clock: Pick<Clock, "bootMs">;
  readonly #primaryHeardAtBootMs: number;
  readonly #checkedAtBootMs = new Map<VolumeId, number>();

  constructor(clock: Pick<Clock, "bootMs">, primaryHeardAtBootMs = -Infinity) {
    this.#clock = clock;
    this.#primaryHeardAtBootMs = primaryHeardAtBootMs;
  }

  readonly ageMs = (id: VolumeId): number =>
    this.#clock.bootMs() - (this.#checkedAtBootMs.get(id) ?? this.#primaryHeardAtBootMs);

  note(state: State, id: VolumeId): void {
    for (const other of this.#checkedAtBootMs.keys()) if (!state.volume.has(other)) this.#checkedAtBootMs.delete(other);
    this.#checkedAtBootMs.set(id, this.#clock.bootMs());
  }
}
