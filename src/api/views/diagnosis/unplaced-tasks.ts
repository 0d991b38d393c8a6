// Decides whether a command goes on waiting for a task that has no node. Services and jobs share this rule.

import { isRelocating } from "#core/commands/volumes/relocate-configuration.ts";
import { nodesForTemplates } from "#core/facts/nodes/node-constraints.ts";
import { isAnyNodeUnresponsive, isAnyWatchdogUntested } from "#core/facts/nodes/nodes.ts";
import type { Task } from "#core/model/records.ts";
import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import type { World } from "#core/model/world.ts";

/** Docker can be busy for a while, as when it deletes many files. After this time, it probably needs a user. */
const MAX_ENGINE_WAIT_MS = 120_000;

/**
 * An unresponsive node is not lost yet, and may still run the task. A task with `onLeaseLost: "stop"` must never run
 * twice. It needs a node whose watchdog can stop it, and a new agent may still be testing its watchdog.
 */
export function mayFitSoon(world: World, template: TaskTemplate, tasks: readonly Task[]): boolean {
  const nodes = nodesForTemplates(world.state, [template]);
  return (
    tasks.some(({ waitsFor }) => waitsFor === "transfer") ||
    isAnyNodeUnresponsive(world, nodes) ||
    nodes.some(({ id }) => (world.engineDownMs?.(id) ?? Infinity) < MAX_ENGINE_WAIT_MS) ||
    isRelocating(world, tasks) ||
    (template.onLeaseLost === "stop" && isAnyWatchdogUntested(world, nodes))
  );
}
