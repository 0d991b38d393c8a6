// Records the log of a simulation. A hash covers all lines, and the last lines are kept to explain a violation.

import type { Log, LogFields } from "#ports/log.ts";
import type { Scheduler } from "./scheduler.ts";

const KEPT_LINES = 120;

export class Journal {
  readonly #scheduler: Scheduler;
  readonly #isKept: boolean;
  readonly #lines: string[] = [];
  /** Called for each error that a process logs. */
  onError: (who: string, message: string, fields?: LogFields) => void = () => {};
  #high = 0;
  #low = 0;

  /** With `isKept`, all lines are kept instead of only the last ones. */
  constructor(scheduler: Scheduler, isKept: boolean) {
    this.#scheduler = scheduler;
    this.#isKept = isKept;
  }

  /** A 64-bit hash of all lines so far, in hex. */
  get hash(): string {
    return this.#high.toString(16).padStart(8, "0") + this.#low.toString(16).padStart(8, "0");
  }

  get lines(): readonly string[] {
    return this.#isKept ? this.#lines : this.#lines.slice(-KEPT_LINES);
  }

  /** Appends a line with the time, the source and the message. */
  write(who: string, what: string): void {
    const line = `${(this.#scheduler.nowMs / 1_000).toFixed(3).padStart(9)} ${who}: ${what}`;
    this.#high = Bun.hash.murmur32v3(line, this.#high);
    this.#low = Bun.hash.crc32(line, this.#low);
    this.#lines.push(line);
    if (!this.#isKept && this.#lines.length > 2 * KEPT_LINES) this.#lines.splice(0, KEPT_LINES);
  }

  /** Returns the logger for a process. Debug lines are dropped. */
  logOf(who: string): Log {
    const write = (level: string) => (message: string, fields?: LogFields) =>
      this.write(who, fields === undefined ? `${level}${message}` : `${level}${message} ${JSON.stringify(fields)}`);
    const log: Log = {
      debug: () => {},
      info: write(""),
      warn: write("WARN "),
      error: (message, fields) => {
        write("ERROR ")(message, fields);
        this.onError(who, message, fields);
      },
      with: () => log,
    };
    return log;
  }
}
