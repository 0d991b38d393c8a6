// Delays the completion of a waiting CLI command until all nodes route traffic to its services. Tasks become healthy
// shortly before the routes arrive, so a request sent right after a deploy could otherwise fail. Edge nodes count only
// in the sites where the service runs. Each waiting command has its own instance.

import type { ProgressView } from "#contract/cluster/system.ts";
import { hasHttpRoutes, type NodeDelivery, routeDelivery, awaitedRoute } from "#core/facts/network/route-delivery.ts";
import { nodesWithOutdatedRoutes } from "#core/facts/nodes/nodes.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { progressDeadlineMs } from "#core/facts/services/rollouts.ts";
import type { Service } from "#core/model/records.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { World } from "#core/model/world.ts";
import { DEREGISTRATION_TIMEOUT_MS } from "#core/plan/tasks/plan-builder.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

/** The progress message mentions the wait for routes only after this time. Route propagation is usually faster. */
const REPORT_ROUTE_WAIT_AFTER_MS = 1_000;
/** A reload may wait a minute for its turn, and take 15 s. */
const RELOAD_TIMEOUT_MS = 90_000;
/** By then an agent has tried several times to start its proxy, and `davit status` shows why it cannot. */
const INGRESS_START_TIMEOUT_MS = 15_000;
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
  readonly #portAwaitedSinceMs = new Map<string, number>();
  #startedAtMs: number | undefined;
  #isWaiting = false;

  /** Whether, in the last evaluation, some service was only waiting for routes. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /**
   * Keeps a service's `done` false until all connected nodes have applied its routes. The nodes must reach the revision
   * at which the service was first seen to be done.
   */
  apply(observation: WorldSnapshot, views: readonly ProgressView[]): readonly ProgressView[] {
    this.#startedAtMs ??= observation.nowMs;
    this.#isWaiting = false;
    return views.map((view) => this.#applyToView(observation, view));
  }

  #applyToView({ world, revision, nowMs }: WorldSnapshot, view: ProgressView): ProgressView {
    const service = world.state.service.get(view.serviceId);
    if (service === undefined || !needsRoutes(service, view)) {
      this.#firstDone.delete(view.serviceId);
      this.#propagated.delete(view.serviceId);
      return view;
    }
    if (this.#propagated.has(view.serviceId)) return view;
    const route = awaitedRoute(world, service, this.#startedAtMs ?? nowMs);
    if (route !== undefined) {
      const awaitedSinceMs = this.#portAwaitedSinceMs.get(view.serviceId) ?? nowMs;
      this.#portAwaitedSinceMs.set(view.serviceId, awaitedSinceMs);
      return nowMs - awaitedSinceMs < progressDeadlineMs(specOf(world.state, service).update)
        ? { ...view, state: "converging", done: false, message: `waiting for ${route}` }
        : { ...view, state: "converging", ok: false, message: route };
    }
    const firstDone = this.#firstDone.get(view.serviceId) ?? { revision, nowMs };
    this.#firstDone.set(view.serviceId, firstDone);
    const nodes = routeDelivery(world, service, firstDone.revision);
    if (nodes.every(({ state }) => state === "applied")) this.#propagated.add(view.serviceId);
    const result = withDelivery(view, nodes, hasHttpRoutes(world, service), nowMs - firstDone.nowMs);
    this.#isWaiting ||= !result.done;
    return result;
  }
}

/** Routes do not matter for a job, nor for a service that is unfinished, has failed, or neither runs nor sleeps. */
function needsRoutes({ mode, idleReplicas, stopped }: Service, { done, ok, healthy }: ProgressView): boolean {
  return done && ok && !isJobMode(mode) && (healthy > 0 || (idleReplicas !== undefined && stopped !== true));
}

/**
 * HTTP routes wait for a slow node without a limit, unless the command has --timeout. Other waits take as long as
 * that for the removal of a task from the routes.
 */
function withDelivery(
  view: ProgressView,
  nodes: readonly NodeDelivery[],
  isHttp: boolean,
  waitedMs: number,
): ProgressView {
  const namesOf = (...states: readonly NodeDelivery["state"][]): string =>
    nodes.flatMap(({ name, state }) => (states.includes(state) ? name : [])).join(", ");
  const withNote = (note: string): ProgressView => ({ ...view, message: `${view.message}; ${note}` });
  const waitingFor = (what: string): ProgressView => ({ ...withNote(`waiting ${what}`), done: false });
  const [reloading, lagging, refusing] = [namesOf("reloading"), namesOf("slow", "impaired"), namesOf("refusing")];
  if (reloading !== "")
    return waitedMs < RELOAD_TIMEOUT_MS
      ? waitingFor(`up to a minute for the ingress of ${reloading} to reload`)
      : {
          ...view,
          ok: false,
          message: `the ingress of ${reloading} does not serve its routes: \`davit node ls\` says why`,
        };
  const isServed = namesOf("applied") !== "";
  const isEarly = waitedMs < DEREGISTRATION_TIMEOUT_MS;
  if (lagging !== "") {
    if (waitedMs < REPORT_ROUTE_WAIT_AFTER_MS) return { ...view, done: false };
    return isEarly || (isHttp && (!isServed || namesOf("slow") !== ""))
      ? waitingFor(`for ${lagging} to apply the new routes`)
      : withNote(`${lagging} did not apply the new routes within ${DEREGISTRATION_TIMEOUT_MS / 1_000} s`);
  }
  if (refusing === "") return view;
  if (!isServed && waitedMs < INGRESS_START_TIMEOUT_MS) return waitingFor(`for the ingress of ${refusing}`);
  return {
    ...withNote(`the ingress of ${refusing} does not serve its routes`),
    ...(!isServed && { isUnserved: true }),
  };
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
