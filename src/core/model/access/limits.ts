// Defines the limits that keep one stack or token from filling the coordinator or reserving the nodes, and finds the
// value that applies to a stack. Pure.

import type { LimitName } from "#contract/base/constants.ts";
import { matchesStack } from "../services/stack-name.ts";

export { LIMIT_NAMES, type LimitName } from "#contract/base/constants.ts";

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
const RESERVE_LESS = "use fewer replicas or smaller reservations";

type Limit = {
  readonly defaultValue: number;
  /** Replaces the default in a stack that a confined token can deploy. */
  readonly confinedValue?: number;
  readonly unit: "count" | "bytes";
  /** Names what is counted. Messages put this text after the amount. */
  readonly noun: string;
  /** How a user gets below the limit. */
  readonly remedy: string;
};

export const LIMITS: Readonly<Record<LimitName, Limit>> = {
  /** Ten nodes have addresses for about this many containers. */
  tasks: { defaultValue: 2_500, unit: "count", noun: "tasks", remedy: "use fewer replicas or a shorter job history" },
  /** Enough for five services that each have the maximum number of ports. */
  ports: {
    defaultValue: 5_000,
    unit: "count",
    noun: "published ports",
    remedy: "publish fewer ports (a service with network_mode: host needs none)",
  },
  /** Before each reload, the proxy that all stacks share checks every route and computes every user's password hash. */
  routes: {
    defaultValue: 1_000,
    // On a busy node, 100 routes with options reload in 4 s, and 1,000 take longer than the agent waits.
    confinedValue: 200,
    unit: "count",
    noun: "ingress routes and users of routes",
    remedy: "use fewer routes, users, headers or addresses (`davit help limits`)",
  },
  /** A node loads this many in a few seconds. Its agent gives up after 30 s. */
  rules: {
    defaultValue: 50_000,
    unit: "count",
    noun: "network rules",
    remedy: "use fewer networks, published ports, replicas, aliases or callers in policies (`davit help limits`)",
  },
  /** The default is the number of volumes that one request can declare. */
  volumes: { defaultValue: 1_000, unit: "count", noun: "volumes", remedy: "remove unused volumes (`davit volume ls`)" },
  /** The default is the maximum size of one request. */
  specifications: {
    defaultValue: 16 * MIB,
    unit: "bytes",
    noun: "of specifications",
    remedy: "move large values and files into an image or a volume",
  },
  /** The default fits ten versions of an image of 5 GiB, even if they share no layer. */
  images: { defaultValue: 50 * GIB, unit: "bytes", noun: "of images", remedy: "remove images (`davit image ls`)" },
  /** This limit applies to each token separately. A push needs room for all its new layers at once. */
  uploads: {
    defaultValue: 20 * GIB,
    unit: "bytes",
    noun: "of uploaded layers that belong to no image",
    remedy: "push a smaller image, finish any interrupted pushes, or wait a day until their layers are deleted",
  },
  /** This default and the next are above any cluster, because only an admin knows what share a stack should get. */
  cpus: { defaultValue: 10_000, unit: "count", noun: "reserved CPUs", remedy: RESERVE_LESS },
  memory: { defaultValue: 100_000 * GIB, unit: "bytes", noun: "of reserved memory", remedy: RESERVE_LESS },
};

export type LimitValues = { readonly [Name in LimitName]?: number };
/** The limits that an admin has set. `stack` is a name or a pattern. Without it, they apply to all stacks. */
export type LimitSetting = { readonly stack?: string; readonly values: LimitValues };

/** Returns the setting for the stack itself, else for the longest pattern that covers it, else for all stacks. */
export function limitOf(
  settings: readonly LimitSetting[],
  name: LimitName,
  stack: string | undefined,
  isConfined = false,
): number {
  const rankOf = (setting: LimitSetting): number =>
    setting.stack === stack ? Number.MAX_SAFE_INTEGER : (setting.stack?.length ?? 0);
  const [closest] = settings
    .filter(({ values }) => values[name] !== undefined)
    .filter((setting) => setting.stack === undefined || matchesStack(setting.stack, stack))
    .toSorted((a, b) => rankOf(b) - rankOf(a));
  const { defaultValue, confinedValue = defaultValue } = LIMITS[name];
  return closest?.values[name] ?? (isConfined ? confinedValue : defaultValue);
}

/**
 * Returns the limit for a stack's stored versions. All versions fit even if each is as large as the `specifications`
 * limit allows. The result is never lower than the default.
 */
export function historyLimitOf(settings: readonly LimitSetting[], stack: string | undefined): number {
  return 12 * Math.max(limitOf(settings, "specifications", stack), LIMITS.specifications.defaultValue);
}

/** Formats an amount like "2500" or "16.1 MiB". Rounds up, so that an excess never looks equal to its limit. */
export function formatAmount(name: LimitName, amount: number): string {
  if (LIMITS[name].unit === "count") return String(amount);
  const [unit, bytes] = amount >= GIB ? ["GiB", GIB] : amount >= MIB ? ["MiB", MIB] : ["KiB", 1024];
  return `${Math.ceil((amount / bytes) * 10) / 10} ${unit}`;
}

/** Tells the user what to do about an amount that exceeds its limit. The command in it suggests twice that amount. */
export function limitHint(name: LimitName, amount: number, stack: string | undefined): string {
  const value = formatAmount(name, 2 * amount).replace(" ", "");
  const scope = stack === undefined ? "" : ` --stack ${stack.endsWith("*") ? `'${stack}'` : stack}`;
  return `${LIMITS[name].remedy}, or ask an admin to raise the limit: \`davit limits${scope} --${name} ${value}\``;
}
