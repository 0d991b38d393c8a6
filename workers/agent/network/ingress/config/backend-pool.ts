// Assigns the proxy's backends to routes. HAProxy cannot add backends at run time, so spare backends are kept ready for
// routes with default options. A route needs a new backend if no spare is left, if the route has its own options, or if
// the route needs more servers. A new backend requires a reload. A backend's name identifies its configuration, so a
// running backend with that name is always up to date. Pure.

import type { TrustedProxies } from "#core/model/network/ingress.ts";
import type { BackendInput } from "./render-backend.ts";

export type Backend = {
  readonly name: string;
  /** Digest of the backend's configuration, without its servers. */
  readonly signature: string;
  /** The number of server slots. */
  readonly slots: number;
  /** The host and path of the route that uses this backend. Absent for a spare backend. */
  readonly route?: string;
};

/**
 * Features that affect all routes. Each is enabled only while a route needs it, because it slows down every request.
 */
export type GlobalSettings = {
  /** A route uses TLS passthrough, which adds a frontend that routes by SNI in front of the HTTPS frontend. */
  readonly hasTcp: boolean;
  /** A route has access logging enabled. */
  readonly isLogged: boolean;
  /** The proxy also listens on IPv6. Unlike the other settings, this one never stays on for longer than it is wanted. */
  readonly hasIpv6?: boolean;
  /** Without it, the proxy has a thread for each core. */
  readonly hasOneThread?: boolean;
  readonly trusted?: TrustedProxies | undefined;
};

export type BackendPool = {
  /** The number of the next backend to create. */
  readonly next: number;
  readonly backends: readonly Backend[];
  /** The global settings that the proxy runs with. The name `frame` matches the key in the stored file. */
  readonly frame: GlobalSettings;
};

export const EMPTY_POOL: BackendPool = { next: 1, backends: [], frame: { hasTcp: false, isLogged: false } };
/** The number of routes that can be added without a reload. A reload for a new backend refills the spares. */
export const SPARE_BACKENDS = 32;
/**
 * The default number of server slots in a backend. It leaves room for about a dozen tasks and for replacements during
 * updates.
 */
export const DEFAULT_SERVER_SLOTS = 16;

export type BackendRequest = { readonly key: string; readonly input: BackendInput; readonly serverCount: number };

/**
 * Plans the next pool. `settings` are the global settings that the routes need. `signatureOf` returns the digest of a
 * backend's configuration, and `spareSignature` is the digest of a spare backend.
 */
export function planBackendPool(
  previousPool: BackendPool,
  requests: readonly BackendRequest[],
  spareSignature: string,
  signatureOf: (input: BackendInput) => string,
  settings: GlobalSettings,
): BackendPool {
  const isFree = ({ route }: Backend): boolean => route === undefined || !requests.some(({ key }) => key === route);
  const defaultBackends = previousPool.backends.filter(({ signature }) => signature === spareSignature);
  // Reuse recently released backends last. The running proxy may still be using them for their old routes.
  const freeBackends = [
    ...defaultBackends.filter(({ route }) => route === undefined),
    ...defaultBackends.filter((backend) => backend.route !== undefined && isFree(backend)),
  ];
  let { next } = previousPool;
  let hasNewBackend = false;
  const assignedBackends: Backend[] = [];
  for (const { key, input, serverCount } of requests) {
    const signature = signatureOf(input);
    const currentBackend = previousPool.backends.find(
      (backend) => backend.route === key && fits(backend, signature, serverCount),
    );
    if (currentBackend !== undefined) {
      assignedBackends.push(currentBackend);
      continue;
    }
    const index = freeBackends.findIndex((backend) => fits(backend, signature, serverCount));
    const [spare] = index === -1 ? [] : freeBackends.splice(index, 1);
    if (spare === undefined) hasNewBackend = true;
    assignedBackends.push({ ...(spare ?? newBackend(next, signature, slotsFor(serverCount))), route: key });
    if (spare === undefined) next += 1;
  }
  const spares = freeBackends.slice(0, SPARE_BACKENDS).map(({ route: _route, ...backend }) => backend);
  // Refill the spares on the first start, or when a reload is needed anyway.
  const spareTarget = hasNewBackend || previousPool.backends.length === 0 ? SPARE_BACKENDS : 0;
  while (spares.length < spareTarget) {
    spares.push(newBackend(next, spareSignature, DEFAULT_SERVER_SLOTS));
    next += 1;
  }
  // Unneeded settings are dropped only when a reload is needed anyway, because a reload affects clients with open
  // connections.
  const isReloading = hasNewBackend || previousPool.backends.length === 0;
  const nextSettings = isReloading ? settings : mergeSettings(previousPool.frame, settings);
  return { next, backends: [...assignedBackends, ...spares], frame: nextSettings };
}

function mergeSettings(previous: GlobalSettings, wanted: GlobalSettings): GlobalSettings {
  return { ...wanted, hasTcp: previous.hasTcp || wanted.hasTcp, isLogged: previous.isLogged || wanted.isLogged };
}

/** Creates a backend. Its name identifies its whole configuration except its servers. */
function newBackend(number: number, signature: string, slots: number): Backend {
  return { name: `b${number}-${signature}-${slots}`, signature, slots };
}

function fits(backend: Backend, signature: string, serverCount: number): boolean {
  return backend.signature === signature && backend.slots >= serverCount;
}

/** Leaves 50% headroom, for updates that start new tasks before they stop old ones. */
function slotsFor(serverCount: number): number {
  const needed = Math.ceil(serverCount * 1.5);
  let slots = DEFAULT_SERVER_SLOTS;
  while (slots < needed) slots *= 2;
  return slots;
}
