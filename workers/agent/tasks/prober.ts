// Schedules the health probes of containers and derives a verdict (healthy or not) from their results. A new container
// also gets early probes at growing intervals, so a fast service becomes ready without waiting for its first regular
// probe. Early probes can make a container healthy sooner, but not unhealthy sooner. Early failures of network probes
// are ignored. Command probes count at most one failure per interval, as in Docker, so a slow-starting database still
// gets its full time. A listen probe, which checks for listening ports, ends once it has a verdict.

import type { Clock, Timer } from "../../../src/ports/clock.ts";
import type { AgentCheck, ProbeTarget, HealthVerdict } from "../plan/types.ts";

/**
 * The schedule of early probes. The first runs after `firstMs`. Each further delay is a fraction (`share`) of the
 * container's age. Network probes are cheap, so they repeat after 25% of the age. Command probes start a process, so
 * they repeat less often.
 */
const EARLY_PROBE_SCHEDULE = {
  network: { firstMs: 10, share: 0.25 },
  process: { firstMs: 50, share: 1 },
} as const;
/** The maximum length of the probe output that is kept. */
export const MAX_PROBE_OUTPUT_CHARS = 4 * 1024;

/**
 * The result of one probe. `answer` is its output or error. A failure is ignored until the container is `graceMs` old;
 * the default is the health check's start period.
 */
export type ProbeResult = {
  readonly ok: boolean;
  readonly answer: string;
  readonly graceMs?: number;
  /** The probe could not run because Docker does not respond. The result is ignored. */
  readonly isSkipped?: true;
};

/** Runs one probe and never rejects. The result's `answer` holds the response or the error. */
export interface ProbeRunner {
  probe(target: ProbeTarget): Promise<ProbeResult>;
}

/** The probing state of one container. `sinceMs` is when probing began; the container's age is counted from then. */
type Watch = {
  readonly target: ProbeTarget;
  readonly sinceMs: number;
  timer: Timer;
  failures: number;
  /** The container's age at the last failure that counted. */
  failedAtAgeMs: number;
  hasSucceeded: boolean;
};

export class Prober {
  readonly #runner: ProbeRunner;
  readonly #clock: Clock;
  readonly #onVerdict: () => void;
  readonly #watches = new Map<string, Watch>();
  readonly #verdicts = new Map<string, HealthVerdict>();

  constructor(runner: ProbeRunner, clock: Clock, onVerdict: () => void) {
    this.#runner = runner;
    this.#clock = clock;
    this.#onVerdict = onVerdict;
  }

  /** The verdicts by container ID. A container without an entry has no verdict yet. */
  get verdicts(): ReadonlyMap<string, HealthVerdict> {
    return this.#verdicts;
  }

  /** Starts probing these targets and stops probing all others. */
  sync(targets: readonly ProbeTarget[]): void {
    const targetsById = new Map(targets.map((target) => [target.containerId, target]));
    for (const [id, watch] of this.#watches) {
      if (isSameProcess(watch.target, targetsById.get(id))) continue;
      watch.timer.cancel();
      this.#watches.delete(id);
      this.#verdicts.delete(id);
    }
    for (const target of targets) if (!this.#watches.has(target.containerId)) this.#startWatch(target);
  }

  #startWatch(target: ProbeTarget): void {
    const id = target.containerId;
    const timer = this.#clock.after(earlyScheduleOf(target).firstMs, () => void this.#runProbe(id));
    this.#watches.set(id, {
      target,
      sinceMs: this.#clock.bootMs(),
      timer,
      failures: 0,
      failedAtAgeMs: 0,
      hasSucceeded: false,
    });
  }

  async #runProbe(id: string): Promise<void> {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    const result = await this.#runner.probe(watch.target);
    // The watch may have been stopped or replaced while the probe ran.
    if (this.#watches.get(id) !== watch) return;
    const wasHealthy = this.#verdicts.get(id)?.healthy;
    this.#recordResult(watch, result);
    const isDecided = watch.target.health.probe.kind === "listen" && this.#verdicts.has(id);
    if (!isDecided) watch.timer = this.#clock.after(this.#nextDelayMs(watch), () => void this.#runProbe(id));
    if (this.#verdicts.get(id)?.healthy !== wasHealthy) this.#onVerdict();
  }

  #recordResult(watch: Watch, result: ProbeResult): void {
    const { health, containerId } = watch.target;
    if (result.isSkipped === true) return;
    if (result.ok) {
      watch.failures = 0;
      watch.hasSucceeded = true;
      this.#verdicts.set(containerId, { healthy: true, answer: "" });
      return;
    }
    if (!watch.hasSucceeded && this.#isFailureIgnored(watch, result)) return;
    watch.failures++;
    watch.failedAtAgeMs = this.#ageMs(watch);
    if (watch.failures >= Math.max(1, health.retries))
      this.#verdicts.set(containerId, { healthy: false, answer: result.answer.slice(0, MAX_PROBE_OUTPUT_CHARS) });
  }

  #ageMs(watch: Watch): number {
    return this.#clock.bootMs() - watch.sinceMs;
  }

  #isFailureIgnored(watch: Watch, { graceMs = watch.target.health.startPeriodMs }: ProbeResult): boolean {
    const { health } = watch.target;
    const ageMs = this.#ageMs(watch);
    if (ageMs < graceMs) return true;
    return isNetworkProbe(health) ? this.#isEarly(watch) : ageMs - watch.failedAtAgeMs < health.intervalMs;
  }

  #isEarly(watch: Watch): boolean {
    return this.#ageMs(watch) < 2 * startupIntervalMs(watch.target.health);
  }

  #nextDelayMs(watch: Watch): number {
    const { health } = watch.target;
    if (watch.hasSucceeded) return health.intervalMs;
    const intervalMs = startupIntervalMs(health);
    if (!this.#isEarly(watch)) return intervalMs;
    const { firstMs, share } = earlyScheduleOf(watch.target);
    return Math.min(intervalMs, Math.max(firstMs, Math.round(this.#ageMs(watch) * share)));
  }
}

function earlyScheduleOf({ health }: ProbeTarget): (typeof EARLY_PROBE_SCHEDULE)[keyof typeof EARLY_PROBE_SCHEDULE] {
  return isNetworkProbe(health) ? EARLY_PROBE_SCHEDULE.network : EARLY_PROBE_SCHEDULE.process;
}

function isNetworkProbe({ probe }: AgentCheck): boolean {
  return "port" in probe || probe.kind === "listen";
}

/** A container that was restarted outside davit has a new process, so its listen probe must start over. */
function isSameProcess(
  { health: { probe: previousProbe } }: ProbeTarget,
  currentTarget: ProbeTarget | undefined,
): boolean {
  if (currentTarget === undefined) return false;
  const { probe } = currentTarget.health;
  return previousProbe.kind !== "listen" || probe.kind !== "listen" || probe.pid === previousProbe.pid;
}

/** Returns the interval between probes until the first success. */
function startupIntervalMs(health: AgentCheck): number {
  return Math.min(health.startIntervalMs > 0 ? health.startIntervalMs : health.intervalMs, health.intervalMs);
}
