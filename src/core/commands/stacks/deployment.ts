// Defines the context of a deployment that is being computed: its inputs, and the steps and events collected so far.
// Pure.

import type { DeployStepView } from "#contract/services/stacks.ts";
import { DavitError } from "../../base/errors.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { PublishedPort } from "../../model/network/published-port.ts";
import type { Network, Volume } from "../../model/records.ts";
import type { NetworkSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandContext, standardEvent } from "../base/command.ts";

export type DeployContext = {
  readonly state: State;
  readonly context: CommandContext;
  readonly changeSet: ChangeSet;
  readonly steps: DeployStepView[];
  readonly warnings: string[];
  readonly stack: string;
  /** Services that restart because a dependency changes. */
  readonly servicesToRestart: ReadonlySet<string>;
  /** Set if the user wants new tasks even for unchanged services. */
  readonly isForced?: boolean;
  /** Allocates a virtual IP address for a service. */
  readonly allocateAddress: () => string;
  /** The published ports that were assigned to each service, by service name. */
  readonly ports: ReadonlyMap<string, readonly PublishedPort[]>;
};

/** Returns the state with the changes that the deployment has collected so far. */
export function stateSoFar({ state, changeSet }: Pick<DeployContext, "state" | "changeSet">): State {
  return stateAfter(state, changeSet.finish(undefined).changes);
}

export function nameTakenError(resourceKind: string, name: string, owner: string | undefined): DavitError {
  const ownership = owner === undefined ? "belongs to no stack" : `belongs to stack ${owner}`;
  return new DavitError("already_exists", `cannot create ${resourceKind} ${name}: it exists and ${ownership}`, {
    hint: `give the stack or the ${resourceKind} another name`,
  });
}

/** True if the existing volume or network belongs to another stack, and `spec` does not declare it as external. */
export function isOwnedByOtherStack(existing: Network | Volume, spec: NetworkSpec | VolumeSpec): boolean {
  return !spec.external && existing.stack !== spec.stack;
}

/** Adds a step for a volume or network, together with its event. */
export function addStepWithEvent(
  deploy: DeployContext,
  kind: "create" | "update" | "remove",
  resourceKind: "volume" | "network",
  subject: { readonly id: string; readonly name: string },
  description: string,
): void {
  const pastTense = { create: "created", update: "updated", remove: "removed" }[kind];
  deploy.changeSet.addEvent(standardEvent(`${resourceKind}.${pastTense}`, subject, description));
  addStep(deploy, kind, resourceKind, subject.name, description, `${resourceKind}.${pastTense}`);
}

export function addStep(
  deploy: Pick<DeployContext, "steps">,
  kind: DeployStepView["kind"],
  resourceKind: DeployStepView["subject"]["kind"],
  name: string,
  description: string,
  eventType?: string,
  replacesTasks = false,
): void {
  deploy.steps.push({
    kind,
    subject: { kind: resourceKind, name },
    description,
    replacesTasks,
    ...(eventType === undefined ? {} : { eventType }),
  });
}
