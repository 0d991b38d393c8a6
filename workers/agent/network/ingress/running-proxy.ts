// Updates a running HAProxy through its runtime API: reads the current state and sends only the differences. It keeps
// no state, so restarts of the agent or the proxy do not matter.

import { X509Certificate } from "node:crypto";
import { DavitError, reasonOf } from "../../../../src/core/model/errors.ts";
import type { Layout } from "./layout.ts";
import { backendIn, challengesMap, type ProxyMap, routesMap } from "./maps.ts";
import { planServers, planSweep, planWithdrawal, type ServerCommands } from "./plan-servers.ts";
import { MASTER, type ProxySocket } from "./proxy-socket.ts";
import { CERTIFICATE_LIST, CHALLENGES_MAP, type IngressPaths, ROUTES_MAP } from "./render-config.ts";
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
} from "./running.ts";
import type { Wanted, WantedCertificate, WantedRoute, WantedServer } from "./wanted.ts";

/** HAProxy reads a command and its payload into one 16 KiB buffer. */
const MAX_PAYLOAD = 12_000;
/** Matches the lines that HAProxy prints for a successful command. */
const DONE =
  /^$|changed from|no need to change|^Success!$|^Committing |^Transaction |^New |^Inserting |^Deleting |^Removing |^Entry .* deleted|^Certificate .* deleted|^\.+$/;

/** A certificate whose PEM is available on this node. */
export type KnownCertificate = WantedCertificate & { readonly pem: string };
export type Served = Omit<Wanted, "certificates"> & { readonly certificates: readonly KnownCertificate[] };

export type Target = {
  readonly wanted: Served;
  readonly layout: Layout;
  /**
   * The path of each certificate by name. Absent if the files could not be read or written; the loaded certificates are
   * then left unchanged.
   */
  readonly certificateFiles?: ReadonlyMap<string, string>;
  readonly frame: string;
};

export type Synced = {
  /** Keys of the routes that need a reload. */
  readonly waiting: readonly string[];
  /** Whether the running proxy has other global settings than the target. */
  readonly isOutdated: boolean;
  /** Messages for the commands that HAProxy rejected. Everything else was applied. */
  readonly faults: readonly string[];
};

export class RunningProxy {
  readonly #socket: ProxySocket;
  readonly #paths: IngressPaths;

  constructor(socket: ProxySocket, paths: IngressPaths) {
    this.#socket = socket;
    this.#paths = paths;
  }

  /** Returns the proxy's workers, or undefined if it is not running. Rejects if it runs but does not respond. */
  async workers(): Promise<Workers | undefined> {
    const said = await this.#socket.ask(MASTER, "show proc").catch((error: unknown) => {
      if (isAbsent(error)) return undefined;
      throw error;
    });
    const workers = said === undefined ? undefined : parseWorkers(said);
    return workers?.current === undefined ? undefined : workers;
  }

  /** Returns the traffic counters, keyed by worker and backend, such as `1234/b7`. */
  async samples({ current, old }: Workers): Promise<ReadonlyMap<string, BackendSample>> {
    const all = new Map<string, BackendSample>();
    for (const worker of [...(current === undefined ? [] : [current]), ...old]) {
      const samples = parseSamples(await this.#socket.ask(worker, "show stat -1 2 -1"));
      for (const [backend, sample] of samples) all.set(`${worker}/${backend}`, sample);
    }
    return all;
  }

  /**
   * Applies everything that needs no reload, in every worker. A rejected command is returned in `errors` and blocks
   * nothing else. Rejects if the proxy does not respond or fails to disable a removed server.
   */
  async sync({ current, old }: Workers, target: Target): Promise<Synced> {
    if (current === undefined) throw new DavitError("internal", "cannot ask the ingress proxy: it has no worker");
    const info = await this.#socket.ask(current, "show info");
    const faults = await this.#certificates(current, target);
    const waiting = await this.#current(current, target, faults);
    for (const worker of old) await this.#old(worker, target, faults);
    return { waiting, isOutdated: infoField(info, "description") !== target.frame, faults };
  }

  /** The minimal update: disables all servers in all workers except those in `serversToKeep` ("address:port"). */
  async withdraw({ current, old }: Workers, kept: ReadonlySet<string>): Promise<void> {
    for (const worker of [...(current === undefined ? [] : [current]), ...old]) {
      const running = parseServers(await this.#socket.ask(worker, "show servers state"));
      await this.#takeOut(worker, planWithdrawal(running, kept));
    }
  }

  /** Closes idle connections to disabled servers. Returns true once none of them has a connection. */
  async sweep({ current, old }: Workers): Promise<boolean> {
    let isClean = true;
    for (const worker of [...(current === undefined ? [] : [current]), ...old]) {
      const connections = parseConnections(await this.#socket.ask(worker, "show servers conn"));
      const running = parseServers(await this.#socket.ask(worker, "show servers state"));
      const { commands, isOver } = planSweep(running, connections);
      await this.#takeOut(worker, commands);
      isClean &&= isOver;
    }
    return isClean;
  }

  /**
   * Updates the servers and maps of the worker that accepts new connections. Returns the keys of the routes whose
   * backend it lacks.
   */
  async #current(worker: string, { wanted, layout }: Target, faults: string[]): Promise<readonly string[]> {
    const running = parseServers(await this.#socket.ask(worker, "show servers state"));
    const held = parseMap(await this.#socket.ask(worker, `show map ${this.#file(ROUTES_MAP)}`));
    const backends = chosenBackends(wanted.routes, layout, running, held);
    const { before, after } = ordered(planServers(running, serversBy(wanted.routes, backends)), held, backends);
    // No request may be routed to a backend while it is reassigned to another route.
    const theirs = withoutTakenOver(held, backends);
    if (theirs.size < held.size) await this.#map(worker, ROUTES_MAP, held, theirs);
    await this.#takeOut(worker, before);
    await this.#tried(worker, after.into, faults);
    const led = routesMap(wanted.routes, (key) => backends.get(key));
    await this.#noting(faults, () => this.#map(worker, ROUTES_MAP, theirs, led));
    const answers = parseMap(await this.#socket.ask(worker, `show map ${this.#file(CHALLENGES_MAP)}`));
    await this.#noting(faults, () => this.#map(worker, CHALLENGES_MAP, answers, challengesMap(wanted)));
    await this.#takeOut(worker, after.out);
    const serving = new Map(layout.backends.map(({ route, name }) => [route, name]));
    return wanted.routes.map(({ key }) => key).filter((key) => backends.get(key) !== serving.get(key));
  }

  /**
   * Updates only the servers of a worker from before a reload. It keeps routing requests on its open connections with
   * its old maps.
   */
  async #old(worker: string, { wanted }: Target, faults: string[]): Promise<void> {
    const running = parseServers(await this.#socket.ask(worker, "show servers state"));
    const held = parseMap(await this.#socket.ask(worker, `show map ${this.#file(ROUTES_MAP)}`));
    const backends = new Map([...held].map(([key, value]) => [key, backendIn(value)]));
    const plans = planServers(running, serversBy(wanted.routes, backends));
    await this.#tried(
      worker,
      plans.flatMap(({ into }) => into),
      faults,
    );
    await this.#takeOut(
      worker,
      plans.flatMap(({ out }) => out),
    );
  }

  async #map(worker: string, name: string, held: ProxyMap, target: ProxyMap): Promise<void> {
    if (JSON.stringify([...held]) === JSON.stringify([...target])) return;
    const file = this.#file(name);
    const answer = await this.#socket.ask(worker, `prepare map ${file}`);
    const version = /New version created: (\d+)/.exec(answer)?.[1];
    if (version === undefined) throw refused(`prepare map ${file}`, answer);
    for (const chunk of chunksOf([...target].map(([key, value]) => `${key} ${value}`)))
      await this.#must(worker, `add map @${version} ${file} <<\n${chunk.join("\n")}\n`);
    await this.#must(worker, `commit map @${version} ${file}`);
  }

  /**
   * Adds new certificates, then removes old ones. Returns the errors, so that one bad certificate does not block the
   * others.
   */
  async #certificates(worker: string, { wanted, certificateFiles }: Target): Promise<string[]> {
    if (certificateFiles === undefined) return [];
    const faults: string[] = [];
    const list = this.#file(CERTIFICATE_LIST);
    const held = parseCertificateList(await this.#socket.ask(worker, `show ssl crt-list ${list}`));
    const kept = new Set<string>();
    for (const certificate of wanted.certificates) {
      const file = certificateFiles.get(certificate.name);
      if (file === undefined) continue;
      kept.add(file);
      await this.#noting(faults, () => this.#certificate(worker, certificate, file, held.has(file)));
    }
    for (const file of held.keys()) {
      if (kept.has(file)) continue;
      await this.#noting(faults, async () => {
        await this.#must(worker, `del ssl crt-list ${list} ${file}`);
        await this.#must(worker, `del ssl cert ${file}`);
      });
    }
    return faults;
  }

  async #certificate(worker: string, { pem, hosts }: KnownCertificate, file: string, isListed: boolean): Promise<void> {
    const shown = parseFingerprint(await this.#socket.ask(worker, `show ssl cert ${file}`));
    if (shown !== fingerprintOf(pem)) {
      if (!isListed && shown === undefined) await this.#socket.ask(worker, `new ssl cert ${file}`);
      await this.#must(worker, `set ssl cert ${file} <<\n${withoutBlankLines(pem)}\n`);
      await this.#must(worker, `commit ssl cert ${file}`);
    }
    if (isListed) return;
    await this.#must(worker, `add ssl crt-list ${this.#file(CERTIFICATE_LIST)} <<\n${file} ${hosts.join(" ")}\n`);
  }

  /** Runs all commands, then rejects if any failed, because a deregistered server must not receive requests. */
  async #takeOut(worker: string, commands: readonly string[]): Promise<void> {
    const faults: string[] = [];
    await this.#tried(worker, commands, faults);
    if (faults.length > 0) throw new DavitError("internal", faults.join("; ").slice(0, 500));
  }

  async #tried(worker: string, commands: readonly string[], faults: string[]): Promise<void> {
    for (const command of commands) await this.#noting(faults, () => this.#must(worker, command));
  }

  /**
   * Records a failure in `errors` instead of rejecting. Still rejects if the proxy does not respond, so that no more
   * commands are sent.
   */
  async #noting(faults: string[], work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (error instanceof DavitError && error.code === "unavailable") throw error;
      faults.push(reasonOf(error));
    }
  }

  async #must(worker: string, command: string): Promise<void> {
    const answer = await this.#socket.ask(worker, command);
    if (!answer.split("\n").every((line) => DONE.test(line.trim()))) throw refused(command, answer);
  }

  #file(name: string): string {
    return `${this.#paths.directory}/${name}`;
  }
}

/**
 * Chooses each route's backend: the one planned in the pool if the running proxy has it, otherwise the route's current
 * backend until the next reload. A route that was planned for such a retained backend also waits.
 */
export function chosenBackends(
  routes: readonly Pick<WantedRoute, "key">[],
  layout: Layout,
  running: RunningServers,
  held: ProxyMap,
): ReadonlyMap<string, string> {
  const laid = new Map(layout.backends.map(({ route, name }) => [route, name]));
  const ready = (key: string): string | undefined => {
    const name = laid.get(key);
    return name !== undefined && running.has(name) ? name : undefined;
  };
  const staying = new Map(
    routes.flatMap(({ key }) => {
      const now = backendIn(held.get(key) ?? "");
      return ready(key) === undefined && running.has(now) ? [[key, now] as const] : [];
    }),
  );
  const kept = new Set(staying.values());
  return new Map(
    routes.flatMap(({ key }) => {
      const name = ready(key);
      const chosen = name !== undefined && !kept.has(name) ? name : staying.get(key);
      return chosen === undefined ? [] : [[key, chosen] as const];
    }),
  );
}

/** Returns a function that gives a backend's desired servers under this assignment of routes to backends. */
function serversBy(
  routes: readonly WantedRoute[],
  backends: ReadonlyMap<string, string>,
): (backend: string) => readonly WantedServer[] {
  const servers = new Map<string | undefined, readonly WantedServer[]>(
    routes.map((route) => [backends.get(route.key), route.servers]),
  );
  return (backend) => servers.get(backend) ?? [];
}

/**
 * Orders the commands. In a backend that is newly assigned to a route, the old servers are disabled first, because they
 * belong to another route. Elsewhere, new servers are enabled first.
 */
function ordered(
  plans: readonly ServerCommands[],
  held: ProxyMap,
  backends: ReadonlyMap<string, string>,
): { readonly before: readonly string[]; readonly after: Omit<ServerCommands, "backend"> } {
  const fresh = new Set(
    [...backends].flatMap(([key, name]) => (backendIn(held.get(key) ?? "") === name ? [] : [name])),
  );
  const isFresh = ({ backend }: ServerCommands): boolean => fresh.has(backend);
  return {
    before: plans.filter(isFresh).flatMap(({ out }) => out),
    after: {
      into: plans.flatMap(({ into }) => into),
      out: plans.filter((plan) => !isFresh(plan)).flatMap(({ out }) => out),
    },
  };
}

/** Removes the map entries whose backend is being reassigned to another route. */
function withoutTakenOver(held: ProxyMap, backends: ReadonlyMap<string, string>): ProxyMap {
  const given = new Set(backends.values());
  return new Map(
    [...held].filter(([key, value]) => backends.get(key) === backendIn(value) || !given.has(backendIn(value))),
  );
}

function* chunksOf(lines: readonly string[]): Generator<readonly string[]> {
  let chunk: string[] = [];
  let length = 0;
  for (const line of lines) {
    if (chunk.length > 0 && length + line.length > MAX_PAYLOAD) {
      yield chunk;
      [chunk, length] = [[], 0];
    }
    chunk.push(line);
    length += line.length + 1;
  }
  if (chunk.length > 0) yield chunk;
}

/** A blank line would end the payload of a command. */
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
function isAbsent(error: unknown): boolean {
  const cause = error instanceof DavitError ? error.cause : undefined;
  const code = cause instanceof Error && "code" in cause ? cause.code : undefined;
  return code === "ENOENT" || code === "ECONNREFUSED";
}

function refused(command: string, answer: string): DavitError {
  const [first = ""] = command.split("\n");
  return new DavitError("internal", `drive the ingress proxy: '${first}': ${answer.trim().slice(0, 300)}`);
}
