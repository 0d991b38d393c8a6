// Generates random canary and blue-green policies, and user requests to running rollouts, including badly timed ones.

import type { Command } from "#core/commands/base/command.ts";
import { abortRollout, pauseRollout, promoteRollout, resumeRollout } from "#core/commands/services/rollouts.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { ServiceMode, TaskTemplate } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy, UpdateStrategy } from "#core/model/services/update-policy.ts";
import type { State } from "#core/model/world.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

/**
 * Returns random optional fields for an update policy. Only a service that can run two versions at once gets a
 * strategy.
 */
export function randomPolicyOptions(
  chance: SeededRandom,
  mode: ServiceMode,
  template: TaskTemplate,
): Pick<UpdatePolicy, "strategy" | "parallelismPercent" | "progressDeadlineMs"> {
  const strategy = canRunTwoVersions(mode, template) && chance.happens(0.4) ? randomStrategy(chance) : undefined;
  const parallelismPercent = chance.oneOf(undefined, undefined, undefined, 34, 100);
  return {
    ...randomDeadline(chance),
    ...(strategy === undefined ? {} : { strategy }),
    ...(parallelismPercent === undefined ? {} : { parallelismPercent }),
  };
}

/** Returns a progress deadline that is short enough to expire within a run. */
export function randomDeadline(chance: SeededRandom): { readonly progressDeadlineMs: number } {
  return { progressDeadlineMs: chance.oneOf(45_000, 90_000, 120_000) };
}

export function randomStrategy(chance: SeededRandom): UpdateStrategy {
  const holdMs = chance.oneOf(undefined, 0, 5_000, 20_000);
  const hold = holdMs === undefined ? {} : { holdMs };
  if (chance.happens(0.5)) return { kind: "blue-green", keepMs: chance.oneOf(0, 10_000, 40_000), ...hold };
  const canaries = chance.oneOf({ tasks: 1 }, { tasks: 2 }, { percent: 50 });
  return { kind: "canary", canaries, weight: chance.oneOf(0, 10, 100), ...hold };
}

function canRunTwoVersions(mode: ServiceMode, { container, ports, onLeaseLost }: TaskTemplate): boolean {
  if (onLeaseLost === "stop") return false;
  const isWriter = container.mounts.some((mount) => mount.kind === "volume" && !mount.readOnly);
  const isFixed = ports.some(({ published }) => published.from === published.to);
  return !isWriter && !(isFixed && mode.kind === "global");
}

/** Returns a random request to a running rollout, or undefined if there is none. */
export function randomRolloutRequest(
  chance: SeededRandom,
  state: State,
): { readonly what: string; readonly command: Command<unknown> } | undefined {
  const underWay = [...state.rollout.values()].filter(
    (rollout) =>
      state.service.has(rollout.id) && rollout.fromVersion !== undefined && rollout.completedAtMs === undefined,
  );
  const rollout = chance.pick(underWay);
  const verb = rollout === undefined ? undefined : chance.pick(verbsFor(rollout));
  if (rollout === undefined || verb === undefined) return undefined;
  const name = state.service.get(rollout.id)?.name ?? rollout.id;
  return { what: `${verb} the rollout of ${name}`, command: COMMANDS[verb]({ ref: rollout.id }) };
}

const COMMANDS = {
  pause: pauseRollout,
  resume: resumeRollout,
  abort: abortRollout,
  promote: promoteRollout,
} as const;

function verbsFor({ state }: Rollout): readonly (keyof typeof COMMANDS)[] {
  if (state === "trial") return ["promote", "promote", "promote", "pause", "abort"];
  if (state === "switched") return ["abort", "abort", "pause", "promote"];
  if (state === "paused" || state === "rollback_paused") return ["resume", "resume", "abort"];
  return ["pause", "pause", "abort", "promote"];
}
