// Assigns the proxy's backends to routes. HAProxy cannot add backends at run time, so spare ones are kept ready for
// routes with default options. A route that finds no spare, has its own options or needs more servers gets a new
// backend, which requires a reload. A backend's name identifies its configuration, so a running backend with that name
// is always up to date. Pure.

import type { BackendInput } from "./render-backend.ts";

export type Backend = {
  readonly name: string;
  /** Digest of the backend's configuration, without its servers. */
  readonly signature: string;
  /** The number of server slots. */
  readonly slots: number;
  /** Key of the route that it serves. Absent for a spare backend. */
  readonly route?: string;
};

/**
 * Features that affect all routes. Each is enabled only while a route needs it, because it slows down every request.
 */
export type Frame = {
  /** A route uses TLS passthrough, which adds a frontend that routes by SNI in front of the HTTPS frontend. */
  readonly hasTcp: boolean;
  /** A route has access logging enabled. */
  readonly isLogged: boolean;
};

export type Layout = {
  /** The number of the next backend to create. */
  readonly next: number;
  readonly backends: readonly Backend[];
  readonly frame: Frame;
};

export const EMPTY_LAYOUT: Layout = { next: 1, backends: [], frame: { hasTcp: false, isLogged: false } };
/** The number of routes that can be added without a reload. A reload for a new backend refills the spares. */
export const SPARES = 32;
/**
 * The default number of server slots in a backend. It leaves room for about a dozen tasks and for replacements during
 * updates.
 */
export const USUAL_SLOTS = 16;

export type Demand = { readonly key: string; readonly input: BackendInput; readonly servers: number };

/**
 * Plans the next pool. `settings` are the global settings that the routes need. `signatureOf` returns the digest of a
 * backend's configuration, and `spareSignature` is that of a spare backend.
 */
export function planLayout(
  before: Layout,
  demands: readonly Demand[],
  plain: string,
  signatureOf: (input: BackendInput) => string,
  frame: Frame,
): Layout {
  const isFree = ({ route }: Backend): boolean => route === undefined || !demands.some(({ key }) => key === route);
  const plainOnes = before.backends.filter(({ signature }) => signature === plain);
  // Backends that were just released are reused last, because the running proxy may still send their old route to them.
  const free = [
    ...plainOnes.filter(({ route }) => route === undefined),
    ...plainOnes.filter((backend) => backend.route !== undefined && isFree(backend)),
  ];
  let { next } = before;
  let isGrown = false;
  const serving: Backend[] = [];
  for (const { key, input, servers } of demands) {
    const signature = signatureOf(input);
    const kept = before.backends.find((backend) => backend.route === key && fits(backend, signature, servers));
    if (kept !== undefined) {
      serving.push(kept);
      continue;
    }
    const at = free.findIndex((backend) => fits(backend, signature, servers));
    const [spare] = at === -1 ? [] : free.splice(at, 1);
    if (spare === undefined) isGrown = true;
    serving.push({ ...(spare ?? made(next, signature, slotsFor(servers))), route: key });
    if (spare === undefined) next += 1;
  }
  const spares = free.slice(0, SPARES).map(({ route: _route, ...backend }) => backend);
  // Refill the spares on the first start, or when a reload is needed anyway.
  const wanted = isGrown || before.backends.length === 0 ? SPARES : 0;
  while (spares.length < wanted) {
    spares.push(made(next, plain, USUAL_SLOTS));
    next += 1;
  }
  // Unneeded settings are dropped only when a reload is needed anyway, because a reload affects clients with open
  // connections.
  const isFresh = isGrown || before.backends.length === 0;
  const kept = isFresh ? frame : unionOf(before.frame, frame);
  return { next, backends: [...serving, ...spares], frame: kept };
}

function unionOf(a: Frame, b: Frame): Frame {
  return { hasTcp: a.hasTcp || b.hasTcp, isLogged: a.isLogged || b.isLogged };
}

/** Creates a backend. Its name identifies its whole configuration except its servers. */
function made(number: number, signature: string, slots: number): Backend {
  return { name: `b${number}-${signature}-${slots}`, signature, slots };
}

function fits(backend: Backend, signature: string, servers: number): boolean {
  return backend.signature === signature && backend.slots >= servers;
}

/** Leaves 50% headroom, for updates that start new tasks before they stop old ones. */
function slotsFor(servers: number): number {
  const wanted = Math.ceil(servers * 1.5);
  let slots = USUAL_SLOTS;
  while (slots < wanted) slots *= 2;
  return slots;
}
