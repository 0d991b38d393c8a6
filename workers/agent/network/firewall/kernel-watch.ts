// Watches the kernel for changes that affect davit's firewall rules: a ruleset flush, a firewall reload, Docker
// recreating its chains, or a container joining the bridge. Each watcher reads one monitor process, which needs no
// processor time while idle. A watcher only signals that a check is needed, not what changed.

import { backoffMs } from "#core/base/backoff.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { type ForeignEdits, MARKER_TABLE } from "./foreign-edits.ts";
import { type MonitorCommand, MonitorPrograms } from "./monitor-programs.ts";
import { FIREWALL_TABLE } from "./names.ts";

/**
 * Events arrive in bursts, so `onChange` is called only after this long without a new event. If events keep arriving,
 * it is called `MAX_DELAY_MS` after the first one.
 */
const DEBOUNCE_MS = 100;
const MAX_DELAY_MS = 500;
/**
 * Delay before restarting a monitor that exited, for example because a burst of events overflowed its buffer. It grows
 * while the monitor exits without any output, because each restart causes a check of the network.
 */
const RESTART_DELAY_MS = 1_000;

/** A command that prints one line per change, and a filter for the relevant lines. */
export type Monitor = {
  readonly argv: MonitorCommand;
  /** Called once for each line, in order. */
  readonly isRelevant: (line: string) => boolean;
  /** Selects the lines that increase `changeCount`. Counting a line does not trigger a check. Default: all lines. */
  readonly isCounted?: (line: string) => boolean;
};

/** Prints all changes to nftables. The firewall and the mesh read the same process. */
export const NFT_MONITOR: MonitorCommand = ["nft", "monitor"];

const RULE_CHANGE_PATTERN = new RegExp(
  `^delete table ${FIREWALL_TABLE}\\b|^(add|delete) (table|chain|rule) \\S+ filter\\b.*DOCKER|^delete table|docker-bridges`,
);

/** Matches comments, and changes to the content of davit's own tables. */
const OWN_CHANGE_PATTERN = /^#|^\w+ (?!table )\w+ \w+ davit(_\w+)? /;

/** Matches changes that may have removed davit's rules, and counts all changes to the rules of other programs. */
export function ruleMonitor(foreignEdits: ForeignEdits): Monitor {
  const isMarker = (line: string): boolean => line.includes(MARKER_TABLE);
  return {
    argv: NFT_MONITOR,
    isRelevant: (line) => foreignEdits.read(line) || (RULE_CHANGE_PATTERN.test(line) && !isMarker(line)),
    isCounted: (line) => !OWN_CHANGE_PATTERN.test(line) && !isMarker(line),
  };
}

const BRIDGE_CHANGE_PATTERN = new RegExp(`^(Deleted )?\\d+: ${BRIDGE}: |^\\d+: .* master ${BRIDGE} `);

/**
 * Matches when the containers' bridge or one of its ports is added or changed, and when the bridge is deleted. A
 * removed port needs no action, because an interface's settings are removed with it.
 */
export const BRIDGE_MONITOR: Monitor = {
  argv: ["ip", "monitor", "link"],
  isRelevant: (line) => BRIDGE_CHANGE_PATTERN.test(line),
};

export class KernelWatch {
  readonly #monitor: Monitor;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #programs: MonitorPrograms;
  /** Set while the monitor runs. */
  #stopListening: (() => void) | undefined;
  #timer: Timer | undefined;
  /** Time (since boot) of the first change that has not been reported yet. */
  #pendingSinceMs: number | undefined;
  #isClosed = false;
  #changeCount = 0;
  #exitsSinceOutput = 0;

  constructor(monitor: Monitor, clock: Clock, onChange: () => void, programs = new MonitorPrograms()) {
    this.#monitor = monitor;
    this.#clock = clock;
    this.#onChange = onChange;
    this.#programs = programs;
  }

  /** Increases with each change, and when changes may have been missed. Undefined while the monitor does not run. */
  get changeCount(): number | undefined {
    return this.#stopListening === undefined ? undefined : this.#changeCount;
  }

  start(): void {
    if (this.#stopListening !== undefined || this.#isClosed) return;
    this.#changeCount += 1;
    this.#stopListening = this.#programs.listen(this.#monitor.argv, {
      onLines: (lines) => {
        this.#exitsSinceOutput = 0;
        if (lines.some(this.#monitor.isCounted ?? (() => true))) this.#changeCount += 1;
        if (lines.filter(this.#monitor.isRelevant).length > 0) this.#debounce();
      },
      onExit: () => {
        this.#stopListening = undefined;
        this.#notifyAfter(backoffMs(RESTART_DELAY_MS, ++this.#exitsSinceOutput));
      },
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  #debounce(): void {
    const nowMs = this.#clock.bootMs();
    this.#pendingSinceMs ??= nowMs;
    this.#notifyAfter(Math.min(DEBOUNCE_MS, Math.max(0, this.#pendingSinceMs + MAX_DELAY_MS - nowMs)));
  }

  #notifyAfter(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(delayMs, () => {
      this.#pendingSinceMs = undefined;
      this.start();
      this.#onChange();
    });
  }
}
