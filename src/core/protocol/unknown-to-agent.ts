// What tasks can ask for that agents of earlier versions would misread. Such a task goes only to nodes whose agents know it, so that a
// cluster works while it is upgraded node by node. Pure.

import { PROBES } from "../../contract/words.ts";
import { isFunction } from "../model/function.ts";
import { isClusterImage } from "../model/image.ts";
import { secretUses } from "../model/secret.ts";
import type { ProbeKind, TaskTemplate } from "../model/service-spec.ts";
import { STORED_IMAGES } from "./image-calls.ts";

/** The lowest PROTOCOL_VERSION whose agents know it, and what it is, for users. */
type Need = { readonly protocol: number; readonly what: string };

/** Folders that travel with a stack, and volumes that begin with one. */
export const FOLDERS = 2;

const SECRETS = 2;

export const FUNCTIONS = 4;

/** Tasks that are prepared and not started yet. An older agent would start them beside the tasks that they replace. */
export const PREPARATION = 3;

/** One function for each thing that a template can ask for and that not every agent knows. */
const NEEDS: readonly ((template: TaskTemplate) => Need | undefined)[] = [
  ({ container }) => (isFunction(container) ? { protocol: FUNCTIONS, what: "functions" } : undefined),
  ({ health: { probe } }) => {
    // data of a newer davit may have kinds that this one does not know either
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

/** The lowest PROTOCOL_VERSION whose agents know a kind of health check; undefined for one that only a newer davit has. */
export function probeSince(kind: string): number | undefined {
  return Object.hasOwn(PROBES, kind) ? PROBES[kind as ProbeKind].since : undefined;
}

/** What an agent of this protocol would misread in a template, in words; undefined if it knows all. */
export function unknownToAgent(protocol: number, template: TaskTemplate): string | undefined {
  for (const need of NEEDS) {
    const found = need(template);
    if (found !== undefined && found.protocol > protocol) return found.what;
  }
  return undefined;
}
