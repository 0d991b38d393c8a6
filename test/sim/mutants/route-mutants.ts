// Defines mutants (deliberate bugs) for routes: ended or deregistered tasks that still get traffic, early
// acknowledgements, and ignored health reports from peers.

import type { Mutant } from "./mutant.ts";

export const ROUTE_MUTANTS: readonly Mutant[] = [
  {
    name: "a task that is withdrawn stays in the routes",
    in: "standingOf",
    find: '|| task.withdrawal !== undefined) return "out";',
    replace: ') return "out";',
  },
  {
    name: "a task is stopped though nodes have not acknowledged",
    in: "PlanBuilder.finishWithdrawal",
    find: "if (late.length > 0 && !this.view.isDue(withdrawal.startedAtMs + WITHDRAWAL_DEADLINE_MS)) return;",
    replace: "if (late.length > 99) return;",
    faults: ["network rules fail"],
  },
  {
    name: "routes are acknowledged when they are received",
    in: "AppliedWork.tell",
    find: "...(applied === undefined ? {} : { applied })",
    replace: "applied: applied === undefined ? routes.position : routes.position",
    faults: ["network rules fail"],
  },
  {
    name: "a part that failed counts as in force",
    in: "NetworkDriver.#apply",
    find: "this.#note(part.name, reasonOf(error));\n      return false;",
    replace: "this.#note(part.name, reasonOf(error));\n      return true;",
    faults: ["network rules fail"],
  },
  {
    name: "a task that ended stays in the routes",
    in: "wasReady",
    find: 'return status?.state === "running" && status.healthy === true;',
    replace: "return status !== undefined;",
  },
  {
    name: "a peer's word shows what is withdrawn",
    in: "PeerWords.standingOf",
    find: 'if (standing === "out") return "out";',
    replace: "",
  },
  {
    name: "a peer's word hides nothing",
    in: "PeerWords.standingOf",
    find: 'return word.tasks.has(taskId) ? "in" : "waiting";',
    replace: 'return word.tasks.has(taskId) ? "in" : standing;',
    faults: ["coordinator loses power", "coordinator paused", "container dies"],
  },
  {
    name: "what a silent peer's endpoints answer is not looked at",
    in: "PeerWords.isHidden",
    find: "return this.#failures.get(address) === FAILURES;",
    replace: "return this.#failures.get(address) === 99;",
    faults: ["coordinator paused", "coordinator loses power", "host loses power"],
  },
];
