// Defines mutants (deliberate bugs) for canary and blue-green updates. See mutants.ts.

import type { Mutant } from "./mutant.ts";

export const TRIAL_MUTANTS: readonly Mutant[] = [
  {
    name: "a wall clock jump counts as elapsed time",
    invariant: "L2",
    in: "clockJumpChanges",
    find: "if (isJump) return [clockUpdate, ...shiftTimestamps(state, jumpMs)];",
    replace: "if (isJump) return [clockUpdate];",
    faults: ["coordinator's wall clock stepped"],
  },
  {
    name: "canaries replace old tasks before they are promoted",
    invariant: "S10",
    in: "planTaskSets",
    find: "if (isSwitched || !hasPreviousVersion) stopWithoutReplacement(builder, slot);",
    replace:
      'if (healthyOrCompletedSlots(taskSets.newSlots).some((one) => one.slot === slot.slot && one.boundNodeId === slot.boundNodeId))\n      for (const task of slot.active) builder.stopGracefully(task, `updated to version ${snapshot.service.version}`, "update");\n    else if (isSwitched || !hasPreviousVersion) stopWithoutReplacement(builder, slot);',
    services: "trial",
    commands: ["image", "nothing"],
  },
  {
    name: "automatic promotion counts the time in which a canary was unhealthy",
    invariant: "S10",
    in: "planTrial",
    find: "if (rollout.healthySinceMs !== undefined) resetHealthyTimer(builder, rollout, workingCount, newSlots.length);",
    replace: "if (rollout.healthySinceMs !== undefined) return;",
    faults: ["container dies"],
    services: "trial",
    commands: ["image", "nothing"],
  },
  {
    name: "a rollback starts with a trial phase",
    invariant: "S11",
    in: "initialStateOf",
    find: 'if (service.isRollback) return "rolling_back";',
    replace: "",
  },
  {
    name: "the progress deadline counts the time of a pause",
    invariant: "L2",
    in: "resume",
    find: "const atMs = isManualPause ? lastProgressMs + pausedMs : nowMs;",
    replace: "const atMs = isManualPause ? lastProgressMs : nowMs;",
    services: "many replicas",
    commands: ["image", "rollout", "nothing"],
  },
  {
    name: "a blue-green update switches before its new tasks are healthy",
    invariant: "S10",
    in: "planTrial",
    find: "if (workingCount < newSlots.length || (newSlots.length === 0 && expectsTasks)) {",
    replace: "if (newSlots.length === 0 && expectsTasks) {",
  },
  {
    name: "returning to a task set that still runs stops and restarts it",
    invariant: "S11",
    in: "stopSupersededTasks",
    find: "if (isNewTask(task) || task.isCurrent) continue;",
    replace: "if (isNewTask(task)) continue;",
    services: "trial",
    commands: ["image", "rollback", "rollout"],
  },
  {
    name: "more canaries are started than were requested",
    invariant: "S8",
    in: "taskSetsOf",
    find: 'phaseOf(rollout) === "switched" ? awaitedSlots.length : trialSlotCount(strategy, awaitedSlots.length);',
    replace:
      'phaseOf(rollout) === "switched" ? awaitedSlots.length : trialSlotCount(strategy, awaitedSlots.length) + 1;',
    services: "trial",
    commands: ["image"],
  },
  {
    name: "a rollout that makes no progress never ends",
    in: "isProgressDeadlineExceeded",
    find: "if (rollout.fromVersion === undefined) return false;",
    replace: "if (rollout.toVersion > 0) return false;",
    test: { file: "test/core/plan/rollout/progress.test.ts", title: "exceeds its progress deadline pauses" },
  },
];
