// Defines what both directions of the translation between Swarm's and davit's specifications share: units, the labels
// by which Docker finds a stack's objects, and the objects that services refer to. Pure.

import type { ConfigView } from "#contract/services/configs.ts";
import type { Labels } from "#core/model/services/service-spec.ts";

export const NANOSECONDS_PER_MS = 1e6;
export const NANO_CPUS_PER_CORE = 1e9;

export const STACK_LABEL = "com.docker.stack.namespace";
/** `docker stack deploy` compares this label with the file's image. */
export const IMAGE_LABEL = "com.docker.stack.image";
/**
 * `--constraint-rm` and Ansible compare constraints as text, but davit stores them parsed. So this service label keeps
 * the original text of each constraint that davit would format differently, one on each line.
 */
export const SPELLING_LABEL = "com.docker.swarm.constraints";
/** The name and the ID of the network that stands for `network_mode: host`. */
export const HOST_NETWORK = "host";
export const SECRETS_FOLDER = "/run/secrets/";

/**
 * A placeholder digest that means "pull the newest image". If the user wants the newest image of a tag, the docker CLI
 * asks for the tag's digest and appends it to the image name. davit answers with this placeholder, and recognizes it in
 * the specification that the CLI sends next. The nodes then resolve the tag, as for any deployment.
 */
export const PULL_DIGEST = `sha256:${"0".repeat(64)}`;

/** The entries of `security_opt` that Swarm can express. */
export const SECURITY_OPTIONS = {
  noNewPrivileges: "no-new-privileges:true",
  noSeccomp: "seccomp=unconfined",
  noAppArmor: "apparmor=unconfined",
} as const;

type Named = { readonly id: string; readonly name: string };

/** Swarm's specifications refer to these objects by ID, and davit's by name. */
export type References = {
  readonly networks: readonly Named[];
  readonly secrets: readonly Named[];
  readonly configs: readonly Pick<ConfigView, "id" | "name" | "services">[];
};

/** davit stores an object's stack in a field, and Swarm in a label. */
export function withStackLabel(labels: Labels | undefined, stack: string | undefined): Labels {
  return { ...labels, ...(stack === undefined ? {} : { [STACK_LABEL]: stack }) };
}

export function splitStackLabel(all: Labels | null | undefined): { readonly labels: Labels; readonly stack?: string } {
  const { [STACK_LABEL]: stack, ...labels } = all ?? {};
  return { labels, ...(stack === undefined ? {} : { stack }) };
}

/** Returns the name by which other services find a service of a stack: `web` for `shop_web`. */
export function shortNameOf(name: string, stack: string | undefined): string | undefined {
  return stack !== undefined && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : undefined;
}

type Defined<Fields> = { [Key in keyof Fields]?: Exclude<Fields[Key], undefined> };

/** Removes the fields that are undefined. */
export function defined<const Fields extends object>(all: Fields): Defined<Fields> {
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)) as Defined<Fields>;
}

/** Returns undefined for an empty list or object, which both APIs omit. */
export function unlessEmpty<Value extends object>(value: Value | undefined): Value | undefined {
  return value === undefined || Object.keys(value).length === 0 ? undefined : value;
}
