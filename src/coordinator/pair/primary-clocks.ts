// Remembers how the primary's clock relates to the standby's, so that stored timers continue after a takeover. The
// comparisons are also saved in a file, because the standby may restart after it has last heard the primary.

import type { Change } from "#core/model/records.ts";
import { findCluster, type State } from "#core/model/world.ts";
import { type ClockComparison, haveSameOffsets, takeoverClockChanges } from "#core/plan/clock-jumps.ts";
import type { PairContext } from "./context.ts";

const CLOCKS_FILE = "clocks.json";
/** A primary that has rebooted sends heartbeats before its first commit, so the data may be from an earlier boot. */
const KEPT_BOOTS = 8;

export class PrimaryClocks {
  readonly #context: PairContext;
  #latest: ClockComparison | undefined;
  #saved: ClockComparison | undefined;
  #isSaving = false;

  constructor(context: PairContext) {
    this.#context = context;
  }

  get heardAtBootMs(): number | undefined {
    return this.#latest?.own.bootMs;
  }

  /** Records the reading in a heartbeat, and does not wait for the disk. A later heartbeat repeats a failed write. */
  record(primary: ClockComparison["primary"]): void {
    const { clock, localData } = this.#context;
    const latest = { primary, own: { bootId: clock.bootId(), wallMs: clock.nowMs(), bootMs: clock.bootMs() } };
    this.#latest = latest;
    const isSaved = this.#saved !== undefined && haveSameOffsets(this.#saved, latest);
    if (isSaved || this.#isSaving || localData.diskError !== undefined) return;
    this.#isSaving = true;
    void this.#save(latest)
      .catch(() => undefined)
      .then(() => (this.#isSaving = false));
  }

  /** Returns the changes that convert the stored timers from the previous primary's clock to this machine's. */
  async takeoverChanges(state: State): Promise<readonly Change[]> {
    const saved = findCluster(state)?.clock?.bootId === this.#context.clock.bootId() ? [] : await this.#read();
    return takeoverClockChanges(state, this.#latest === undefined ? saved : [this.#latest, ...saved]);
  }

  async #save(latest: ClockComparison): Promise<void> {
    const earlier = (await this.#read()).filter(({ primary }) => primary.bootId !== latest.primary.bootId);
    const text = JSON.stringify([latest, ...earlier].slice(0, KEPT_BOOTS));
    await this.#context.localData.store.writeFile(CLOCKS_FILE, text);
    this.#saved = latest;
  }

  /** A damaged file must not prevent a takeover. */
  async #read(): Promise<readonly ClockComparison[]> {
    try {
      const text = await this.#context.localData.store.readFile(CLOCKS_FILE);
      return (JSON.parse(text ?? "[]") as readonly ClockComparison[]).filter(({ primary, own }) =>
        [primary.bootMs, own.bootMs, own.wallMs].every(Number.isFinite),
      );
    } catch {
      return [];
    }
  }
}
