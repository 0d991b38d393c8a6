// Defines mutants (deliberate bugs) in the code that moves or delays tasks without a new version: rebalances, drains,
// in-place updates, generic resources and depends_on.

import type { Mutant } from "./mutant.ts";

export const MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: "one device is given to two tasks",
    in: "idsFor",
    find: "const free = all.filter((id) => ids.get(kind)?.has(id) !== true).slice(0, amount);",
    replace: "const free = all.slice(0, ids.size > 1_000 ? 0 : amount);",
  },
  {
    name: "a rebalanced task leaves before the other one works",
    in: "settleMove",
    find: "if (replacement.isHealthy) builder.end(original, `rebalanced to ${where}`);",
    replace: "if (replacement.record.id !== original.record.id) builder.end(original, `rebalanced to ${where}`);",
  },
  {
    name: "what moves already is not counted",
    in: "MoveBudget.constructor",
    find: ": parallelism - moving;",
    replace: ": parallelism;",
  },
  {
    name: "named resources are given twice",
    in: "lacking",
    find: "if (amount > free) lacks.push(`${amount} ${kind}`);",
    replace: "if (amount > free + 99) lacks.push(`${amount} ${kind}`);",
  },
  {
    name: "nothing waits for what it depends on",
    in: "heldBack",
    find: "if (reason !== undefined) return { by, reason:",
    replace: 'if (reason === "never") return { by, reason:',
  },
  {
    name: "limits are said to be changed that the engine was never asked to change",
    in: "planResize",
    find: "if (has === wanted) return",
    replace: 'if (has !== "") return',
  },
  {
    name: "a node that was lost twice gets nothing, though a task waits",
    in: "isReady",
    find: 'if (presence === "ready") return world.leaving',
    replace: 'if (presence === "ready" && (status?.lostAtMs ?? []).length < 2) return world.leaving',
    faults: ["host loses power", "node isolated", "node cut from coordinator"],
  },
  {
    name: "the deadline of a drain never comes",
    in: "isDrainOver",
    find: "return untilMs !== undefined && view.isDue(untilMs);",
    replace: "return untilMs !== undefined && untilMs < 0;",
  },
];
