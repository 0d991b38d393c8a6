// Delays the completion of a waiting CLI command until all nodes route traffic to its services. Tasks become healthy
// shortly before the routes arrive, so a request sent right after a deploy could otherwise fail. Edge nodes count only
// in the sites where the service runs. Each waiting command has its own instance.

import type { ProgressView } from "../contract/system.ts";
import { nodesAroundTasks, nodesWithOutdatedRoutes } from "../core/facts/nodes.ts";
import type { Task } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { World } from "../core/model/world.ts";
import { DEREGISTRATION_TIMEOUT_MS } from "../core/plan/plan-builder.ts";
import type { ApiDependencies } from "./dependencies.ts";

/** The progress message mentions the wait for routes only after this time. Route propagation is usually faster. */
const REPORT_ROUTE_WAIT_AFTER_MS = 1_000;
/** A reload may wait a minute for its turn, and take 15 s. */
const RELOAD_TIMEOUT_MS = 90_000;
/** Longer than a node's lease, so that a dead node is lost by then, and shorter than a client waits for a response. */
const REQUEST_WAIT_MS = 8_000;
/** No change notification fires when nodes apply routes. */
const POLL_INTERVAL_MS = 50;

/**
 * The state at one point in time. `revision` is the number of the last commit in `world`. `nowMs` can come from any
 * clock that moves forward.
 */
type WorldSnapshot = { readonly world: World; readonly revision: number; readonly nowMs: number };

export class RoutePropagation {
  /** For each service, the time and revision at which it was first seen to be done. */
  readonly #firstDone = new Map<string, Pick<WorldSnapshot, "revision" | "nowMs">>();
  /** The services whose routes have reached all nodes. A node may lag again later, because of another service. */
  readonly #propagated = new Set<string>();
  #isWaiting = false;

  /** Whether, in the last evaluation, some service was only waiting for routes. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /**
   * Keeps a service's `done` false until all connected nodes have applied its routes. The nodes must reach the revision
   * at which the service was first seen to be done. The timeout is the same as for removing a task from the routes.
   */
  apply(observation: WorldSnapshot, views: readonly ProgressView[]): readonly ProgressView[] {
    this.#isWaiting = false;
    return views.map((view) => this.#applyToView(observation, view));
  }

  #applyToView({ world, revision, nowMs }: WorldSnapshot, view: ProgressView): ProgressView {
    const mode = world.state.service.get(view.serviceId)?.mode;
    // Routes do not matter for a service that is unfinished, failed or without healthy tasks, nor for a job.
    if (!view.done || !view.ok || view.healthy === 0 || (mode !== undefined && isJobMode(mode))) {
      this.#firstDone.delete(view.serviceId);
      this.#propagated.delete(view.serviceId);
      return view;
    }
    if (this.#propagated.has(view.serviceId)) return view;
    const firstDone = this.#firstDone.get(view.serviceId) ?? { revision, nowMs };
    this.#firstDone.set(view.serviceId, firstDone);
    const tasks = [...world.state.task.values()].filter(
      ({ serviceId, desired }) => serviceId === view.serviceId && desired === "running",
    );
    const laggingNodes = nodesWithOutdatedRoutes(world, firstDone.revision, tasks).map(({ name }) => name);
    const waitedMs = nowMs - firstDone.nowMs;
    const reloadingNodes = nodesAwaitingReload(world, view.serviceId, tasks).join(", ");
    if (reloadingNodes !== "") {
      if (waitedMs >= RELOAD_TIMEOUT_MS)
        return {
          ...view,
          ok: false,
          message: `the ingress of ${reloadingNodes} does not serve its routes: davit node ls says why`,
        };
      this.#isWaiting = true;
      const message = `${view.message}; waiting up to a minute for the ingress of ${reloadingNodes} to reload`;
      return { ...view, done: false, message };
    }
    if (laggingNodes.length === 0) {
      this.#propagated.add(view.serviceId);
      return view;
    }
    const names = laggingNodes.join(", ");
    if (waitedMs >= DEREGISTRATION_TIMEOUT_MS)
      return {
        ...view,
        message: `${view.message}; ${names} did not apply the new routes within ${DEREGISTRATION_TIMEOUT_MS / 1_000} s`,
      };
    this.#isWaiting = true;
    const waitSuffix = waitedMs < REPORT_ROUTE_WAIT_AFTER_MS ? "" : `; waiting for ${names} to apply the new routes`;
    return { ...view, done: false, message: `${view.message}${waitSuffix}` };
  }
}

/** Waits until the nodes of a service, or of all, have applied the present routes. Returns those that have not. */
export async function waitForRoutes(
  { backend, options }: ApiDependencies,
  serviceId?: string,
): Promise<readonly string[]> {
  const revision = backend.revision();
  const tasks = [...backend.world().state.task.values()].filter(
    (task) => serviceId === undefined || task.serviceId === serviceId,
  );
  for (let waitedMs = 0; ; waitedMs += POLL_INTERVAL_MS) {
    const laggingNodes = nodesWithOutdatedRoutes(backend.world(), revision, tasks);
    if (laggingNodes.length === 0 || waitedMs >= REQUEST_WAIT_MS) return laggingNodes.map(({ name }) => name);
    await new Promise<void>((resolve) => void options.clock.after(POLL_INTERVAL_MS, resolve));
  }
}

/** Returns the sorted names of the connected nodes whose proxy must reload for a route of the service. */
function nodesAwaitingReload(
  { state, presence, appliedGenerations }: World,
  serviceId: string,
  tasks: readonly Task[],
): readonly string[] {
  return nodesAroundTasks(state, tasks)
    .filter(
      ({ id }) =>
        presence.get(id) === "ready" && appliedGenerations.get(id)?.servicesAwaitingReload?.includes(serviceId),
    )
    .map(({ name }) => name)
    .sort();
}
