// Defines what the import reads from a Swarm, and answers questions about it. Pure.

import { IMAGE_LABEL, STACK_LABEL } from "#docker-api/conventions.ts";
import type {
  SwarmAttachment,
  SwarmConfig,
  SwarmLabels,
  SwarmNetwork,
  SwarmNode,
  SwarmSecret,
  SwarmService,
  SwarmTask,
} from "#docker-api/swarm-types.ts";

export type Swarm = {
  readonly services: readonly SwarmService[];
  readonly tasks: readonly SwarmTask[];
  readonly nodes: readonly SwarmNode[];
  readonly networks: readonly SwarmNetwork[];
  readonly secrets: readonly SwarmSecret[];
  readonly configs: readonly SwarmConfig[];
};

/** `docker stack deploy` adds these labels itself. */
const GENERATED_LABELS: ReadonlySet<string> = new Set([STACK_LABEL, IMAGE_LABEL]);

/** Returns the stack that has created an object with these labels. */
export function stackOf(labels: SwarmLabels | null | undefined): string | undefined {
  return labels?.[STACK_LABEL];
}

/** Returns the labels that the user has set. */
export function userLabels(labels: SwarmLabels | null | undefined): SwarmLabels {
  return Object.fromEntries(Object.entries(labels ?? {}).filter(([name]) => !GENERATED_LABELS.has(name)));
}

export function isReplicated({ Spec }: SwarmService): boolean {
  return Spec.Mode === undefined || Spec.Mode.Replicated !== undefined;
}

export function attachmentsOf({ Spec }: SwarmService): readonly SwarmAttachment[] {
  return Spec.TaskTemplate?.Networks ?? Spec.Networks ?? [];
}

/** Returns the host name, which is also the name that `davit node add` gives the node. */
export function nodeName({ ID, Description }: SwarmNode): string {
  return Description?.Hostname ?? ID;
}

/** Prefers `ManagerStatus.Addr`, because Swarm reports 0.0.0.0 in `Status.Addr` for some managers. */
export function nodeAddress({ Status, ManagerStatus }: SwarmNode): string {
  return ManagerStatus?.Addr?.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1") ?? Status.Addr ?? "";
}

/** A task that has had a container, with its node. */
export type StartedTask = { readonly task: SwarmTask; readonly node: SwarmNode; readonly isRunning: boolean };

/** Returns the started tasks of a service that the Swarm still knows, newest first. */
export function startedTasks({ tasks, nodes }: Swarm, service: SwarmService): readonly StartedTask[] {
  return tasks
    .filter(({ ServiceID, Status }) => ServiceID === service.ID && Boolean(Status.ContainerStatus?.ContainerID))
    .toSorted((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))
    .flatMap((task) => {
      const node = nodes.find(({ ID }) => ID === task.NodeID);
      // The task of a node that is down keeps the state "running".
      const isRunning = task.Status.State === "running" && task.DesiredState === "running";
      return node === undefined ? [] : [{ task, node, isRunning }];
    });
}
