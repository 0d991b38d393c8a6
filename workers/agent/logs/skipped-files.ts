// Finds out when Docker leaves out lines of a log that is being followed. If its reader is too slow, Docker skips whole
// files of the json-file driver, and says nothing. So the time of each file's first line is noted, and must come by.

import { stat } from "node:fs/promises";
import { toLogTime } from "#core/logs/line-filter.ts";
import type { Clock } from "#ports/clock.ts";
import { Loop } from "#ports/loop.ts";
import { readFirstTime } from "./json-log-files.ts";

/** A file of 10 MB lasts this long at 40 MB a second. A faster writer makes Docker skip several in a row. */
const LOOK_MS = 250;
/** Lines of standard output and standard error can swap places within this time. */
const DISORDER_MS = 10;

/** The times of the lines before and after the missing ones. */
export type LogGap = { readonly after: string; readonly before: string };

export class SkippedFiles implements Disposable {
  readonly #logPath: string;
  readonly #loop: Loop;
  #firstTimes: readonly string[] = [];
  #inode: number | undefined;
  #lastTime: string | undefined;

  constructor(clock: Clock, logPath: string) {
    this.#logPath = logPath;
    // The file is gone for a moment at each rotation.
    this.#loop = new Loop({ clock, run: () => this.look(), onError: () => undefined, retryMs: LOOK_MS });
    this.#loop.wake();
  }

  /** Resolves with the time until the next look. */
  async look(): Promise<number> {
    const { ino } = await stat(this.#logPath);
    const time = ino === this.#inode ? undefined : await readFirstTime(this.#logPath);
    if (time !== undefined) [this.#inode, this.#firstTimes] = [ino, [...this.#firstTimes, time]];
    return LOOK_MS;
  }

  /** Call it with the time of each line that Docker sends. */
  gapBefore(at: string): LogGap | undefined {
    if (Number.isNaN(Date.parse(at))) return undefined;
    const [after, before] = [this.#lastTime, toLogTime(at)];
    this.#lastTime = before;
    if (after === undefined || Date.parse(before) - Date.parse(after) < DISORDER_MS) return undefined;
    const isSkipped = this.#firstTimes.some((time) => after < time && time < before);
    this.#firstTimes = this.#firstTimes.filter((time) => time > before);
    return isSkipped ? { after, before } : undefined;
  }

  [Symbol.dispose](): void {
    this.#loop.stop();
  }
}
