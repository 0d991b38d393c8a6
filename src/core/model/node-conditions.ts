// Conditions of a node: problems that keep a connected node from working. The agent reports them with the node's facts. Each has a reason, a
// remedy, an event when it starts and ends, and a metric. Pure.

import type { WallMs } from "./ids.ts";

/** `effect`: what davit does about it. `recovery`: the message of the event at its end. */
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
  /** "Docker does not answer" */
  readonly reason: string;
  /** When the coordinator first heard of it. Agents leave it out. */
  readonly sinceMs?: WallMs;
};

/** Contains only the conditions that are bad now. */
export type NodeConditions = { readonly [Name in ConditionName]?: NodeCondition };

/** The reason with its effect and remedy, for people. */
export function describeCondition(name: ConditionName, { reason }: NodeCondition): string {
  return `${reason}, so ${CONDITIONS[name].effect}; ${CONDITIONS[name].remedy}`;
}

/** The same conditions, each replaced by what `change` returns. */
export function mapConditions(
  conditions: NodeConditions,
  change: (condition: NodeCondition, name: ConditionName) => NodeCondition,
): NodeConditions {
  return Object.fromEntries(
    CONDITION_NAMES.flatMap((name) => {
      const condition = conditions[name];
      return condition === undefined ? [] : [[name, change(condition, name)]];
    }),
  );
}
