// Defines node conditions: problems of a connected node, such as a full disk. Each agent reports its own node's
// conditions. The exception is `mesh` (the network between nodes), which the coordinator derives from the reports of
// all agents. Each condition has a reason, a remedy, a metric, and events for its start and end. Pure.

import { NODE_CONDITIONS } from "#contract/base/constants.ts";
import type { WallMs } from "../../base/ids.ts";
import { describeIngressChoices } from "./ingress-label.ts";

const LOWEST_PRIORITY_EFFECT = "the node is the last choice for new tasks";

/**
 * The texts for each condition. `label` is the node's state in lists, `effect` is its consequence for the node,
 * `remedy` is the advice for the user, and `recoveryMessage` is used in the event when the condition ends.
 */
export const CONDITION_TEXTS = {
  engine: {
    label: "engine down",
    effect: "the node takes no new tasks",
    remedy: "run `systemctl status docker` on its host",
    recoveryMessage: "Docker answers again",
  },
  disk: {
    label: "disk full",
    effect: LOWEST_PRIORITY_EFFECT,
    remedy: "delete files on its host or enlarge the disk; `df -h`, `df -i` and `docker system df` show the usage",
    recoveryMessage: "its disk can be written to again",
  },
  memory: {
    label: "memory low",
    effect: LOWEST_PRIORITY_EFFECT,
    remedy: "give its services memory limits and reservations, or add memory",
    recoveryMessage: "memory is available again",
  },
  mesh: {
    label: "mesh down",
    effect: LOWEST_PRIORITY_EFFECT,
    remedy:
      "if the reason names a repair, do that. If the agent cannot configure something, `journalctl -u davit-agent` on its host shows why. Otherwise run `davit node check --all`: firewalls must allow the mesh's UDP port (by default 51820), and incoming and forwarded traffic on the interfaces davit-wg, davit-vx and davit0. Until then requests to its tasks can fail",
    recoveryMessage: "the mesh reports no fault any more",
  },
  ingress: {
    label: "ingress down",
    effect: LOWEST_PRIORITY_EFFECT,
    remedy: `if the reason names a repair, do that. If it names a program: ${describeIngressChoices("NODE")}. \`journalctl -u davit-ingress\` on its host shows other causes`,
    recoveryMessage: "its ingress works again",
  },
} as const;

export type ConditionName = keyof typeof CONDITION_TEXTS;
export const CONDITION_NAMES: readonly ConditionName[] = NODE_CONDITIONS;

export type NodeCondition = {
  /** For example "Docker does not answer". */
  readonly reason: string;
  /** Set for the condition `disk` if the disk is read-only rather than full. */
  readonly isReadOnly?: true;
  /** When the condition was first reported. The coordinator sets this field, and agents omit it. */
  readonly sinceMs?: WallMs;
};

/** A node's active conditions, by name. */
export type NodeConditions = { readonly [Name in ConditionName]?: NodeCondition };

const READ_ONLY_DISK = {
  ...CONDITION_TEXTS.disk,
  label: "disk read-only",
  remedy: "look for disk errors with 'dmesg' on its host, repair the file system, and mount it for writing",
} as const;

export function conditionTexts(
  name: ConditionName,
  { isReadOnly }: NodeCondition,
): Readonly<Record<"label" | "effect" | "remedy", string>> {
  return isReadOnly === true ? READ_ONLY_DISK : CONDITION_TEXTS[name];
}

/** Formats a condition's reason, effect and remedy as one message for users. */
export function describeCondition(name: ConditionName, condition: NodeCondition): string {
  const { effect, remedy } = conditionTexts(name, condition);
  return `${condition.reason}, so ${effect}; ${remedy}`;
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
export function conditionLabels(conditions: readonly (NodeCondition & { readonly name: ConditionName })[]): string {
  // A newer coordinator may report conditions that this version does not know.
  return conditions
    .map(({ name, ...condition }) => (name in CONDITION_TEXTS ? conditionTexts(name, condition).label : name))
    .join(", ");
}
