// Defines node conditions, which are problems that prevent a connected node from working. The agent reports them with
// the node's facts, except `mesh`, which the coordinator derives from the reports of all agents. Each condition has a
// reason, a remedy, a metric, and events for its start and end. Pure.

import { NODE_CONDITIONS } from "../../contract/constants.ts";
import type { WallMs } from "./ids.ts";

const LAST_CHOICE = "the node is the last choice for new tasks";

/**
 * The texts for each condition. `label` is the node's state in lists, `effect` is its consequence for the node,
 * `remedy` is the advice for the user, and `recovery` is the event message when the condition ends.
 */
export const CONDITIONS = {
  engine: {
    label: "engine down",
    effect: "the node takes no new tasks",
    remedy: "run 'systemctl status docker' on its host",
    recovery: "Docker answers again",
  },
  disk: {
    label: "disk full",
    effect: LAST_CHOICE,
    remedy: "delete files on its host or enlarge the disk; 'df -h', 'df -i' and 'docker system df' show the usage",
    recovery: "its disk has room again",
  },
  memory: {
    label: "memory low",
    effect: LAST_CHOICE,
    remedy: "give its services memory limits and reservations, or add memory",
    recovery: "memory is available again",
  },
  mesh: {
    label: "mesh down",
    effect: LAST_CHOICE,
    remedy:
      "run 'davit node check'; firewalls must allow the mesh's UDP port, and input from davit-wg, davit-vx and davit0",
    recovery: "the mesh reports no fault any more",
  },
  ingress: {
    label: "ingress down",
    effect: LAST_CHOICE,
    remedy: "free ports 80 and 443 on its host, and read 'journalctl -u davit-ingress' there",
    recovery: "its ingress works again",
  },
} as const;

export type ConditionName = keyof typeof CONDITIONS;
export const CONDITION_NAMES: readonly ConditionName[] = NODE_CONDITIONS;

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

/** Formats active conditions as a node's state, such as "disk full, mesh down". */
export function conditionLabels(conditions: readonly { readonly name: ConditionName }[]): string {
  // A newer coordinator may report conditions that this version does not know.
  return conditions.map(({ name }) => (name in CONDITIONS ? CONDITIONS[name].label : name)).join(", ");
}
