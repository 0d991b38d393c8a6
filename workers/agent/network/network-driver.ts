// Applies the network configuration (the routes) on this node. The driver passes the newest configuration, called a
// view, to each network controller in turn. It does this again after every change, and retries failures with backoff.
// There are two stages. The base stage sets up the network that containers need before they start. The ingress stage
// then configures the proxy for external clients, so a slow or failing ingress does not delay containers or firewall
// rules. However, the node reports the routes as applied only after both stages, because until then the proxy may still
// send requests to a task that was removed from load balancing.

import type { IngressFault } from "#contract/base/constants.ts";
import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { NetworkController, NetworkState, NetworkView } from "#ports/node-network.ts";
import { isSameView, tasksWithReadyNetwork } from "./base/network-view.ts";
import { mayPostpone } from "./base/postponed-changes.ts";

const FIRST_RETRY_MS = 500;
/**
 * Maximum retry delay. It is short, because the node may route to removed tasks until a retry succeeds, and a retry is
 * cheap.
 */
const MAX_RETRY_MS = 4_000;
/** Interval for reconciling without a change, because another program may have changed the host's rules. */
const RECHECK_INTERVAL_MS = 30_000;
/**
 * A pass is one run of all controllers. After a pass, the driver pauses for at least `factor` times the duration of the
 * pass, up to `maxMs`. A change ends the pause. The agent has priority over Docker and containers, so without the pause
 * it would leave them no processor time on a very slow host. The pause before a retry is shorter, because tasks may be
 * waiting for the retry.
 */
const PAUSE = { recheck: { factor: 10, maxMs: 120_000 }, retry: { factor: 2, maxMs: 20_000 } } as const;
/** For this long after a pass, tasks that become ready are collected for one pass, unless they are needed at once. */
export const COLLECT_READY_TASKS_MS = 1_000;
/** A controller that takes longer than this is reported as not finished yet. */
export const SLOW_CONTROLLER_MS = 5_000;

export type NetworkInput = { readonly view: NetworkView; readonly version: DocumentVersion };

type NetworkDriverContext = {
  readonly controllers: readonly NetworkController[];
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the view to apply. Undefined until the node has its assignments (what to run) and its routes. */
  readonly input: () => NetworkInput | undefined;
  /** Returns the mesh of an edge node. It is set up even while there is no view. */
  readonly edgeMesh?: () => { readonly mesh: MeshRoutes; readonly nodeId: string } | undefined;
  /** Called when a view has been applied or the reported problems have changed. */
  readonly onChange: () => void;
  /** Called when one controller has applied a view, whether or not the others succeed. */
  readonly onControllerApplied: (controller: NetworkController, view: NetworkView) => void;
  /** Called when every controller has been given this input or a newer one, even if some failed. */
  readonly onPassFinished: (input: NetworkInput) => void;
};

class NetworkDriver {
  readonly #context: NetworkDriverContext;
  readonly #loop: Loop;
  /** Undefined until the first view is applied. */
  #stopWatchCallbacks: readonly (() => void)[] | undefined;
  #failedPasses = 0;
  /** The view that every controller has applied without a problem. The same view is not applied again. */
  #settledView: NetworkView | undefined;
  /** The views that the controllers have applied in the last pass, and its end. Undefined if it had a problem. */
  #lastPass: { readonly views: readonly NetworkView[]; readonly endedMs: number } | undefined;
  /** From this time, the controllers run even if the view has not changed. */
  #recheckAtMs = 0;
  #isRecheckRequested = false;
  #appliedVersion: DocumentVersion | undefined;
  #readyTasks: ReadonlySet<TaskId> = new Set();
  /** For each controller that has a problem of any severity, the reason. */
  readonly #problems = new Map<string, string>();
  /** The kind of the ingress's entry in `#problems`. */
  ingressFault: IngressFault | undefined;
  /** For each controller that failed completely in its last run, the reason. */
  readonly #failures = new Map<string, string | undefined>();

  constructor(context: NetworkDriverContext) {
    this.#context = context;
    this.#loop = new Loop({
      clock: context.clock,
      run: () => this.#run(),
      onError: (error) => context.log.error("cannot set up the network", { reason: reasonOf(error) }),
      retryMs: MAX_RETRY_MS,
    });
  }

  /** The newest version of the routes that this agent process has applied. */
  get appliedVersion(): DocumentVersion | undefined {
    return this.#appliedVersion;
  }

  /** Describes the current problems, except those in `totalFailure`. Undefined if there are none. */
  get partialProblems(): string | undefined {
    const problems = [...this.#problems].filter(([name, reason]) => reason !== this.#failures.get(name));
    return problems.length === 0 ? undefined : problems.map(([name, reason]) => `${name}: ${reason}`).join("; ");
  }

  /** The reason why a controller does not work at all, if there is such a controller. */
  get totalFailure(): string | undefined {
    return [...this.#failures.values()].find((reason) => reason !== undefined);
  }

  get state(): NetworkState {
    // Without controllers, tasks have nothing to wait for.
    if (this.#context.controllers.length === 0) return { isConfiguredFor: () => true, waitReason: "" };
    const readyTasks = this.#readyTasks;
    const view = this.#context.input()?.view;
    const waitReason = view === undefined ? "its routes have not arrived from the coordinator yet" : "being set up";
    return {
      isConfiguredFor: (taskId) => readyTasks.has(taskId),
      waitReason: this.partialProblems ?? waitReason,
      needsBridge: view?.services.some(({ waking }) => waking !== undefined) === true,
    };
  }

  /** Requests a pass even if the view has not changed, because the host's settings may have changed. */
  recheck(): void {
    this.#isRecheckRequested = true;
    this.wake();
  }

  /** Requests a pass if the view has changed. Calls made before the pass starts are merged into one. */
  wake(): void {
    if (this.#context.controllers.length === 0) {
      const input = this.#context.input();
      if (input === undefined) return;
      this.#appliedVersion = input.version;
      this.#context.onPassFinished(input);
      return;
    }
    this.#loop.wake();
  }

  stop(): void {
    this.#loop.stop();
    for (const stopWatch of this.#stopWatchCallbacks ?? []) stopWatch();
  }

  async #run(): Promise<number> {
    const input = this.#context.input();
    const startedMs = this.#context.clock.bootMs();
    if (input !== undefined && this.#isSettled(input.view, startedMs)) {
      this.#markApplied(input);
      this.#context.onPassFinished(input);
      return Math.ceil(this.#recheckAtMs - startedMs);
    }
    const postponedMs = input === undefined ? 0 : this.#postponeMs(input.view, startedMs);
    if (postponedMs > 0) return postponedMs;
    this.#isRecheckRequested = false;
    if (input !== undefined) {
      this.#stopWatchCallbacks ??= this.#context.controllers.flatMap(
        (controller) => controller.watch?.(() => this.recheck()) ?? [],
      );
      if (await this.#applyAll(input)) this.#markApplied(input);
      this.#context.onPassFinished(input);
    } else await this.#applyMeshOnly();
    // Problems that a controller reports after a successful apply are also retried with backoff.
    const isHealthy = this.#problems.size === 0;
    this.#failedPasses = isHealthy ? 0 : this.#failedPasses + 1;
    const waitMs = isHealthy ? RECHECK_INTERVAL_MS : backoffMs(FIRST_RETRY_MS, this.#failedPasses, MAX_RETRY_MS);
    const tookMs = this.#context.clock.bootMs() - startedMs;
    const { factor, maxMs } = isHealthy ? PAUSE.recheck : PAUSE.retry;
    const delayMs = Math.max(waitMs, Math.min(factor * tookMs, maxMs));
    this.#recheckAtMs = startedMs + tookMs + delayMs;
    return delayMs;
  }

  async #applyMeshOnly(): Promise<void> {
    const edge = this.#context.edgeMesh?.();
    if (edge === undefined) return;
    for (const controller of this.#context.controllers) {
      try {
        await controller.applyMeshOnly?.(edge.mesh, edge.nodeId);
        this.#setProblem(controller.name, controller.reportedProblem);
      } catch (error) {
        this.#setProblem(controller.name, reasonOf(error));
      }
    }
  }

  #isSettled(view: NetworkView, nowMs: number): boolean {
    if (this.#settledView === undefined || this.#isRecheckRequested || nowMs >= this.#recheckAtMs) return false;
    return isSameView(this.#settledView, view);
  }

  /** Returns how long the pass for this view may wait, or 0. */
  #postponeMs(view: NetworkView, nowMs: number): number {
    if (this.#lastPass === undefined || this.#isRecheckRequested) return 0;
    const { views, endedMs } = this.#lastPass;
    const leftMs = Math.ceil(endedMs + COLLECT_READY_TASKS_MS - nowMs);
    return leftMs > 0 && views.every((applied) => mayPostpone(applied, view)) ? leftMs : 0;
  }

  /** Runs every controller. Returns true if all of them applied this view or a newer one. */
  async #applyAll(initialInput: NetworkInput): Promise<boolean> {
    let areAllApplied = true;
    const views = [initialInput.view];
    this.#settledView = undefined;
    this.#lastPass = undefined;
    for (const controller of this.#context.controllers) {
      if (this.#loop.isStopped) return false;
      const { view } = this.#context.input() ?? initialInput;
      if (!views.some((known) => isSameView(known, view))) views.push(view);
      areAllApplied = (await this.#apply(controller, view)) && areAllApplied;
    }
    if (this.#problems.size > 0) return areAllApplied;
    this.#lastPass = { views, endedMs: this.#context.clock.bootMs() };
    if (views.length === 1) this.#settledView = initialInput.view;
    return areAllApplied;
  }

  async #apply(controller: NetworkController, view: NetworkView): Promise<boolean> {
    const { clock } = this.#context;
    const slowTimer = clock.after(SLOW_CONTROLLER_MS, () => this.#setProblem(controller.name, "not finished yet"));
    try {
      await controller.apply(view);
      this.#failures.set(controller.name, controller.fatalError);
      const fault = controller.fatalError === undefined ? controller.ingressFault : undefined;
      this.#setProblem(controller.name, controller.fatalError ?? controller.reportedProblem, fault);
      if (!this.#loop.isStopped) this.#context.onControllerApplied(controller, view);
      return true;
    } catch (error) {
      this.#failures.set(controller.name, `the agent cannot configure the ${controller.name}`);
      this.#setProblem(controller.name, reasonOf(error));
      return false;
    } finally {
      slowTimer.cancel();
    }
  }

  #setProblem(name: string, problem: string | undefined, fault?: IngressFault): void {
    if (this.#problems.get(name) === problem || this.#loop.isStopped) return;
    const { log, onChange } = this.#context;
    this.ingressFault = fault;
    if (problem === undefined) {
      this.#problems.delete(name);
      log.info("the network works again", { part: name });
    } else {
      this.#problems.set(name, problem);
      log.warn("the network has a problem", { part: name, reason: problem });
    }
    onChange();
  }

  #markApplied({ view, version }: NetworkInput): void {
    this.#appliedVersion = version;
    this.#readyTasks = tasksWithReadyNetwork(view);
    this.#context.onChange();
  }
}

export class NetworkStages {
  readonly #baseStage: NetworkDriver;
  readonly #ingressStage: NetworkDriver | undefined;
  /** The input for the ingress stage. */
  #ingressInput: NetworkInput | undefined;
  #isShuttingDown = false;

  constructor(context: Omit<NetworkDriverContext, "onPassFinished">) {
    const isIngress = ({ servesOnlyExternalClients }: NetworkController): boolean => servesOnlyExternalClients === true;
    const ingress = context.controllers.filter(isIngress);
    this.#ingressStage =
      ingress.length === 0
        ? undefined
        : new NetworkDriver({
            ...context,
            controllers: ingress,
            input: () => this.#ingressInput,
            onPassFinished: () => undefined,
          });
    this.#baseStage = new NetworkDriver({
      ...context,
      controllers: context.controllers.filter((controller) => !isIngress(controller)),
      onPassFinished: (input) => this.#startIngressStage(input),
    });
  }

  /** The newest version of the routes that both stages of this agent process have applied. */
  get appliedVersion(): DocumentVersion | undefined {
    const base = this.#baseStage.appliedVersion;
    if (this.#ingressStage === undefined || base === undefined) return base;
    const ingress = this.#ingressStage.appliedVersion;
    return ingress !== undefined && compareDocumentVersions(ingress, base) > 0 ? base : ingress;
  }

  /** Describes the current problems of both stages, or is undefined if there are none. */
  get problem(): string | undefined {
    const problems = [this.#baseStage.partialProblems, this.#ingressStage?.partialProblems].filter(
      (message) => message !== undefined,
    );
    return problems.length === 0 ? undefined : problems.join("; ");
  }

  get ingressFault(): IngressFault | undefined {
    const fault = this.#ingressStage?.ingressFault;
    return fault === "awaits_reload" && this.#baseStage.partialProblems !== undefined ? undefined : fault;
  }

  /** The reason why the network that containers need does not work, if any. */
  get setupFailure(): string | undefined {
    return this.#baseStage.totalFailure;
  }

  /** The reason why the ingress does not work at all, if any. A single rejected route does not count. */
  get ingressFailure(): string | undefined {
    return this.#ingressStage?.totalFailure;
  }

  get state(): NetworkState {
    return this.#baseStage.state;
  }

  /** Requests a pass if the view has changed. Calls made before the pass starts are merged into one. */
  wake(): void {
    this.#baseStage.wake();
  }

  /** Requests a pass of the base stage even if the view is the same, because the host's settings may have changed. */
  recheck(): void {
    this.#baseStage.recheck();
  }

  /** Makes the ingress fail its health check, so that load balancers send their clients to other nodes. */
  announceShutdown(): void {
    this.#isShuttingDown = true;
    if (this.#ingressInput !== undefined) this.#startIngressStage(this.#ingressInput);
  }

  stop(): void {
    this.#baseStage.stop();
    this.#ingressStage?.stop();
  }

  #startIngressStage({ view, version }: NetworkInput): void {
    const isUnavailable = this.#isShuttingDown || this.setupFailure !== undefined;
    this.#ingressInput = { view: isUnavailable ? { ...view, isUnavailable } : view, version };
    this.#ingressStage?.wake();
  }
}
