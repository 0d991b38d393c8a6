// Looks at the world and commits what the planner says, until the planner says nothing more. It takes no arguments: a wake-up means
// "look again", so a lost wake-up costs time and nothing else. One look is under way at a time; time-based steps wake it exactly.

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

/** Passes of the planner before a commit: each sees what the one before did. A plan that does not come to rest in so many is a bug, and is said to be one. */
const MAX_PASSES = 20;
/** Steps of one look: more are committed in several, so that heartbeats and users get their turn in between. */
const MAX_STEPS = 500;
/** A look that took longer is followed by a rest as long as itself: observations that pour in must not keep the loop planning. */
const LONG_LOOK_MS = 20;
/** After a look that failed. A refused commit is rare, and an error that stays must not fill the log. */
const RETRY_MS = 1_000;
/** The longest sleep: "look again" now and then costs microseconds, and an overlooked wake-up then costs at most this. */
const MAX_SLEEP_MS = 30_000;
/** While services are left that nobody looked at for long: some at a time. */
const RECHECK_SLEEP_MS = 1_000;

export type ControlLoopInput = {
  readonly random: Random;
  readonly nextTick: NextTick;
  /** Called when a look has left nothing to do until something changes. */
  readonly onRest: () => void;
};

/** What one look found: sentences of its steps, and the date of the next. */
type Look = {
  readonly steps: string[];
  readonly wakeAtMs: number | undefined;
  /** Not all that is to be done: look again at once. */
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

  /** Nothing is to be done until something changes, or until its time comes. */
  get isAtRest(): boolean {
    return !this.isReconciling && (this.#wakeAtMs ?? Number.POSITIVE_INFINITY) > this.context.clock.nowMs();
  }

  /** Call it when nodes have applied newer routes. */
  recheckClusterWide(): void {
    this.#upToDate.recheckClusterWide();
    this.wake();
  }

  /** Call it with each commit, in order. */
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
      // the cache may describe changes that were never committed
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
      // what another change of its group makes is not followed yet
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

  /** Logs work for a service whose change was overlooked: it is done now, but late. */
  #checkOverlooked(rechecked: readonly string[], { steps, settled }: Plan, state: State): void {
    if (rechecked.length === 0 || steps.length >= MAX_STEPS) return;
    const found = new Set<string>(settled.map(({ id }) => id));
    for (const id of rechecked.filter((one) => !found.has(one)))
      this.context.log.error("a service was overlooked: please report this as a bug of davit", {
        service: state.service.get(id)?.name ?? id,
        first: describe(steps, state),
      });
  }

  /** Applies plans to a copy until nothing is left, or until there is enough for one commit. Gives the last plan. */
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

  /** Until the date that the last plan named, the one that found nothing left to do. */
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
