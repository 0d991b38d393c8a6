// Defines mutants (deliberate bugs) for canary and blue-green updates. See mutants.ts.

import type { Mutant } from "./mutant.ts";

export const TRIAL_MUTANTS: readonly Mutant[] = [
  {
    name: "a wall clock that is set counts as time",
    in: "clockChanges",
    find: "if (isStep) return [note, ...moved(state, stepMs)];",
    replace: "if (isStep) return [note];",
    faults: ["coordinator's wall clock stepped"],
  },
  {
    name: "canaries take over before they are promoted",
    in: "planTaskSets",
    find: "if (isSwitched || !hasFrom) endWithoutReplacement(builder, slot);",
    replace:
      "if (workingSlots(taskSets.fresh).some((one) => one.slot === slot.slot && one.onlyNode === slot.onlyNode))\n      for (const task of slot.active) builder.end(task, `updated to version ${snapshot.service.version}`);\n    else if (isSwitched || !hasFrom) endWithoutReplacement(builder, slot);",
  },
  {
    name: "a promotion by itself counts the time in which a canary was not healthy",
    in: "planTrial",
    find: "if (rollout.healthySinceMs !== undefined) interrupt(builder, rollout, working, fresh.length);",
    replace: "if (rollout.healthySinceMs !== undefined) return;",
    faults: ["container dies", "host loses power", "node isolated", "engine restarted"],
  },
  {
    name: "a rollback goes on trial first",
    in: "stateOf",
    find: 'if (service.isRollback) return "rolling_back";',
    replace: "",
  },
  {
    name: "the progress deadline counts the time of a pause",
    in: "resume",
    find: "const atMs = isByHand ? countedSinceMs + pausedMs : nowMs;",
    replace: "const atMs = isByHand ? countedSinceMs : nowMs;",
  },
  {
    name: "a blue-green update switches before its new tasks are healthy",
    in: "planTrial",
    find: "if (working < fresh.length || (fresh.length === 0 && isOnLostOnes)) {",
    replace: "if (fresh.length === 0 && isOnLostOnes) {",
  },
  {
    name: "going back to a set that is still there ends it and starts it anew",
    in: "planSuperseded",
    find: "if (isFresh(task) || task.isCurrent) continue;",
    replace: "if (isFresh(task)) continue;",
  },
  {
    name: "more canaries are started than were asked for",
    in: "taskSetsOf",
    find: 'phaseOf(rollout) === "switched" ? counted.length : trialCount(strategy, counted.length);',
    replace: 'phaseOf(rollout) === "switched" ? counted.length : trialCount(strategy, counted.length) + 1;',
  },
  {
    name: "a rollout that makes no progress never ends",
    in: "isProgressDeadlineExceeded",
    find: "if (rollout.fromVersion === undefined) return false;",
    replace: "if (rollout.toVersion > 0) return false;",
  },
];
