// Schedules the health probes of containers and derives a verdict (healthy or not) from their results. A new container
// also gets early probes at growing intervals, so a fast service becomes ready without waiting for its first regular
// probe. Early probes can make a container healthy sooner, but not unhealthy sooner. Early failures of network probes
// are ignored. Command probes count at most one failure per interval, as in Docker, so a slow-starting database still
// gets its full time. They run early only once the program listens. A failure during a pause does not count.

import { deepEqual } from "#core/base/canonical.ts";
import type { HealthSpec } from "#core/model/services/service-spec.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { ProbeTarget, HealthResult } from "../plan/base/types.ts";
import { nextCheckAgeMs } from "../plan/readiness/check-times.ts";
import type { Pauses } from "./pauses.ts";

/**
 * The schedule of early probes. The first runs after `firstMs`. Each further delay is a fraction of the
 * container's age. Network probes are cheap, so they repeat after 25% of the age. Command probes start a process, so
 * they repeat less often.
 */
const EARLY_PROBE_SCHEDULE = {
  network: { firstMs: 10, ageFraction: 0.25 },
  command: { firstMs: 50, ageFraction: 1 },
} as const;
/** A probe that a pause may have disturbed is repeated after this time, so that a real failure is not found much later. */
const DISTURBED_RETRY_MS = 2_000;
/** Many pauses in a row must not keep a broken task alive. */
const MAX_DISTURBED_MS = 60_000;
/** The maximum length of the probe output that is kept. */
export const MAX_PROBE_OUTPUT_CHARS = 4 * 1024;

/** The result of one probe. `output` may be an error text. */
export type ProbeResult = {
  readonly ok: boolean;
  readonly output: string;
  /** The probe could not run because Docker does not respond, or the task is frozen. The result is ignored. */
  readonly isSkipped?: true;
};

/** Runs one probe and never rejects. */
export interface ProbeRunner {
  probe(target: ProbeTarget): Promise<ProbeResult>;
}

type Sockets = { listens(pid: number): boolean };

/** The probing state of one container. The container's age is counted from `probingStartedAtMs`. */
type ProbeState = {
  readonly target: ProbeTarget;
  readonly probingStartedAtMs: number;
  timer: Timer;
  failures: number;
  /** The container's age at the last failure that counted. */
  failedAtAgeMs: number;
  probedAtAgeMs: number;
  hasSucceeded: boolean;
  /** The container's age at the first failure during a pause, since its last success. */
  disturbedAtAgeMs?: number | undefined;
};

export class Prober {
  readonly #runner: ProbeRunner;
  readonly #sockets: Sockets;
  readonly #clock: Clock;
  readonly #onVerdict: () => void;
  readonly #pauses: Pick<Pauses, "undisturbedMs">;
  readonly #probeStates = new Map<string, ProbeState>();
  readonly #verdicts = new Map<string, HealthResult>();

  constructor(
    runner: ProbeRunner,
    sockets: Sockets,
    clock: Clock,
    onVerdict: () => void,
    pauses: Pick<Pauses, "undisturbedMs"> = { undisturbedMs: Infinity },
  ) {
    this.#runner = runner;
    this.#sockets = sockets;
    this.#clock = clock;
    this.#onVerdict = onVerdict;
    this.#pauses = pauses;
  }

  /** The verdicts by container ID. A container without an entry has no verdict yet. */
  get verdicts(): ReadonlyMap<string, HealthResult> {
    return this.#verdicts;
  }

  /** Starts probing these targets and stops probing all others. The probing of a target starts over if its check changes. */
  sync(targets: readonly ProbeTarget[]): void {
    const checks = new Map(targets.map(({ containerId, health }) => [containerId, health]));
    for (const [id, state] of this.#probeStates) {
      if (deepEqual(checks.get(id), state.target.health)) continue;
      state.timer.cancel();
      this.#probeStates.delete(id);
      this.#verdicts.delete(id);
    }
    for (const target of targets) if (!this.#probeStates.has(target.containerId)) this.#startProbing(target);
  }

  #startProbing(target: ProbeTarget): void {
    const id = target.containerId;
    const timer = this.#clock.after(earlyScheduleOf(target).firstMs, () => void this.#runProbe(id));
    this.#probeStates.set(id, {
      target,
      probingStartedAtMs: this.#clock.bootMs(),
      timer,
      failures: 0,
      failedAtAgeMs: 0,
      probedAtAgeMs: 0,
      hasSucceeded: target.hasPassed === true,
    });
  }

  async #runProbe(id: string): Promise<void> {
    const state = this.#probeStates.get(id);
    if (state === undefined) return;
    const waitMs = this.#waitForProgramMs(state);
    if (waitMs > 0) {
      state.timer = this.#clock.after(Math.min(waitMs, this.#nextDelayMs(state)), () => void this.#runProbe(id));
      return;
    }
    const startAgeMs = this.#ageMs(state);
    const result = await this.#runner.probe(state.target);
    // Probing may have been stopped or restarted while this probe ran.
    if (this.#probeStates.get(id) !== state) return;
    const wasHealthy = this.#verdicts.get(id)?.healthy;
    const isDisturbed = !result.ok && this.#isDisturbed(state, startAgeMs);
    state.probedAtAgeMs = this.#ageMs(state);
    if (isDisturbed) state.disturbedAtAgeMs ??= state.probedAtAgeMs;
    else this.#recordResult(state, result);
    const delayMs = Math.min(this.#nextDelayMs(state), isDisturbed ? DISTURBED_RETRY_MS : Infinity);
    state.timer = this.#clock.after(delayMs, () => void this.#runProbe(id));
    if (this.#verdicts.get(id)?.healthy !== wasHealthy) this.#onVerdict();
  }

  /** Whether a pause may have caused the failure of the probe that has just ended. */
  #isDisturbed(state: ProbeState, startAgeMs: number): boolean {
    const hasMetPause = this.#pauses.undisturbedMs < this.#ageMs(state) - startAgeMs;
    return hasMetPause && startAgeMs - (state.disturbedAtAgeMs ?? startAgeMs) < MAX_DISTURBED_MS;
  }

  /** Returns how much longer a command waits for the program to listen. */
  #waitForProgramMs(state: ProbeState): number {
    const { health, pid } = state.target;
    if (state.hasSucceeded || isNetworkProbe(health) || pid === undefined || this.#sockets.listens(pid)) return 0;
    return nextCheckAgeMs(health, state.probedAtAgeMs) - this.#ageMs(state);
  }

  #recordResult(state: ProbeState, result: ProbeResult): void {
    const { health, containerId } = state.target;
    if (result.isSkipped === true) return;
    if (result.ok) {
      state.failures = 0;
      state.disturbedAtAgeMs = undefined;
      state.hasSucceeded = true;
      this.#verdicts.set(containerId, { healthy: true, output: "" });
      return;
    }
    if (!state.hasSucceeded && this.#isFailureIgnored(state)) return;
    state.failures++;
    state.failedAtAgeMs = this.#ageMs(state);
    if (state.failures >= Math.max(1, health.retries))
      this.#verdicts.set(containerId, { healthy: false, output: result.output.slice(0, MAX_PROBE_OUTPUT_CHARS) });
  }

  #ageMs(state: ProbeState): number {
    return this.#clock.bootMs() - state.probingStartedAtMs;
  }

  #isFailureIgnored(state: ProbeState): boolean {
    const { health } = state.target;
    const ageMs = this.#ageMs(state);
    if (ageMs < health.startPeriodMs) return true;
    return isNetworkProbe(health) ? this.#isInEarlyProbePhase(state) : ageMs - state.failedAtAgeMs < health.intervalMs;
  }

  #isInEarlyProbePhase(state: ProbeState): boolean {
    return this.#ageMs(state) < 2 * startupIntervalMs(state.target.health);
  }

  #nextDelayMs(state: ProbeState): number {
    const { health } = state.target;
    if (state.hasSucceeded) return health.intervalMs;
    const intervalMs = startupIntervalMs(health);
    if (!this.#isInEarlyProbePhase(state)) return intervalMs;
    const { firstMs, ageFraction } = earlyScheduleOf(state.target);
    return Math.min(intervalMs, Math.max(firstMs, Math.round(this.#ageMs(state) * ageFraction)));
  }
}

function earlyScheduleOf({ health }: ProbeTarget): (typeof EARLY_PROBE_SCHEDULE)[keyof typeof EARLY_PROBE_SCHEDULE] {
  return isNetworkProbe(health) ? EARLY_PROBE_SCHEDULE.network : EARLY_PROBE_SCHEDULE.command;
}

function isNetworkProbe({ probe }: HealthSpec): boolean {
  return "port" in probe;
}

/** Returns the interval between probes until the first success. */
function startupIntervalMs(health: HealthSpec): number {
  return Math.min(health.startIntervalMs > 0 ? health.startIntervalMs : health.intervalMs, health.intervalMs);
}
