// Defines mutants (deliberate bugs) for the deployments and rollbacks of whole stacks. See mutants.ts.

import type { Mutant } from "./mutant.ts";

const MUTANTS: readonly Mutant[] = [
  {
    name: "a stack's rollback does not bring back removed services",
    invariant: "R1",
    in: "restoreServices",
    find: "const changed = [...returnServices(deploy, missing, goal)];",
    replace: "const changed: Service[] = [];",
  },
  {
    name: "a stack's rollback keeps the services that were added",
    invariant: "R1",
    in: "rollbackStack",
    find: "removeLast(deploy, added,",
    replace: "removeLast(deploy, added.filter((service) => service.leaving !== undefined),",
  },
  {
    name: "a stack's rollback takes each service one version back",
    invariant: "R1",
    in: "revertService",
    find: "applyRollback(state, changeSet, service, target.version, context);",
    replace: "applyRollback(state, changeSet, service, service.previousVersion ?? target.version, context);",
  },
  {
    name: "a stack's rollback skips a version that has worked",
    invariant: "R1",
    in: "goalServicesOf",
    find: "return hasFailed && good !== undefined",
    replace: "return good !== undefined",
  },
  {
    name: "a stack's rollback succeeds before its tasks are replaced",
    invariant: "R1",
    in: "rolloutResultOf",
    find: 'if (rollout.state === "switched") return "monitored";',
    replace: 'if (rollout.state === "rolling_back") return "succeeded";',
  },
  {
    name: "a stack's rollback returns to a deployment that has failed",
    invariant: "R2",
    in: "deploymentToReturnTo",
    find: 'number < undone && outcome === "succeeded"',
    replace: "number < undone",
  },
  {
    name: "a stack's leaving service is removed when any other one has succeeded",
    invariant: "R3",
    in: "planRemovals",
    find: "awaits.every(hasSucceeded)",
    replace: "awaits.some(hasSucceeded)",
  },
  {
    name: "a stack's leaving service keeps a route that its successor has taken",
    invariant: "R4",
    in: "withheldRoutesOf",
    find: "if (newestFirst.length === 0) return new Set();",
    replace: "if (newestFirst.length === 0 || service.leaving !== undefined) return new Set();",
  },
];

export const STACK_MUTANTS: readonly Mutant[] = MUTANTS.map((mutant) => ({ ...mutant, isAboutStacks: true }));
