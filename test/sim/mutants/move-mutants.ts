// Defines mutants (deliberate bugs) in the code that moves or delays tasks without a new version: rebalances, drains,
// in-place updates, generic resources and depends_on.

import type { Mutant } from "./mutant.ts";

export const MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: "one device is given to two tasks",
    invariant: "S12",
    in: "pickGenericIds",
    find: "const freeIds = allIds.filter((id) => usedGenericIds.get(kind)?.has(id) !== true).slice(0, amount);",
    replace: "const freeIds = allIds.slice(0, usedGenericIds.size > 1_000 ? 0 : amount);",
  },
  {
    name: "a rebalanced task stops before its replacement is healthy",
    invariant: "S8",
    in: "resolveRequestedMove",
    find: "if (replacement.isHealthy)",
    replace: "if (replacement.record.id !== original.record.id)",
  },
  {
    name: "the move budget ignores moves in progress",
    invariant: "S9",
    in: "MoveBudget.constructor",
    find: ": parallelism - movingCount;",
    replace: ": parallelism;",
  },
  {
    name: "generic resources are overcommitted",
    invariant: "S12",
    in: "describeMissingResources",
    find: "if (amount > free) missing.push(`${amount} ${kind}`);",
    replace: "if (amount > free + 99) missing.push(`${amount} ${kind}`);",
  },
  {
    name: "a service does not wait for its dependencies",
    invariant: "S13",
    in: "unmetDependency",
    find: "if (reason !== undefined) return { blocker, reason:",
    replace: 'if (reason === "never") return { blocker, reason:',
  },
  {
    name: "new limits are reported as applied without being sent to the engine",
    invariant: "L2",
    in: "planResize",
    find: "if (currentLimits === desiredLimits) return",
    replace: 'if (currentLimits !== "") return',
    commands: ["resources"],
  },
  {
    name: "a node that was lost twice gets no task, although one is pending",
    invariant: "L6",
    in: "checkConnection",
    find: 'if (presence === "ready") return world.shuttingDown',
    replace: 'if (presence === "ready" && (status?.lostAtMs ?? []).length < 2) return world.shuttingDown',
    faults: ["host loses power", "node isolated", "node cut from coordinator"],
  },
  {
    name: "the deadline of a drain never passes",
    invariant: "L5",
    in: "isDrainDeadlinePassed",
    find: "return untilMs !== undefined && view.isDue(untilMs);",
    replace: "return untilMs !== undefined && untilMs < 0;",
    commands: ["placement"],
  },
  {
    name: "a restart prepares the tasks of all slots at once",
    invariant: "S9",
    in: "planBatch",
    find: "let remainingPreparations = policy.parallelism === 0",
    replace:
      "let remainingPreparations = policy.parallelism === 0 || snapshot.rollout?.fromVersion === snapshot.service.version",
    services: "many replicas",
    commands: ["force"],
  },
  {
    name: "replace_after is ignored while the engine is down",
    invariant: "S20",
    in: "engineWaitReason",
    find: "task.record.nodeId, replaceAfterMs",
    replace: "task.record.nodeId",
    faults: ["engine away for long"],
  },
];
