// Runs the planner, which computes the steps towards the desired state, and commits those steps until the plan is
// empty. Each run starts from the current state, so a missed wake-up only causes a delay. Only one run is active at a
// time. If a step is due at a later time, the controller wakes up at exactly that time. The planner skips services that
// a cache lists as up to date, except for a periodic recheck.

import { reasonOf } from "#core/base/errors.ts";
import { batchIdSourceFrom, idFromBytes, ID_BYTES } from "#core/base/ids.ts";
import { relocateConfiguration } from "#core/commands/volumes/relocate-configuration.ts";
import { DraftState } from "#core/model/draft-state.ts";
import type { Change, EventDraft } from "#core/model/records.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import type { State } from "#core/model/world.ts";
import { describeStep, stepToEvents } from "#core/plan/describe-step.ts";
import { type Plan, plan } from "#core/plan/plan.ts";
import { stepToChanges, type Step } from "#core/plan/tasks/step.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import type { Random } from "#ports/random.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { UpToDateServices } from "./up-to-date-services.ts";

/**
 * Maximum number of planner passes per commit. Each pass sees the result of the previous pass. Exceeding the limit
 * indicates a bug and is logged as an error.
 */
const MAX_PASSES = 20;
/**
 * Maximum number of steps per commit. Larger plans are split, so that heartbeats and user requests are handled in
 * between.
 */
const MAX_STEPS = 200;
/**
 * A run that has taken this long ends with half as many steps. A lower limit for all runs would make placing slower,
 * because each run first adds up the usage of all nodes.
 */
const LONG_RUN_MS = 50;
/**
 * Threshold for a slow run. A slow run is followed by a pause of the same length, up to LONG_RUN_MS, so that a flood of
 * status reports cannot keep the planner busy.
 */
const SLOW_RUN_MS = 20;
/** Delay after a failed run. Rejected commits are rare, and a persistent error must not flood the log. */
const RETRY_MS = 1_000;
/**
 * Maximum time between runs. It limits the delay after a missed wake-up. A run without work takes only microseconds.
 */
const MAX_SLEEP_MS = 30_000;
/** Time between runs while services are overdue for their periodic recheck. Each run rechecks only a few. */
const RECHECK_SLEEP_MS = 1_000;

/** The errors that the planner logs about itself. */
export const PLANNER_BUGS = {
  missedChange: "the planner's cache missed a change to a service: please report this as a bug of davit",
  noConvergence: "the plan does not converge; committing the steps planned so far",
} as const;

export type SchedulerControllerInput = {
  readonly random: Random;
  readonly nextRunTime: NextRunTime;
  /** Called after a run if nothing is left to do until the next change. */
  readonly onIdle: () => void;
};

/** The result of one run: descriptions of its steps, and the time of the next run. */
type RunResult = {
  readonly steps: string[];
  readonly wakeAtMs: number | undefined;
  /** True if the plan hit the step limit, so another run must follow immediately. */
  readonly isTruncated: boolean;
  readonly durationMs: number;
  /** The error of each service that could not be planned, by the service's name. */
  readonly errors: ReadonlyMap<string, unknown>;
};

type PlanOutput = {
  readonly changes: Change[];
  readonly events: EventDraft[];
  readonly steps: string[];
  passes: number;
};

export class SchedulerController extends Controller {
  readonly #input: SchedulerControllerInput;
  readonly #upToDateServices: UpToDateServices;
  #wakeAtMs: number | undefined;

  constructor(context: ControllerContext, input: SchedulerControllerInput) {
    super(context, { name: "scheduler", wakeOn: "any change", retryMs: RETRY_MS });
    this.#input = input;
    this.#upToDateServices = new UpToDateServices(context.queue.state);
  }

  /** True if there is nothing to do until the next change or scheduled wake-up. */
  get isIdle(): boolean {
    return !this.isReconciling && (this.#wakeAtMs ?? Number.POSITIVE_INFINITY) > this.context.clock.nowMs();
  }

  /**
   * Plans again for all services that depend on cluster-wide data. Call it when nodes have applied a newer network
   * configuration.
   */
  recheckClusterWide(): void {
    this.#upToDateServices.invalidateClusterDependent();
    this.wake();
  }

  /** Invalidates the cache of up-to-date services. Call it for each commit, in order. */
  trackChanges(changes: readonly Change[]): void {
    this.#upToDateServices.trackChanges(changes);
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { clock, log } = this.context;
    const { steps, wakeAtMs, isTruncated, durationMs, errors } = await this.#commitPlan();
    this.#wakeAtMs = wakeAtMs;
    if (isTruncated) this.wake();
    for (const step of steps) log.info(step);
    if (this.isRunPending && durationMs > SLOW_RUN_MS) await clock.sleep(Math.min(durationMs, LONG_RUN_MS));
    // The steps of all other services are committed. Failing the run now shows the error in `davit status`.
    const reasons = [...errors].map(([name, error]) => `cannot plan ${name}: ${reasonOf(error)}`);
    if (reasons.length > 0) throw new Error(reasons.join("; "), { cause: errors.values().next().value });
    if (!this.isRunPending && !this.isStopped) this.#input.onIdle();
    return this.#sleepMs();
  }

  async #commitPlan(): Promise<RunResult> {
    const { queue } = this.context;
    try {
      return (await queue.commit((state) => this.#planChanges(state))).result;
    } catch (error) {
      // The cache may reflect changes that were never committed.
      this.#upToDateServices.clear();
      // The steps stay due until a retry has saved them.
      this.#wakeAtMs = Number.NEGATIVE_INFINITY;
      throw error;
    }
  }

  #planChanges(state: State): { changes: Change[]; events: EventDraft[]; result: RunResult } {
    const { clock, worldOf } = this.context;
    const { random, nextRunTime } = this.#input;
    const newId = batchIdSourceFrom(idFromBytes(random.bytes(ID_BYTES)));
    const nowMs = clock.nowMs();
    const startedMs = clock.bootMs();
    const errors = new Map<string, unknown>();
    const onServiceError = ({ name }: { readonly name: string }, error: unknown): void => void errors.set(name, error);
    const isFull = (stepCount: number): boolean => isRunFull(stepCount, clock.bootMs() - startedMs);
    let recheckedIds: readonly string[] | undefined;
    const planOf = (plannedState: State): Plan => {
      const world = worldOf(plannedState);
      const isUpToDate = this.#upToDateServices.skipPredicate(world, nowMs);
      const isFirstPass = recheckedIds === undefined;
      recheckedIds ??= this.#upToDateServices.evictOverdue(nowMs, startedMs);
      const result = plan(world, nowMs, newId, nextRunTime, { isFull, isUpToDate, onServiceError });
      this.#upToDateServices.add(result.upToDate, startedMs);
      // Look for missed changes only if this plan used the committed state. Otherwise the state includes other changes
      // from the same commit batch, which the cache has not seen yet.
      if (isFirstPass && plannedState === this.context.queue.state && !isFull(result.steps.length))
        this.#logMissedChanges(recheckedIds, result, plannedState);
      return result;
    };
    const draft = new DraftState(state);
    const usedCopies = recordUsedCopies(state);
    draft.apply(usedCopies);
    const relocation = relocateConfiguration(worldOf(draft.state), nowMs, newId);
    draft.apply(relocation.changes);
    const volumeChanges = [...usedCopies, ...relocation.changes];
    const output: PlanOutput = { changes: [...volumeChanges], events: [...relocation.events], steps: [], passes: 0 };
    this.#upToDateServices.trackChanges(volumeChanges);
    const nextPlan = this.#planUntilEmpty(draft, planOf, output, isFull);
    const isTruncated = isFull(output.steps.length);
    const { changes, events, steps } = output;
    const durationMs = clock.bootMs() - startedMs;
    const wakeAtMs = earlier(earlier(nextPlan.wakeAtMs, relocation.wakeAtMs), this.#upToDateServices.nextWakeAtMs);
    return { changes, events, result: { steps, wakeAtMs, isTruncated, durationMs, errors } };
  }

  /**
   * Logs an error if a periodic recheck finds work. Such work means that the cache missed a change, so the work is done
   * late.
   */
  #logMissedChanges(recheckedIds: readonly string[], { steps, upToDate }: Plan, state: State): void {
    if (recheckedIds.length === 0) return;
    const upToDateIds = new Set<string>(upToDate.map(({ id }) => id));
    for (const id of recheckedIds.filter((candidate) => !upToDateIds.has(candidate)))
      this.context.log.error(PLANNER_BUGS.missedChange, {
        service: state.service.get(id)?.name ?? id,
        first: describeFirstStep(steps, state),
      });
  }

  /**
   * Applies plans to the draft until the plan is empty or the step limit is reached. Returns the last plan.
   */
  #planUntilEmpty(
    draft: DraftState,
    planOf: (plannedState: State) => Plan,
    output: PlanOutput,
    isFull: (stepCount: number) => boolean,
  ): Plan {
    let nextPlan = planOf(draft.state);
    while (nextPlan.steps.length > 0) {
      output.passes += 1;
      if (output.passes > MAX_PASSES) {
        const step = describeFirstStep(nextPlan.steps, draft.state);
        this.context.log.error(PLANNER_BUGS.noConvergence, { step });
        break;
      }
      for (const step of nextPlan.steps) {
        output.steps.push(describeStep(step, draft.state));
        output.events.push(...stepToEvents(step, draft.state));
        const stepChanges = stepToChanges(step, draft.state);
        draft.apply(stepChanges);
        this.#upToDateServices.trackChanges(stepChanges);
        output.changes.push(...stepChanges);
      }
      if (isFull(output.steps.length)) break;
      nextPlan = planOf(draft.state);
    }
    return nextPlan;
  }

  /** Returns the delay until the wake-up time that the last plan requested, capped so that rechecks still run. */
  #sleepMs(): number {
    const { clock } = this.context;
    const delayMs = (this.#wakeAtMs ?? Number.POSITIVE_INFINITY) - clock.nowMs();
    const maxSleepMs = this.#upToDateServices.hasOverdueServices(clock.bootMs()) ? RECHECK_SLEEP_MS : MAX_SLEEP_MS;
    return Math.min(Math.max(delayMs, 1), maxSleepMs);
  }
}

export function isRunFull(stepCount: number, durationMs: number): boolean {
  return stepCount >= (durationMs < LONG_RUN_MS ? MAX_STEPS : MAX_STEPS / 2);
}

function earlier(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined || b === undefined ? (a ?? b) : Math.min(a, b);
}

function describeFirstStep(steps: readonly Step[], state: State): string {
  const [first] = steps;
  return first === undefined ? "" : describeStep(first, state);
}
