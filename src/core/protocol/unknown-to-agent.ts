// Lists the task features that older agents would misread. A task that uses one is placed only on nodes whose agents
// support it, so that a cluster keeps working while it is upgraded node by node. Pure.

import { PROBES } from "../../contract/words.ts";
import { isFunction } from "../model/function.ts";
import { isClusterImage } from "../model/image.ts";
import { secretUses } from "../model/secret.ts";
import type { ProbeKind, TaskTemplate } from "../model/service-spec.ts";
import { STORED_IMAGES } from "./image-calls.ts";

/** A feature's name for users, and the lowest PROTOCOL_VERSION whose agents support it. */
type Need = { readonly protocol: number; readonly what: string };

/** Folders that are uploaded with a stack, and volumes that are initialised from one. */
export const FOLDERS = 2;

const SECRETS = 2;

export const FUNCTIONS = 4;

/** Tasks that are prepared but not started yet. An older agent would start them next to the tasks that they replace. */
export const PREPARATION = 3;

/** One detector for each template feature that not every agent supports. */
const NEEDS: readonly ((template: TaskTemplate) => Need | undefined)[] = [
  ({ container }) => (isFunction(container) ? { protocol: FUNCTIONS, what: "functions" } : undefined),
  ({ health: { probe } }) => {
    // Data from a newer davit may contain probe kinds that this version does not support either.
    const protocol = probeSince(probe.kind) ?? Infinity;
    return protocol === 1 ? undefined : { protocol, what: `${probe.kind} health checks` };
  },
  ({ container }) =>
    container.mounts.some((mount) => mount.kind === "tmpfs" && mount.options !== undefined)
      ? { protocol: 2, what: "options of tmpfs beyond size and mode" }
      : undefined,
  ({ container }) =>
    container.mounts.some(({ kind }) => kind === "folder")
      ? { protocol: FOLDERS, what: "folders of a stack" }
      : undefined,
  ({ container }) => (secretUses(container).length > 0 ? { protocol: SECRETS, what: "secrets" } : undefined),
  ({ container }) =>
    isClusterImage(container.image) ? { protocol: STORED_IMAGES, what: "images without a registry" } : undefined,
];

/**
 * Returns the lowest PROTOCOL_VERSION whose agents support a kind of health check, or undefined if only a newer davit
 * has that kind.
 */
export function probeSince(kind: string): number | undefined {
  return Object.hasOwn(PROBES, kind) ? PROBES[kind as ProbeKind].since : undefined;
}

/**
 * Returns the name of a feature in the template that agents of this protocol version do not support, or undefined if
 * they support all.
 */
export function unknownToAgent(protocol: number, template: TaskTemplate): string | undefined {
  for (const need of NEEDS) {
    const found = need(template);
    if (found !== undefined && found.protocol > protocol) return found.what;
  }
  return undefined;
}
