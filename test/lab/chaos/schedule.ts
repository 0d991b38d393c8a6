// Decides from a seed which faults a chaos run causes, where, and for how long. Has no side effects.

import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";

/** A host by its present role, so that a seed means the same after each takeover. */
export type Role = "primary" | "standby" | "witness" | "database" | "one writer" | "any host";

const MEMBER_ROLES = ["primary", "primary", "standby"] as const;
const HOST_ROLES = [...MEMBER_ROLES, "witness", "database", "one writer", "any host"] as const;

/** Each kind of fault, with the roles that it may hit. */
const ROLES_BY_KIND = {
  "power cut": HOST_ROLES,
  shutdown: HOST_ROLES,
  "host cut off": HOST_ROLES,
  "link cut": HOST_ROLES,
  "link cut one way": HOST_ROLES,
  "host paused": HOST_ROLES,
  "agent paused": HOST_ROLES,
  "agent killed": HOST_ROLES,
  "coordinator paused": MEMBER_ROLES,
  "coordinator killed": MEMBER_ROLES,
  "disk full": HOST_ROLES,
  "disk hangs": HOST_ROLES,
  "engine stopped": HOST_ROLES,
  "engine paused": HOST_ROLES,
} as const satisfies Record<string, readonly Role[]>;

export type FaultKind = keyof typeof ROLES_BY_KIND;
export const FAULT_KINDS = Object.keys(ROLES_BY_KIND) as readonly FaultKind[];

/** From below a node's lease (6 s) to beyond the replacement of a task that must never run twice (25 s). */
const DURATIONS_MS = [3_000, 8_000, 20_000, 20_000, 40_000] as const;
const SECOND_FAULT_PROBABILITY = 0.3;
/** A second fault begins while the cluster reacts to the first. */
const MAX_SECOND_DELAY_MS = 10_000;

export type PlannedFault = {
  readonly kind: FaultKind;
  readonly role: Role;
  /** From 0 to 1. Chooses the host where the role leaves a choice. */
  readonly choice: number;
  /** The time since the previous fault of the round began. */
  readonly delayMs: number;
};

export type PlannedRound = {
  readonly faults: readonly PlannedFault[];
  /** The time from the beginning of the last fault until all of them end. */
  readonly durationMs: number;
  /** Whether the database's volume is told to move just before the first fault. */
  readonly movesDatabase: boolean;
};

/** Returns round `index`, counted from 0. The first faults of the rounds go through all kinds before one repeats. */
export function planRound(seed: string, index: number): PlannedRound {
  const cycle = new SeededRandom(`${seed}/cycle ${Math.floor(index / FAULT_KINDS.length)}`);
  const order = FAULT_KINDS.map((kind) => ({ kind, rank: cycle.fraction() })).toSorted((a, b) => a.rank - b.rank);
  const random = new SeededRandom(`${seed}/round ${index}`);
  const plan = (kind: FaultKind = "power cut", delayMs = 0): PlannedFault => {
    const [first, ...others] = ROLES_BY_KIND[kind];
    return { kind, role: random.oneOf<Role>(first, ...others), choice: random.fraction(), delayMs };
  };
  const faults = [plan(order[index % order.length]?.kind)];
  if (random.happens(SECOND_FAULT_PROBABILITY))
    faults.push(plan(random.pick(FAULT_KINDS), random.below(MAX_SECOND_DELAY_MS)));
  return { faults, durationMs: random.oneOf<number>(...DURATIONS_MS), movesDatabase: random.happens(0.15) };
}

/** Which host has which role at the beginning of a round. */
export type HostRoles = {
  readonly hosts: readonly string[];
  readonly primary: string;
  readonly standby: string;
} & Readonly<Record<"witness" | "database" | "one writer", string | undefined>>;

export type Fault = {
  readonly kind: FaultKind;
  readonly host: string;
  /** The other end of a link. One end is always the primary. */
  readonly peer: string;
  /** All roles of the host. */
  readonly roles: readonly Role[];
  readonly delayMs: number;
};

/** Gives each fault of a round a host of its own. A fault whose host is taken goes to another one that it can hit. */
export function assignHosts({ faults }: PlannedRound, roles: HostRoles): readonly Fault[] {
  const { hosts, primary, standby } = roles;
  const assigned: Fault[] = [];
  for (const { kind, role, choice, delayMs } of faults) {
    const free = (ROLES_BY_KIND[kind] === MEMBER_ROLES ? [primary, standby] : hosts).filter((host) =>
      assigned.every((fault) => fault.host !== host),
    );
    const wanted = role === "any host" ? undefined : roles[role];
    const host = free.find((each) => each === wanted) ?? free[Math.floor(choice * free.length)] ?? primary;
    const held = (["primary", "standby", "witness", "database", "one writer"] as const).filter(
      (each) => roles[each] === host,
    );
    assigned.push({ kind, host, peer: host === primary ? standby : primary, roles: held, delayMs });
  }
  return assigned;
}

export function describeFault({ kind, host, peer, roles }: Fault): string {
  const where = kind.startsWith("link") ? `from ${host} to ${peer}` : `on ${host}`;
  return `${kind} ${where}${roles.length === 0 ? "" : ` (${host}: ${roles.join(", ")})`}`;
}
