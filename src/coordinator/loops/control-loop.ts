// Runs the planner and commits its steps until the plan is empty. Each run starts from the current state, so a missed
// wake-up only causes a delay. One run is active at a time, and time-based steps schedule an exact wake-up.

import { idFromBytes, ID_BYTES, idSourceFrom } from "../../core/model/ids.ts";
import type { NextTick } from "../../core/model/job.ts";
import type { Change, EventDraft } from "../../core/model/records.ts";
import { applyChanges, copyState, type MutableState, type State } from "../../core/model/world.ts";
import { type Plan, plan } from "../../core/plan/plan.ts";
import { changesOf, describeStep, eventOf, type Step } from "../../core/plan/step.ts";
import { volumesMade } from "../../core/work/volumes-made.ts";
import type { Random } from "../../ports/random.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { UpToDateServices } from "./up-to-date-services.ts";

/**
 * Maximum number of planner passes per commit. Each pass sees the result of the previous one. A plan that does not
 * converge within this limit is a bug and is logged as an error.
 */
const MAX_PASSES = 20;
/**
 * Maximum number of steps per commit. Larger plans are split, so that heartbeats and user requests are handled in
 * between.
 */
const MAX_STEPS = 500;
/**
 * A run that takes longer is followed by a pause of the same length, so that a flood of status reports cannot keep the
 * planner busy.
 */
const LONG_LOOK_MS = 20;
/** Delay after a failed run. Rejected commits are rare, and a persistent error must not flood the log. */
const RETRY_MS = 1_000;
/** Maximum time between runs. An idle run costs microseconds, and this bounds the delay after a missed wake-up. */
const MAX_SLEEP_MS = 30_000;
/** Time between runs while services are overdue for their periodic recheck. Each run rechecks only a few. */
const RECHECK_SLEEP_MS = 1_000;

export type ControlLoopInput = {
  readonly random: Random;
  readonly nextTick: NextTick;
  /** Called after a run if nothing is left to do until the next change. */
  readonly onRest: () => void;
};

/** The result of one run: descriptions of its steps, and the time of the next run. */
type Look = {
  readonly steps: string[];
  readonly wakeAtMs: number | undefined;
  /** True if the plan hit the step limit, so another run must follow immediately. */
  readonly isCut: boolean;
  readonly tookMs: number;
};

type Done = { readonly changes: Change[]; readonly events: EventDraft[]; readonly steps: string[]; passes: number };

export class ControlLoop extends Controller {
  readonly #input: ControlLoopInput;
  readonly #upToDate: UpToDateServices;
  #wakeAtMs: number | undefined;

  constructor(context: ControllerContext, input: ControlLoopInput) {
    super(context, { name: "scheduler", wakeOn: "any change", retryMs: RETRY_MS });
    this.#input = input;
    this.#upToDate = new UpToDateServices(context.queue.state);
  }

  /** True if there is nothing to do until the next change or scheduled wake-up. */
  get isAtRest(): boolean {
    return !this.isReconciling && (this.#wakeAtMs ?? Number.POSITIVE_INFINITY) > this.context.clock.nowMs();
  }

  /** Call it when nodes have applied newer routes. */
  recheckClusterWide(): void {
    this.#upToDate.recheckClusterWide();
    this.wake();
  }

  /** Call it for each commit, in order. */
  follow(changes: readonly Change[]): void {
    this.#upToDate.follow(changes);
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { clock, log } = this.context;
    const { steps, wakeAtMs, isCut, tookMs } = await this.#commitPlan();
    this.#wakeAtMs = wakeAtMs;
    if (isCut) this.wake();
    for (const step of steps) log.info(step);
    if (this.isWoken && tookMs > LONG_LOOK_MS) await clock.sleep(tookMs);
    if (!this.isWoken && !this.isStopped) this.#input.onRest();
    return this.#sleepMs();
  }

  async #commitPlan(): Promise<Look> {
    const { queue, clock } = this.context;
    try {
      return (await queue.commit((state) => this.#draft(state))).result;
    } catch (error) {
      // The cache may reflect changes that were never committed.
      this.#upToDate.forget();
      this.#wakeAtMs = clock.nowMs() + RETRY_MS;
      throw error;
    }
  }

  #draft(state: State): { changes: Change[]; events: EventDraft[]; result: Look } {
    const { clock, worldOf } = this.context;
    const { random, nextTick } = this.#input;
    const newId = idSourceFrom(idFromBytes(random.bytes(ID_BYTES)));
    const nowMs = clock.nowMs();
    const startedMs = clock.bootMs();
    let rechecked: readonly string[] | undefined;
    const planOf = (on: State): Plan => {
      const world = worldOf(on);
      const isSettled = this.#upToDate.of(world, nowMs);
      const isFirst = rechecked === undefined;
      rechecked ??= this.#upToDate.recheckOldest(nowMs, startedMs);
      const found = plan(world, nowMs, newId, nextTick, { limit: MAX_STEPS, isSettled });
      this.#upToDate.add(found.settled, startedMs);
      // Check only on the committed state: the cache has not yet seen the changes of other mutations in the same batch.
      if (isFirst && on === this.context.queue.state) this.#checkOverlooked(rechecked, found, on);
      return found;
    };
    const found = volumesMade(state);
    const done: Done = { changes: [...found], events: [], steps: [], passes: 0 };
    const scratch = found.length === 0 ? undefined : copyState(state);
    if (scratch !== undefined) applyChanges(scratch, found);
    this.#upToDate.follow(found);
    let next = planOf(scratch ?? state);
    if (next.steps.length > 0) next = this.#untilRest(scratch ?? copyState(state), next, planOf, done);
    const isCut = done.steps.length >= MAX_STEPS;
    const { changes, events, steps } = done;
    const tookMs = clock.bootMs() - startedMs;
    const wakeAtMs = earlier(next.wakeAtMs, this.#upToDate.nextMs);
    return { changes, events, result: { steps, wakeAtMs, isCut, tookMs } };
  }

  /** Logs an error if a periodic recheck finds work. The cache then missed a change, and the work is done late. */
  #checkOverlooked(rechecked: readonly string[], { steps, settled }: Plan, state: State): void {
    if (rechecked.length === 0 || steps.length >= MAX_STEPS) return;
    const found = new Set<string>(settled.map(({ id }) => id));
    for (const id of rechecked.filter((one) => !found.has(one)))
      this.context.log.error("a service was overlooked: please report this as a bug of davit", {
        service: state.service.get(id)?.name ?? id,
        first: describe(steps, state),
      });
  }

  /**
   * Applies plans to a copy of the state until the plan is empty or the step limit is reached. Returns the last plan.
   */
  #untilRest(scratch: MutableState, first: Plan, planOf: (on: State) => Plan, done: Done): Plan {
    let next = first;
    while (next.steps.length > 0) {
      done.passes += 1;
      if (done.passes > MAX_PASSES) {
        const step = describe(next.steps, scratch);
        this.context.log.error("the plan does not come to rest; going on with what there is", { step });
        break;
      }
      for (const step of next.steps) {
        done.steps.push(describeStep(step, scratch));
        const event = eventOf(step, scratch);
        if (event !== undefined) done.events.push(event);
        const made = changesOf(step, scratch);
        applyChanges(scratch, made);
        this.#upToDate.follow(made);
        done.changes.push(...made);
      }
      if (done.steps.length >= MAX_STEPS) break;
      next = planOf(scratch);
    }
    return next;
  }

  /** Returns the delay until the wake-up time that the last plan requested, capped so that rechecks still run. */
  #sleepMs(): number {
    const { clock } = this.context;
    const delayMs = (this.#wakeAtMs ?? Number.POSITIVE_INFINITY) - clock.nowMs();
    const longestMs = this.#upToDate.hasOldOnes(clock.bootMs()) ? RECHECK_SLEEP_MS : MAX_SLEEP_MS;
    return Math.min(Math.max(delayMs, 1), longestMs);
  }
}

function earlier(one: number | undefined, other: number | undefined): number | undefined {
  return one === undefined || other === undefined ? (one ?? other) : Math.min(one, other);
}

function describe(steps: readonly Step[], state: State): string {
  const [first] = steps;
  return first === undefined ? "" : describeStep(first, state);
}
