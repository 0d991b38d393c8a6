// Defines node conditions, which are problems that prevent a connected node from working. The agent reports them with
// the node's facts. Each condition has a reason, a remedy, a metric, and events for its start and end. Pure.

import type { WallMs } from "./ids.ts";

/**
 * The texts for each condition. `effect` is its consequence for the node, `remedy` is the advice for the user, and
 * `recovery` is the event message when the condition ends.
 */
export const CONDITIONS = {
  engine: {
    effect: "the node takes no new tasks",
    remedy: "run 'systemctl status docker' on its host",
    recovery: "Docker answers again",
  },
} as const;

export type ConditionName = keyof typeof CONDITIONS;
export const CONDITION_NAMES = Object.keys(CONDITIONS) as readonly ConditionName[];

export type NodeCondition = {
  /** For example "Docker does not answer". */
  readonly reason: string;
  /** When the condition was first reported. The coordinator sets this field, and agents omit it. */
  readonly sinceMs?: WallMs;
};

/** A node's active conditions, by name. */
export type NodeConditions = { readonly [Name in ConditionName]?: NodeCondition };

/** Formats a condition's reason, effect and remedy as one message for users. */
export function describeCondition(name: ConditionName, { reason }: NodeCondition): string {
  return `${reason}, so ${CONDITIONS[name].effect}; ${CONDITIONS[name].remedy}`;
}

/** Applies `transform` to each condition and returns the results. */
export function mapConditions(
  conditions: NodeConditions,
  transform: (condition: NodeCondition, name: ConditionName) => NodeCondition,
): NodeConditions {
  return Object.fromEntries(
    CONDITION_NAMES.flatMap((name) => {
      const condition = conditions[name];
      return condition === undefined ? [] : [[name, transform(condition, name)]];
    }),
  );
}
