// Updates a running HAProxy through its runtime API: reads the current state and sends only the differences. It keeps
// no state, so restarts of the agent or the proxy do not matter.

import { X509Certificate } from "node:crypto";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import type { BackendPool } from "./config/backend-pool.ts";
import { backendNamesByRoute } from "./config/dashboard-backend.ts";
import { isHoldBackend } from "./config/hold.ts";
import { backendOfMapValue, challengesMap, healthMap, type ProxyMap, routesMap } from "./config/maps.ts";
import type { ProxyConfig, ProxyCertificate, ProxyRoute, ProxyServer } from "./config/proxy-config.ts";
import { CERTIFICATE_LIST, CHALLENGES_MAP, HEALTH_MAP, type IngressPaths, ROUTES_MAP } from "./config/render-config.ts";
import {
  type BackendSample,
  infoField,
  parseCertificateList,
  parseConnections,
  parseFingerprint,
  parseMap,
  parseSamples,
  parseServers,
  parseWorkers,
  type RunningServers,
  type Workers,
} from "./parse-runtime.ts";
import {
  planCheckReset,
  planServers,
  planIdleClose,
  planDeregistration,
  type ServerCommands,
  planHolds,
} from "./plan-servers.ts";
import { MASTER, type ProxySocket } from "./proxy-socket.ts";

/** Maximum payload of one command. HAProxy reads a command and its payload into one 16 KiB buffer. */
const MAX_PAYLOAD_BYTES = 12_000;
/** Matches the lines that HAProxy prints for a successful command. */
const SUCCESS_PATTERN =
  /^$|changed from|no need to change|^nothing changed|^Success!$|^Committing |^Transaction |^New |^Inserting |^Deleting |^Removing |^Entry .* deleted|^Certificate .* deleted|^\.+$/;
/** HAProxy's answer to any change of a server, once a reload has told the worker to stop. */
const BACKEND_STOPPED = "Proxy is disabled.";

/** A certificate whose PEM is available on this node. */
export type AvailableCertificate = ProxyCertificate & { readonly pem: string };
export type ServableConfig = Omit<ProxyConfig, "certificates"> & {
  readonly certificates: readonly AvailableCertificate[];
};

export type SyncTarget = {
  readonly config: ServableConfig;
  readonly pool: BackendPool;
  /**
   * The path of each certificate by name. Absent if the files could not be read or written; the loaded certificates are
   * then left unchanged.
   */
  readonly certificateFiles?: ReadonlyMap<string, string>;
  readonly settingsSignature: string;
};

export type SyncResult = {
  /** Keys of the routes that need a reload. */
  readonly routesNeedingReload: readonly string[];
  /** The services of those routes. */
  readonly servicesAwaitingReload: readonly ServiceId[];
  /** Whether the running proxy's global settings differ from the target's. */
  readonly hasOutdatedSettings: boolean;
  /** Messages for the commands that HAProxy rejected. Everything else was applied. */
  readonly errors: readonly string[];
};

export class RunningProxy {
  readonly #socket: ProxySocket;
  readonly #paths: IngressPaths;

  constructor(socket: ProxySocket, paths: IngressPaths) {
    this.#socket = socket;
    this.#paths = paths;
  }

  /**
   * Returns the proxy's worker processes, or undefined if it is not running. Rejects if it runs but does not respond.
   */
  async workers(): Promise<Workers | undefined> {
    const output = await this.#socket.send(MASTER, "show proc").catch((error: unknown) => {
      if (isNotRunning(error)) return undefined;
      throw error;
    });
    const workers = output === undefined ? undefined : parseWorkers(output);
    return workers?.currentPid === undefined ? undefined : workers;
  }

  /** Returns the backend to which new connections send a route's requests, or undefined if there is none. */
  async backendOf(routeKey: string): Promise<string | undefined> {
    const worker = (await this.workers())?.currentPid;
    if (worker === undefined) return undefined;
    const value = parseMap(await this.#socket.send(worker, `show map ${this.#pathOf(ROUTES_MAP)}`)).get(routeKey);
    return value === undefined ? undefined : backendOfMapValue(value);
  }

  /** Whether an older release has started the proxy, without the backends that hold requests. */
  async lacksHoldBackends(): Promise<boolean> {
    const worker = (await this.workers())?.currentPid;
    if (worker === undefined) return false;
    return !parseServers(await this.#socket.send(worker, "show servers state"))
      .keys()
      .some(isHoldBackend);
  }

  /** Returns the traffic counters, keyed by worker and backend, such as `1234/b7`. */
  async readTrafficSamples({ currentPid, oldPids }: Workers): Promise<ReadonlyMap<string, BackendSample>> {
    const allSamples = new Map<string, BackendSample>();
    for (const worker of [...(currentPid === undefined ? [] : [currentPid]), ...oldPids]) {
      const samples = parseSamples(await this.#socket.send(worker, "show stat -1 2 -1"));
      for (const [backend, sample] of samples) allSamples.set(`${worker}/${backend}`, sample);
    }
    return allSamples;
  }

  /**
   * Applies everything that needs no reload, in every worker. A rejected command is returned in `errors` and blocks
   * nothing else. Rejects if the proxy does not respond or fails to disable a removed server.
   */
  async sync({ currentPid, oldPids }: Workers, target: SyncTarget): Promise<SyncResult> {
    if (currentPid === undefined) throw new DavitError("internal", "cannot query the ingress proxy: it has no worker");
    const info = await this.#socket.send(currentPid, "show info");
    const errors = await this.#syncCertificates(currentPid, target);
    const backends = await this.#syncCurrentWorker(currentPid, target, errors);
    await this.#collectError(errors, () => this.#syncHealth(currentPid, target));
    for (const worker of oldPids) await this.#syncOldWorker(worker, target, errors);
    const { routes } = target.config;
    const plannedBackends = backendNamesByRoute(target.pool, routes);
    const waiting = routes.filter(({ key }) => backends.get(key) !== plannedBackends.get(key));
    return {
      routesNeedingReload: waiting.map(({ key }) => key),
      servicesAwaitingReload: waiting.map(({ serviceId }) => serviceId),
      hasOutdatedSettings: infoField(info, "description") !== target.settingsSignature,
      errors,
    };
  }

  /** Disables all servers in all workers except those in `serversToKeep` ("address:port"). */
  async disableAllExcept({ currentPid, oldPids }: Workers, serversToKeep: ReadonlySet<string>): Promise<void> {
    for (const worker of [...(currentPid === undefined ? [] : [currentPid]), ...oldPids]) {
      const runningServers = parseServers(await this.#socket.send(worker, "show servers state"));
      await this.#runAllOrThrow(worker, planDeregistration(runningServers, serversToKeep), {
        isOld: worker !== currentPid,
      });
    }
  }

  /** Closes idle connections to disabled servers. Returns true once no disabled server has a connection. */
  async closeIdleConnections({ currentPid, oldPids }: Workers): Promise<boolean> {
    let areAllDrained = true;
    for (const worker of [...(currentPid === undefined ? [] : [currentPid]), ...oldPids]) {
      const connections = parseConnections(await this.#socket.send(worker, "show servers conn"));
      const runningServers = parseServers(await this.#socket.send(worker, "show servers state"));
      const { commands, isDrained } = planIdleClose(runningServers, connections);
      await this.#runAllOrThrow(worker, commands, { isOld: worker !== currentPid });
      areAllDrained &&= isDrained;
    }
    return areAllDrained;
  }

  /**
   * Updates the servers and maps of the worker that accepts new connections. Returns the backend that each route has
   * in this worker.
   */
  async #syncCurrentWorker(
    worker: string,
    { config, pool }: SyncTarget,
    errors: string[],
  ): Promise<ReadonlyMap<string, string>> {
    const runningServers = parseServers(await this.#socket.send(worker, "show servers state"));
    const loadedMap = parseMap(await this.#socket.send(worker, `show map ${this.#pathOf(ROUTES_MAP)}`));
    const backends = chooseBackends(config.routes, pool, runningServers, loadedMap);
    const { disableFirst, after } = orderCommands(
      planServers(runningServers, serversByBackend(config.routes, backends)),
      loadedMap,
      backends,
    );
    // No request may be routed to a backend while it is reassigned to another route.
    const interimMap = withoutReassigned(loadedMap, backends);
    if (interimMap.size < loadedMap.size) await this.#replaceMap(worker, ROUTES_MAP, loadedMap, interimMap);
    await this.#runAllOrThrow(worker, disableFirst);
    const holds = planHolds(runningServers, heldBackends(config.routes, backends));
    await this.#runCollectingErrors(worker, [...after.enable, ...holds.begin], errors);
    const targetMap = routesMap(config.routes, (key) => backends.get(key));
    await this.#collectError(errors, () => this.#replaceMap(worker, ROUTES_MAP, interimMap, targetMap));
    const loadedChallenges = parseMap(await this.#socket.send(worker, `show map ${this.#pathOf(CHALLENGES_MAP)}`));
    await this.#collectError(errors, () =>
      this.#replaceMap(worker, CHALLENGES_MAP, loadedChallenges, challengesMap(config)),
    );
    await this.#runAllOrThrow(worker, [...after.disable, ...holds.end]);
    return backends;
  }

  /**
   * Updates the servers, but not the maps, of a worker that was started before a reload. Such a worker still handles
   * requests on its open connections, and routes them with its old maps.
   */
  async #syncOldWorker(worker: string, { config }: SyncTarget, errors: string[]): Promise<void> {
    const runningServers = parseServers(await this.#socket.send(worker, "show servers state"));
    const loadedMap = parseMap(await this.#socket.send(worker, `show map ${this.#pathOf(ROUTES_MAP)}`));
    const backends = new Map([...loadedMap].map(([key, value]) => [key, backendOfMapValue(value)]));
    const plans = planServers(runningServers, serversByBackend(config.routes, backends));
    await this.#runCollectingErrors(
      worker,
      plans.flatMap(({ enable }) => enable),
      errors,
      { isOld: true },
    );
    await this.#runAllOrThrow(
      worker,
      plans.flatMap(({ disable }) => disable),
      { isOld: true },
    );
  }

  async #syncHealth(worker: string, { config }: SyncTarget): Promise<void> {
    const response = await this.#socket.send(worker, `show map ${this.#pathOf(HEALTH_MAP)}`);
    // A proxy that an older release started has no such map until its reload.
    if (response.startsWith("Unknown map")) return;
    const loadedMap = parseMap(response);
    if (loadedMap.size === 0 && config.isHealthy)
      await this.#runAllOrThrow(
        worker,
        planCheckReset(parseServers(await this.#socket.send(worker, "show servers state"))),
      );
    await this.#replaceMap(worker, HEALTH_MAP, loadedMap, healthMap(config));
  }

  async #replaceMap(worker: string, name: string, loadedMap: ProxyMap, target: ProxyMap): Promise<void> {
    if (JSON.stringify([...loadedMap]) === JSON.stringify([...target])) return;
    const file = this.#pathOf(name);
    const response = await this.#socket.send(worker, `prepare map ${file}`);
    const version = /New version created: (\d+)/.exec(response)?.[1];
    if (version === undefined) throw commandError(`prepare map ${file}`, response);
    for (const chunk of chunksOf([...target].map(([key, value]) => `${key} ${value}`)))
      await this.#run(worker, `add map @${version} ${file} <<\n${chunk.join("\n")}\n`);
    await this.#run(worker, `commit map @${version} ${file}`);
  }

  /**
   * Adds new certificates, then removes old ones. Returns the errors, so that one bad certificate does not block the
   * others.
   */
  async #syncCertificates(worker: string, { config, certificateFiles }: SyncTarget): Promise<string[]> {
    if (certificateFiles === undefined) return [];
    const errors: string[] = [];
    const list = this.#pathOf(CERTIFICATE_LIST);
    const loadedCertificates = parseCertificateList(await this.#socket.send(worker, `show ssl crt-list ${list}`));
    const filesInUse = new Set<string>();
    for (const certificate of config.certificates) {
      const file = certificateFiles.get(certificate.name);
      if (file === undefined) continue;
      filesInUse.add(file);
      await this.#collectError(errors, () =>
        this.#syncCertificate(worker, certificate, file, loadedCertificates.has(file)),
      );
    }
    for (const file of loadedCertificates.keys()) {
      if (filesInUse.has(file)) continue;
      await this.#collectError(errors, async () => {
        await this.#run(worker, `del ssl crt-list ${list} ${file}`);
        await this.#run(worker, `del ssl cert ${file}`);
      });
    }
    return errors;
  }

  async #syncCertificate(
    worker: string,
    { pem, hosts }: AvailableCertificate,
    file: string,
    isListed: boolean,
  ): Promise<void> {
    const loadedFingerprint = parseFingerprint(await this.#socket.send(worker, `show ssl cert ${file}`));
    if (loadedFingerprint !== fingerprintOf(pem)) {
      if (!isListed && loadedFingerprint === undefined) await this.#socket.send(worker, `new ssl cert ${file}`);
      await this.#run(worker, `set ssl cert ${file} <<\n${withoutBlankLines(pem)}\n`);
      await this.#run(worker, `commit ssl cert ${file}`);
    }
    if (isListed) return;
    await this.#run(worker, `add ssl crt-list ${this.#pathOf(CERTIFICATE_LIST)} <<\n${file} ${hosts.join(" ")}\n`);
  }

  /** Runs all commands, then rejects if any failed, because a deregistered server must not receive requests. */
  async #runAllOrThrow(worker: string, commands: readonly string[], { isOld = false } = {}): Promise<void> {
    const errors: string[] = [];
    await this.#runCollectingErrors(worker, commands, errors, { isOld });
    if (errors.length > 0) throw new DavitError("internal", errors.join("; ").slice(0, 500));
  }

  /**
   * Skips an old worker that has stopped its backends. Its servers can never be changed again, and it only finishes its
   * connections, which can take days. The same answer from the current worker is an error: a reload has just replaced
   * it, and its successor lacks the change.
   */
  async #runCollectingErrors(
    worker: string,
    commands: readonly string[],
    errors: string[],
    { isOld = false } = {},
  ): Promise<void> {
    for (const command of commands) {
      const rejections: string[] = [];
      await this.#collectError(rejections, () => this.#run(worker, command));
      if (isOld && rejections.some((message) => message.endsWith(BACKEND_STOPPED))) return;
      errors.push(...rejections);
    }
  }

  /**
   * Records a failure in `errors` instead of rejecting. Still rejects if the proxy does not respond, so that no more
   * commands are sent.
   */
  async #collectError(errors: string[], action: () => Promise<void>): Promise<void> {
    try {
      await action();
    } catch (error) {
      if (error instanceof DavitError && error.code === "unavailable") throw error;
      errors.push(reasonOf(error));
    }
  }

  async #run(worker: string, command: string): Promise<void> {
    const response = await this.#socket.send(worker, command);
    if (!response.split("\n").every((line) => SUCCESS_PATTERN.test(line.trim()))) throw commandError(command, response);
  }

  #pathOf(name: string): string {
    return `${name === HEALTH_MAP ? this.#paths.runtimeDirectory : this.#paths.directory}/${name}`;
  }
}

/**
 * Chooses each route's backend. A route gets its planned backend if the running proxy has it. Otherwise the route
 * retains its current backend until the next reload. A retained backend is not given to any other route until then.
 */
export function chooseBackends(
  routes: Parameters<typeof backendNamesByRoute>[1],
  pool: BackendPool,
  runningServers: RunningServers,
  loadedMap: ProxyMap,
): ReadonlyMap<string, string> {
  const plannedBackends = backendNamesByRoute(pool, routes);
  const plannedIfRunning = (key: string): string | undefined => {
    const name = plannedBackends.get(key);
    return name !== undefined && runningServers.has(name) ? name : undefined;
  };
  const retainedByRoute = new Map(
    routes.flatMap(({ key }) => {
      const currentBackend = backendOfMapValue(loadedMap.get(key) ?? "");
      return plannedIfRunning(key) === undefined && runningServers.has(currentBackend)
        ? [[key, currentBackend] as const]
        : [];
    }),
  );
  const retainedBackends = new Set(retainedByRoute.values());
  return new Map(
    routes.flatMap(({ key }) => {
      const name = plannedIfRunning(key);
      const chosen = name !== undefined && !retainedBackends.has(name) ? name : retainedByRoute.get(key);
      return chosen === undefined ? [] : [[key, chosen] as const];
    }),
  );
}

/** Returns a function that gives a backend's desired servers under this assignment of routes to backends. */
function serversByBackend(
  routes: readonly ProxyRoute[],
  backends: ReadonlyMap<string, string>,
): (backend: string) => readonly ProxyServer[] {
  const servers = new Map<string | undefined, readonly ProxyServer[]>(
    routes.map((route) => [backends.get(route.key), route.servers]),
  );
  return (backend) => servers.get(backend) ?? [];
}

function heldBackends(
  routes: readonly ProxyRoute[],
  backends: ReadonlyMap<string, string>,
): ReadonlySet<string | undefined> {
  return new Set(routes.filter(({ isHeld }) => isHeld).map(({ key }) => backends.get(key)));
}

/**
 * Splits the commands into those that run first (`disableFirst`) and the rest (`after`). In a backend that is newly
 * assigned to a route, the old servers are disabled first, because they belong to another route. In all other backends,
 * new servers are enabled first.
 */
function orderCommands(
  plans: readonly ServerCommands[],
  loadedMap: ProxyMap,
  backends: ReadonlyMap<string, string>,
): { readonly disableFirst: readonly string[]; readonly after: Omit<ServerCommands, "backend"> } {
  const reassigned = new Set(
    [...backends].flatMap(([key, name]) => (backendOfMapValue(loadedMap.get(key) ?? "") === name ? [] : [name])),
  );
  const isReassigned = ({ backend }: ServerCommands): boolean => reassigned.has(backend);
  return {
    disableFirst: plans.filter(isReassigned).flatMap(({ disable }) => disable),
    after: {
      enable: plans.flatMap(({ enable }) => enable),
      disable: plans.filter((plan) => !isReassigned(plan)).flatMap(({ disable }) => disable),
    },
  };
}

/** Removes the map entries whose backend is being reassigned to another route. */
function withoutReassigned(loadedMap: ProxyMap, backends: ReadonlyMap<string, string>): ProxyMap {
  const assignedBackends = new Set(backends.values());
  return new Map(
    [...loadedMap].filter(
      ([key, value]) =>
        backends.get(key) === backendOfMapValue(value) || !assignedBackends.has(backendOfMapValue(value)),
    ),
  );
}

function* chunksOf(lines: readonly string[]): Generator<readonly string[]> {
  let chunk: string[] = [];
  let length = 0;
  for (const line of lines) {
    if (chunk.length > 0 && length + line.length > MAX_PAYLOAD_BYTES) {
      yield chunk;
      [chunk, length] = [[], 0];
    }
    chunk.push(line);
    length += line.length + 1;
  }
  if (chunk.length > 0) yield chunk;
}

/** Removes blank lines, because a blank line would end the payload of a command. */
function withoutBlankLines(pem: string): string {
  return pem
    .split(/\r?\n/)
    .filter((line) => line.trim() !== "")
    .join("\n");
}

function fingerprintOf(pem: string): string {
  return new X509Certificate(pem).fingerprint.replaceAll(":", "");
}

/** Whether the error means that no proxy is listening on the socket. */
function isNotRunning(error: unknown): boolean {
  const cause = error instanceof DavitError ? error.cause : undefined;
  const code = cause instanceof Error && "code" in cause ? cause.code : undefined;
  return code === "ENOENT" || code === "ECONNREFUSED";
}

function commandError(command: string, response: string): DavitError {
  const [first = ""] = command.split("\n");
  return new DavitError(
    "internal",
    `the ingress proxy rejected a command: '${first}': ${response.trim().slice(0, 300)}`,
  );
}
