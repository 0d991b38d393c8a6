// Defines mutants (deliberate bugs) for routes: ended or deregistered tasks that still get traffic, early
// acknowledgements, and ignored health reports from peers.

import type { Mutant } from "./mutant.ts";

export const ROUTE_MUTANTS: readonly Mutant[] = [
  {
    name: "a deregistered task stays in the routes",
    invariant: "S15",
    in: "endpointStateOf",
    find: "|| task.deregistration !== undefined;",
    replace: ";",
  },
  {
    name: "a task is stopped before nodes acknowledge its deregistration",
    invariant: "S15",
    in: "PlanBuilder.finishDeregistration",
    find: "if (laggingNodes.length > 0 && !this.view.isDue(deregistration.startedAtMs + DEREGISTRATION_TIMEOUT_MS)) return;",
    replace: "if (laggingNodes.length > 99) return;",
    faults: ["network rules fail"],
  },
  {
    name: "routes are acknowledged when they are received, not when they are applied",
    invariant: "S15",
    in: "AppliedVersions.report",
    find: "...(applied === undefined ? {} : { applied })",
    replace: "applied: applied === undefined ? routes.version : routes.version",
    faults: ["network rules fail"],
  },
  {
    name: "a failed network controller counts as applied",
    invariant: "S15",
    in: "NetworkDriver.#apply",
    find: "this.#setProblem(controller.name, reasonOf(error)); return false;",
    replace: "this.#setProblem(controller.name, reasonOf(error));\n      return true;",
    faults: ["network rules fail"],
  },
  {
    name: "a terminated task stays in the routes",
    in: "wasReady",
    find: 'return status?.state === "running" && status.healthy === true;',
    replace: "return status !== undefined;",
    // In a cluster, the health report of the task's node removes the route too, which hides this bug.
    test: { file: "test/core/routes/service-routes.test.ts", title: "while the task is running and healthy" },
  },
  {
    name: "a peer's health report restores a deregistered endpoint",
    invariant: "S15",
    in: "PeerHealth.stateOf",
    find: 'if (routedState === "out") return "out";',
    replace: "",
  },
  {
    name: "a peer's health report never removes an endpoint",
    invariant: "S14",
    in: "PeerHealth.stateOf",
    find: 'confirmedAtMs < awaitedUntilMs ? "in" : "waiting";',
    replace: 'confirmedAtMs < awaitedUntilMs ? "in" : routedState;',
    faults: ["coordinator loses power", "coordinator paused", "container dies"],
  },
  {
    name: "a node that watches a peer does not tell the others when its heartbeats stop",
    invariant: "S14",
    in: "planWatching",
    find: "chain.find((peer) => !isSilent(peer))",
    replace: "chain[0]",
    faults: ["coordinator paused", "coordinator loses power", "host loses power"],
  },
  {
    name: "failed probes of a silent peer's endpoints are ignored",
    invariant: "S14",
    in: "PeerHealth.isUnreachable",
    find: "return this.#failures.get(address) === FAILURE_THRESHOLD;",
    replace: "return this.#failures.get(address) === 99;",
    faults: ["coordinator paused", "coordinator loses power", "host loses power"],
  },
];
