// Defines grants. A confined token may use only the resources of its own stacks. A grant permits a stack one more
// thing, such as a host name or a folder on the nodes. A grant is written as KIND or KIND=VALUE, both in commands and
// in the store. Pure.

import { closestMatch } from "../../base/closest-match.ts";
import { DavitError } from "../../base/errors.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { parseRepository } from "../volumes/backup-repository.ts";

/** The grants of all stacks that match a pattern. */
export type StackGrants = { readonly stack: string; readonly grants: readonly string[] };

type GrantRule = {
  /** A valid grant of this kind, for messages. */
  readonly example: string;
  /** Absent if the grant takes no value. */
  readonly isValid?: (value: string) => boolean;
  /** Whether a granted value includes a needed one. Default: they are equal. */
  readonly includes?: (granted: string, needed: string) => boolean;
  /** Set if a container with this grant may be able to control its node. */
  readonly mayControlNode?: true;
  /** Set if a container with this grant can use the data or the network of another stack. */
  readonly reachesOtherStacks?: true;
  /** Set if the token could misuse an old task with this grant: by a backup command, a sidecar, or more such tasks. */
  readonly countsInOldTasks?: true;
};

const MAX_GRANT_CHARS = 1_024;
const PORTS = /^(\d{1,5})(?:-(\d{1,5}))?(\/udp)?$/;

const matching = (pattern: RegExp) => (value: string) => pattern.test(value);
const isWord = matching(/^[^\s*]+$/);
const isPath = matching(/^\/[^*]*$/);
const named = (example: string): GrantRule => ({ example, isValid: matching(/^[^\s*]+\*?$/), includes: coversPrefix });

const GRANT_RULES = {
  host: {
    example: "host=shop.example.com",
    isValid: matching(/^(?=[^.])[a-z0-9-]*\*?[a-z0-9-]*(\.[a-z0-9-]+)*$/),
    includes: coversName,
  },
  port: { example: "port=8080, port=8000-8099 or port=53/udp", isValid: isPortRange, includes: coversPorts },
  certificate: named("certificate=shop"),
  image: {
    example: "image=registry.example.com/shop/web without a tag, or image=registry.example.com/*",
    isValid: (value) => matching(/^[^\s*@]+\*?$/)(value) && !/:[^/*]*$/.test(value),
    includes: coversImage,
    countsInOldTasks: true,
  },
  secret: { ...named("secret=smtp_password"), reachesOtherStacks: true },
  volume: { ...named("volume=uploads"), reachesOtherStacks: true },
  network: { ...named("network=proxy"), reachesOtherStacks: true },
  service: named("service=database_postgres"),
  backup: { example: "backup=n2:/backups", isValid: (value) => parseRepository(value) !== undefined },
  dns: { example: "dns=9.9.9.9", isValid: isWord, countsInOldTasks: true },
  priority: { example: "priority", countsInOldTasks: true },
  gpu: { example: "gpu", countsInOldTasks: true },
  program: { example: "program", countsInOldTasks: true },
  ulimit: { example: "ulimit=memlock", isValid: isWord },
  sysctl: { example: "sysctl=net.core.somaxconn", isValid: isWord },
  bind: {
    example: "bind=/srv/shop or bind=/etc/localtime:ro",
    isValid: isPath,
    includes: (granted, needed) => needed === granted || needed === `${granted}:ro`,
    mayControlNode: true,
  },
  device: { example: "device=/dev/ttyUSB0", isValid: isWord, mayControlNode: true },
  capability: { example: "capability=NET_ADMIN", isValid: matching(/^(?!CAP_)[A-Z_]+$/), mayControlNode: true },
  namespace: {
    example: "namespace=network, or pid, ipc, uts, user or cgroup",
    isValid: matching(/^(network|pid|ipc|uts|user|cgroup)$/),
    mayControlNode: true,
  },
  "security-opt": { example: "security-opt=apparmor=unconfined", isValid: isWord, mayControlNode: true },
  runtime: { example: "runtime=nvidia", isValid: isWord, mayControlNode: true },
  "log-driver": { example: "log-driver=journald", isValid: isWord, mayControlNode: true },
  "volume-driver": { example: "volume-driver=local", isValid: isWord, mayControlNode: true },
  privileged: { example: "privileged", mayControlNode: true },
} as const satisfies Readonly<Record<string, GrantRule>>;

export type GrantKind = keyof typeof GRANT_RULES;
export const GRANT_KINDS = Object.keys(GRANT_RULES) as readonly GrantKind[];

export function grantOf(kind: GrantKind, value?: string): string {
  return value === undefined ? kind : `${kind}=${value}`;
}

/**
 * Returns the grants as arguments for a shell. The values come from users' files, and an admin may paste the
 * result into a shell, so special characters are quoted.
 */
export function renderGrants(grants: readonly string[]): string {
  return grants.map(quoteWord).join(" ");
}

/** Throws `invalid_input` unless the text is a grant. */
export function checkGrant(text: string): void {
  const { kind, rule } = splitGrant(text);
  const message = `'${text.slice(0, 80)}' is not a grant`;
  if (rule === undefined) {
    const suggestion = closestMatch(kind, GRANT_KINDS);
    throw new DavitError(
      "invalid_input",
      suggestion === undefined ? message : `${message}; did you mean ${suggestion}?`,
      {
        hint: `write KIND or KIND=VALUE. The kinds are ${GRANT_KINDS.join(", ")}`,
      },
    );
  }
  if (!isValidGrant(text)) throw new DavitError("invalid_input", message, { hint: `write it like ${rule.example}` });
}

/** Whether an admin can give this grant. */
export function isValidGrant(text: string): boolean {
  const { value, rule } = splitGrant(text);
  if (rule === undefined || text.length > MAX_GRANT_CHARS || /\p{Cc}/u.test(text)) return false;
  return value === undefined ? rule.isValid === undefined : rule.isValid?.(value) === true;
}

/** Whether one of the grants includes the needed one. */
export function isGranted(grants: readonly string[], needed: string): boolean {
  const { kind, value = "", rule } = splitGrant(needed);
  return grants.some((grant) => {
    const granted = splitGrant(grant);
    return grant === needed || (granted.kind === kind && rule?.includes?.(granted.value ?? "", value) === true);
  });
}

/** Whether a container with this grant may be able to control its node. */
export function mayControlNode(grant: string): boolean {
  return splitGrant(grant).rule?.mayControlNode === true;
}

/** Whether code in a container with this grant gets at something outside its stack: its node, or others' data or networks. */
export function reachesOutside(grant: string): boolean {
  return mayControlNode(grant) || splitGrant(grant).rule?.reachesOtherStacks === true;
}

/** Whether a stack needs this grant for as long as a task of an earlier version has it, or can still be started. */
export function countsInOldTasks(grant: string): boolean {
  return reachesOutside(grant) || splitGrant(grant).rule?.countsInOldTasks === true;
}

function splitGrant(text: string): { kind: string; value: string | undefined; rule: GrantRule | undefined } {
  const [kind = "", ...rest] = text.split("=");
  const rule = Object.hasOwn(GRANT_RULES, kind) ? GRANT_RULES[kind as GrantKind] : undefined;
  return { kind, value: rest.length === 0 ? undefined : rest.join("="), rule };
}

function coversPrefix(granted: string, needed: string): boolean {
  return granted.endsWith("*") && needed.startsWith(granted.slice(0, -1));
}

/**
 * Whether the granted image name covers the needed one. Docker Hub's names are compared without `docker.io/`. Images
 * that the cluster stores itself have `host-5000/` instead of `host:5000/` in their names, so that form matches too.
 */
function coversImage(granted: string, needed: string): boolean {
  const spellings = [granted.replace(/^docker\.io\/(?!\*)/, ""), granted.replace(/:(?=\d+\/)/, "-")];
  return spellings.some((name) => name === needed || coversPrefix(name, needed));
}

/** A `*` stands for any characters within the first label of a host name. */
function coversName(granted: string, needed: string): boolean {
  const [start = "", end, ...more] = granted.split("*");
  if (end === undefined || more.length > 0 || needed.length < start.length + end.length) return false;
  const middle = needed.slice(start.length, needed.length - end.length);
  return needed.startsWith(start) && needed.endsWith(end) && !middle.includes(".");
}

function parsePorts(text: string): { readonly from: number; readonly to: number; readonly isUdp: boolean } {
  const [, from, to = from, udp] = PORTS.exec(text) ?? [];
  return { from: Number(from), to: Number(to), isUdp: udp !== undefined };
}

function isPortRange(text: string): boolean {
  const { from, to } = parsePorts(text);
  return from >= 1 && from <= to && to <= 65_535;
}

function coversPorts(grantedText: string, neededText: string): boolean {
  const [granted, needed] = [parsePorts(grantedText), parsePorts(neededText)];
  return granted.isUdp === needed.isUdp && granted.from <= needed.from && needed.to <= granted.to;
}
