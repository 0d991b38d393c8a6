// Reports to the coordinator which scale-to-zero services receive traffic on this node. Services with waiting
// connections are reported immediately, the others every few seconds. If traffic cannot be measured, all services are
// reported as active, so none is scaled down by mistake. The traffic of a stack that sleeps as a whole is not
// polled, because its own agent decides when it is idle.

import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { type ServiceRoutes, scalesDownWhenIdle } from "#core/model/network/routes.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { WakeListener, NetworkView } from "#ports/node-network.ts";
import type { Activator } from "./activator.ts";

const POLL_INTERVAL_MS = 3_000;

export type ServiceActivityContext = {
  readonly activator: Activator;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * The sources of traffic data: the kernel's connection table and the ingress proxy. Each filters the given services
   * down to those with traffic.
   */
  readonly trafficSources: readonly ((services: readonly ServiceRoutes[]) => Promise<readonly ServiceId[]>)[];
  /** Whether the serverless function with this process ID still runs background work (`waitUntil`). */
  readonly hasBackgroundWork: (pid: number) => boolean;
};

/** A running task of a serverless function. */
export type RunningFunction = { readonly serviceId: ServiceId; readonly pid: number };

export class ServiceActivityReporter {
  readonly #context: ServiceActivityContext;
  #services: readonly ServiceRoutes[] = [];
  #report: (waiting: readonly ServiceId[], active: readonly ServiceId[]) => void = () => undefined;
  #runningFunctions: () => readonly RunningFunction[] = () => [];
  readonly #loop: Loop;
  #isPolling = false;

  constructor(context: ServiceActivityContext) {
    this.#context = context;
    this.#loop = new Loop({
      clock: context.clock,
      run: () => this.#poll(),
      onError: (error) => this.#reportAllActive(error),
      retryMs: POLL_INTERVAL_MS,
    });
  }

  /**
   * `report` sends the waiting and active services to the coordinator, if the coordinator is connected.
   * `onListenersChanged` makes the network controllers run again.
   */
  start(
    report: (waiting: readonly ServiceId[], active: readonly ServiceId[]) => void,
    onListenersChanged: () => void,
    runningFunctions: () => readonly RunningFunction[],
  ): void {
    this.#runningFunctions = runningFunctions;
    this.#report = report;
    this.#context.activator.start({ onListenersChanged, onWaiting: (waiting) => report(waiting, []) });
  }

  update(view: NetworkView): ReadonlyMap<ServiceId, WakeListener> {
    this.#services = view.services.filter(scalesDownWhenIdle);
    if (this.#services.length > 0 && !this.#isPolling) this.#loop.wakeIn(POLL_INTERVAL_MS);
    this.#isPolling ||= this.#services.length > 0;
    return this.#context.activator.update(view);
  }

  stop(): void {
    this.#loop.stop();
    this.#context.activator.stop();
  }

  async #poll(): Promise<number | undefined> {
    const { activator, trafficSources, hasBackgroundWork } = this.#context;
    const services = this.#services;
    this.#isPolling = services.length > 0;
    if (!this.#isPolling) return undefined;
    const activeBySource = await Promise.all(trafficSources.map((source) => source(services)));
    const working = this.#runningFunctions()
      .filter(({ serviceId, pid }) => services.some((each) => each.serviceId === serviceId) && hasBackgroundWork(pid))
      .map(({ serviceId }) => serviceId);
    const active = new Set([...activeBySource.flat(), ...activator.activeServices, ...working]);
    if (active.size > 0) this.#report([], [...active]);
    return POLL_INTERVAL_MS;
  }

  #reportAllActive(error: unknown): void {
    this.#context.log.warn("cannot detect which services receive traffic", { reason: reasonOf(error) });
    this.#report(
      [],
      this.#services.map(({ serviceId }) => serviceId),
    );
  }
}
