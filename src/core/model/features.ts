// Lists what this release adds to the previous one, and tells whether an agent, a coordinator or a binary has it. Older
// builds are outdated: such an agent keeps its containers and can be upgraded, but gets no new work. This is the only
// file that compares protocol versions to find that out. Pure.

import type { NodeId } from "../base/ids.ts";
import type { State } from "./world.ts";

/** The only other release that works together with this one, and its PROTOCOL_VERSION. */
export const PREVIOUS_RELEASE = { version: "0.6.0", protocol: 11 } as const;

/** Agents with a lower PROTOCOL_VERSION run no commands on their host, so only a login can replace them. */
const FIRST_PROTOCOL_WITH_COMMANDS = 2;

/** The first PROTOCOL_VERSION with each feature that the previous release lacks. */
export const FIRST_PROTOCOL = {
  /** Agents request the routes of a task while a service behind it is updated. */
  frontQuestions: 12,
  /** The coordinator finds dangers, records the branch of a deployment, and can keep services that a file lacks. */
  dangers: 12,
  /** Agents look into folders and volumes, and start no task while one of its known folders is gone. */
  knownFolders: 12,
  /** Agents merge edited files into a volume that tasks have written to, and list chosen paths of a volume. */
  mergedEdits: 12,
  /** Agents report `ingressFault`. */
  ingressFaults: 12,
  /** Agents copy a registry's image from each other when the registry fails. */
  imageCopies: 12,
  /** Agents check one part of a repository. */
  partialChecks: 12,
  /** The coordinator keeps the Compose file of a deployment, and agents export a moment that they hold. */
  stackExports: 12,
  /** Agents freeze a whole stack while it is idle. */
  sleepingStacks: 12,
} as const;

export type Feature = keyof typeof FIRST_PROTOCOL;

/** What an agent, a coordinator or a binary reports about itself. */
export type Build = { readonly protocol?: number | undefined };

/** The first agents reported no version. A node that has not reported yet counts as one of them. */
export function protocolOf(build: Build | undefined): number {
  return build?.protocol ?? 1;
}

/** A number stands for all that this version has. */
export function supports(build: Build | undefined, feature: Feature | number): boolean {
  return protocolOf(build) >= (typeof feature === "number" ? feature : FIRST_PROTOCOL[feature]);
}

export function nodeSupports({ nodeStatus }: State, id: NodeId, feature: Feature): boolean {
  return supports(nodeStatus.get(id), feature);
}

/** Whether a build is older than the previous release. A node that has not reported yet is not known to be. */
export function isOutdated(build: Build | undefined): boolean {
  return build !== undefined && !supports(build, PREVIOUS_RELEASE.protocol);
}

export function hasOutdatedAgent({ nodeStatus }: State, id: NodeId): boolean {
  return isOutdated(nodeStatus.get(id));
}

export function canReplaceItself(agent: Build): boolean {
  return supports(agent, FIRST_PROTOCOL_WITH_COMMANDS);
}
