// Reports to the coordinator which scale-to-zero services receive traffic on this node. Services with waiting
// connections are reported immediately, the others every few seconds. If traffic cannot be measured, all services are
// reported as active, because staying awake longer costs little.

import { reasonOf } from "../../../../src/core/model/errors.ts";
import type { ServiceId } from "../../../../src/core/model/ids.ts";
import type { ServiceRoutes } from "../../../../src/core/model/routes.ts";
import type { Clock } from "../../../../src/ports/clock.ts";
import type { Log } from "../../../../src/ports/log.ts";
import { Loop } from "../../../../src/ports/loop.ts";
import type { Activation, NetworkView } from "../../../../src/ports/node-network.ts";
import type { Activator } from "./activator.ts";

const LOOK_MS = 3_000;

export type CallsContext = {
  readonly activator: Activator;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * Each source (the kernel's firewall rules, the ingress proxy) returns those of the given services for which it has
   * seen traffic.
   */
  readonly witnesses: readonly ((services: readonly ServiceRoutes[]) => Promise<readonly ServiceId[]>)[];
};

export class Calls {
  readonly #context: CallsContext;
  #services: readonly ServiceRoutes[] = [];
  #tell: (waiting: readonly ServiceId[], active: readonly ServiceId[]) => void = () => undefined;
  readonly #loop: Loop;
  #isFollowing = false;

  constructor(context: CallsContext) {
    this.#context = context;
    this.#loop = new Loop({
      clock: context.clock,
      run: () => this.#look(),
      onError: (error) => this.#cannotSee(error),
      retryMs: LOOK_MS,
    });
  }

  /**
   * `report` sends to the coordinator, if it is connected. `onListenersChanged` triggers a reconcile of the network
   * controllers.
   */
  begin(tell: (waiting: readonly ServiceId[], active: readonly ServiceId[]) => void, onDoors: () => void): void {
    this.#tell = tell;
    this.#context.activator.begin({ onDoors, onWaiting: (waiting) => tell(waiting, []) });
  }

  follow(view: NetworkView): ReadonlyMap<ServiceId, Activation> {
    this.#services = view.services.filter(({ waking }) => waking !== undefined);
    if (this.#services.length > 0 && !this.#isFollowing) this.#loop.wakeIn(LOOK_MS);
    this.#isFollowing ||= this.#services.length > 0;
    return this.#context.activator.follow(view);
  }

  stop(): void {
    this.#loop.stop();
    this.#context.activator.stop();
  }

  async #look(): Promise<number | undefined> {
    const { activator, witnesses } = this.#context;
    const services = this.#services;
    this.#isFollowing = services.length > 0;
    if (!this.#isFollowing) return undefined;
    const found = await Promise.all(witnesses.map((witness) => witness(services)));
    const active = new Set([...found.flat(), ...activator.active]);
    if (active.size > 0) this.#tell([], [...active]);
    return LOOK_MS;
  }

  #cannotSee(error: unknown): void {
    this.#context.log.warn("cannot see who is called", { reason: reasonOf(error) });
    this.#tell(
      [],
      this.#services.map(({ serviceId }) => serviceId),
    );
  }
}
