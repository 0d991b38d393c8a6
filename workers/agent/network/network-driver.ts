// Applies the routes on this node. It passes the newest view to each network controller in turn, repeats on every
// change, and retries failures with backoff. The first stage sets up what containers need before they start. The second
// stage (ingress) serves external clients, using the view that the first has processed. A slow or failing ingress
// therefore delays no container and no firewall rule. It does delay the report that the routes are applied, because it
// may still route to a deregistered task.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { TaskId } from "../../../src/core/model/ids.ts";
import { comparePositions, type WorkPosition } from "../../../src/core/model/work.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Log } from "../../../src/ports/log.ts";
import { Loop } from "../../../src/ports/loop.ts";
import type { NetworkPart, NetworkState, NetworkView } from "../../../src/ports/node-network.ts";
import { tasksProvidedFor } from "./network-view.ts";

const FIRST_RETRY_MS = 500;
/**
 * The backoff limit is low, because the node may route to removed tasks until a retry succeeds, and a retry is cheap.
 */
const LAST_RETRY_MS = 4_000;
/** Interval for reconciling without a change, because another program may have changed the host's rules. */
const RELOOK_MS = 30_000;
/** A controller that takes longer than this is reported as not finished yet. */
export const SLOW_MS = 5_000;

export type NetworkInput = { readonly view: NetworkView; readonly position: WorkPosition };

type NetworkDriverContext = {
  readonly parts: readonly NetworkPart[];
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the view to apply. Undefined until the node has both its assignments and its routes. */
  readonly input: () => NetworkInput | undefined;
  /** Called when a view has been applied or the reported problems have changed. */
  readonly onChange: () => void;
  /** Called when one controller has applied a view, whether or not the others succeed. */
  readonly onPart: (part: NetworkPart, view: NetworkView) => void;
  /** Called when every controller has been given this input or a newer one, even if some failed. */
  readonly onRound: (input: NetworkInput) => void;
};

class NetworkDriver {
  readonly #context: NetworkDriverContext;
  readonly #loop: Loop;
  #retryMs = FIRST_RETRY_MS;
  #applied: WorkPosition | undefined;
  #provided: ReadonlySet<TaskId> = new Set();
  readonly #troubles = new Map<string, string>();

  constructor(context: NetworkDriverContext) {
    this.#context = context;
    this.#loop = new Loop({
      clock: context.clock,
      run: () => this.#run(),
      onError: (error) => context.log.error("set up the network", { reason: reasonOf(error) }),
      retryMs: LAST_RETRY_MS,
    });
  }

  /** The newest version of the routes that this agent process has applied. */
  get applied(): WorkPosition | undefined {
    return this.#applied;
  }

  /** Describes the current problems, or is undefined if there are none. */
  get trouble(): string | undefined {
    return this.#troubles.size === 0
      ? undefined
      : [...this.#troubles].map(([name, why]) => `${name}: ${why}`).join("; ");
  }

  get state(): NetworkState {
    // Without controllers, tasks have nothing to wait for.
    if (this.#context.parts.length === 0) return { isInForceFor: () => true, reason: "" };
    const provided = this.#provided;
    const waiting =
      this.#context.input() === undefined ? "its routes have not arrived from the coordinator yet" : "being set up";
    return { isInForceFor: (taskId) => provided.has(taskId), reason: this.trouble ?? waiting };
  }

  /** Requests a reconcile. Calls made before it starts are merged into one. */
  wake(): void {
    if (this.#context.parts.length === 0) {
      const input = this.#context.input();
      if (input === undefined) return;
      this.#applied = input.position;
      this.#context.onRound(input);
      return;
    }
    this.#loop.wake();
  }

  stop(): void {
    this.#loop.stop();
  }

  async #run(): Promise<number> {
    const input = this.#context.input();
    if (input !== undefined) {
      if (await this.#round(input)) this.#tookEffect(input);
      this.#context.onRound(input);
    }
    // Problems that a controller reports after a successful apply are also retried with backoff.
    const isFine = this.#troubles.size === 0;
    const waitMs = isFine ? RELOOK_MS : this.#retryMs;
    this.#retryMs = isFine ? FIRST_RETRY_MS : Math.min(this.#retryMs * 2, LAST_RETRY_MS);
    return waitMs;
  }

  /** Runs every controller. Returns true if all of them applied this view or a newer one. */
  async #round(first: NetworkInput): Promise<boolean> {
    let isWhole = true;
    for (const part of this.#context.parts) {
      if (this.#loop.isStopped) return false;
      const { view } = this.#context.input() ?? first;
      isWhole = (await this.#apply(part, view)) && isWhole;
    }
    return isWhole;
  }

  async #apply(part: NetworkPart, view: NetworkView): Promise<boolean> {
    const { clock } = this.#context;
    const slow = clock.after(SLOW_MS, () => this.#note(part.name, "not finished yet"));
    try {
      await part.apply(view);
      this.#note(part.name, part.trouble);
      if (!this.#loop.isStopped) this.#context.onPart(part, view);
      return true;
    } catch (error) {
      this.#note(part.name, reasonOf(error));
      return false;
    } finally {
      slow.cancel();
    }
  }

  #note(name: string, trouble: string | undefined): void {
    if (this.#troubles.get(name) === trouble || this.#loop.isStopped) return;
    const { log, onChange } = this.#context;
    if (trouble === undefined) {
      this.#troubles.delete(name);
      log.info("the network works again", { part: name });
    } else {
      this.#troubles.set(name, trouble);
      log.warn("the network has a problem", { part: name, reason: trouble });
    }
    onChange();
  }

  #tookEffect({ view, position }: NetworkInput): void {
    this.#applied = position;
    this.#provided = tasksProvidedFor(view);
    this.#context.onChange();
  }
}

export class NetworkLanes {
  readonly #base: NetworkDriver;
  readonly #doors: NetworkDriver | undefined;
  /** The input for the ingress stage. */
  #handedOn: NetworkInput | undefined;

  constructor(context: Omit<NetworkDriverContext, "onRound">) {
    const isDoor = ({ isForCallers }: NetworkPart): boolean => isForCallers === true;
    const doors = context.parts.filter(isDoor);
    this.#doors =
      doors.length === 0
        ? undefined
        : new NetworkDriver({ ...context, parts: doors, input: () => this.#handedOn, onRound: () => undefined });
    this.#base = new NetworkDriver({
      ...context,
      parts: context.parts.filter((part) => !isDoor(part)),
      onRound: (input) => this.#handOn(input),
    });
  }

  /** The newest version of the routes that both stages of this agent process have applied. */
  get applied(): WorkPosition | undefined {
    const base = this.#base.applied;
    if (this.#doors === undefined || base === undefined) return base;
    const doors = this.#doors.applied;
    return doors !== undefined && comparePositions(doors, base) > 0 ? base : doors;
  }

  /** Describes the current problems of both stages, or is undefined if there are none. */
  get trouble(): string | undefined {
    const all = [this.#base.trouble, this.#doors?.trouble].filter((each) => each !== undefined);
    return all.length === 0 ? undefined : all.join("; ");
  }

  get state(): NetworkState {
    return this.#base.state;
  }

  /** Requests a reconcile. Calls made before it starts are merged into one. */
  wake(): void {
    this.#base.wake();
  }

  stop(): void {
    this.#base.stop();
    this.#doors?.stop();
  }

  #handOn(input: NetworkInput): void {
    this.#handedOn = input;
    this.#doors?.wake();
  }
}
