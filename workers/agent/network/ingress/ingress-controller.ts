// Manages the node's ingress proxy (HAProxy). It writes the proxy's files, runs the proxy while there are HTTP routes
// or ACME challenges, and applies changes at run time. Other changes need a reload, and reloads are limited. A
// problem with one route, one certificate or the host's ports is reported and blocks nothing else. HAProxy cannot add
// backends at run time, so routes get their backends from a pool that includes spare backends.

import type { IngressFault } from "#contract/base/constants.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { needsReload, routeKey, type TrustedProxies } from "#core/model/network/ingress.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import type { NodeTrafficStats } from "#core/model/network/traffic-stats.ts";
import type { Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkController, NetworkView } from "#ports/node-network.ts";
import { BootWait, type BootWaitContext } from "./boot-wait.ts";
import { ProxyConfigValidator } from "./config-validator.ts";
import { EMPTY_POOL, type BackendPool, planBackendPool } from "./config/backend-pool.ts";
import { DASHBOARD_BACKEND, isDashboardRoute, backendNamesByRoute } from "./config/dashboard-backend.ts";
import { challengesMap, healthMap, renderMap, routesMap } from "./config/maps.ts";
import { type ProxyConfig, type ProxyCertificate, proxyConfig } from "./config/proxy-config.ts";
import { backendInput, DEFAULT_BACKEND_INPUT } from "./config/render-backend.ts";
import {
  backendSignature,
  CERTIFICATE_LIST,
  CHALLENGES_MAP,
  CONFIG_FILE,
  globalSettingsFor,
  globalSettingsSignature,
  HEALTH_MAP,
  type IngressPaths,
  renderConfig,
  ROUTES_MAP,
} from "./config/render-config.ts";
import { HoldTimes } from "./hold-times.ts";
import { IdleConnectionCloser } from "./idle-connections.ts";
import type { IngressFiles } from "./ingress-files.ts";
import type { BackendSample, Workers } from "./parse-runtime.ts";
import { decidePorts, describeHolders, type PortHolder, PROXY_PORTS } from "./port-claim.ts";
import type { ProxySocket } from "./proxy-socket.ts";
import type { ProxyUnit } from "./proxy-unit.ts";
import {
  type AvailableCertificate,
  RunningProxy,
  type ServableConfig,
  type SyncResult,
  type SyncTarget,
} from "./running-proxy.ts";
import { readClaim, storeClaim } from "./stored-claim.ts";
import { TrafficCounters } from "./traffic-counters.ts";

/**
 * A reload leaves a process behind for as long as it has connections, so reloads are limited. A node earns one in each
 * interval, and saves up to MAX_SAVED_RELOADS. So a person's changes apply at once, and a loop gets one a minute.
 */
export const RELOAD_INTERVAL_MS = 60_000;
export const MAX_SAVED_RELOADS = 20;
/** How often the rules that open ports 80 and 443 in the host's firewall are reapplied. */
const OPEN_PORTS_INTERVAL_MS = 600_000;
/** How long HAProxy's new worker process may take to respond after a reload is requested. */
const RELOAD_TIMEOUT_MS = 15_000;
const RELOAD_POLL_MS = 50;
/** How long a host's shutdown waits for open connections. HAProxy ends the busy ones within ten seconds. */
const FINISH_TIMEOUT_MS = 12_000;
const FINISH_POLL_MS = 250;
const RELOAD_FAILED = "the ingress proxy did not reload in time: the previous settings still apply";
/**
 * Interval between samples of the traffic counters. After a reload, traffic that an old worker handles after its last
 * sample is not counted.
 */
const SAMPLE_INTERVAL_MS = 10_000;
const BACKEND_POOL_FILE = "layout.json";
const CERTIFICATES_DIRECTORY = "certificates";

export type IngressContext = BootWaitContext & {
  readonly paths: IngressPaths;
  readonly files: IngressFiles;
  /** The agent's state files. Traffic statistics are stored there so that they outlive the proxy's files. */
  readonly stateFiles: IngressFiles;
  readonly unit: ProxyUnit;
  readonly socket: ProxySocket;
  readonly log: Log;
  /** Returns a hex digest. */
  readonly hash: (text: string) => string;
  /** Takes a snapshot of the host's listening ports. The returned function names the process that uses a port. */
  readonly portOwners: () => (port: string) => string | undefined;
  /** The same for IPv6 sockets alone. */
  readonly ipv6PortOwners: () => (port: string) => string | undefined;
  /** Returns the control groups of a process that `portOwners` has named. */
  readonly cgroupOf: (process: string) => string | undefined;
  /** Whether IPv6 is switched on in the host's kernel. */
  readonly isIpv6Available: () => boolean;
  readonly coreCount: number;
};

export class IngressController implements NetworkController {
  readonly name = "ingress";
  readonly servesOnlyExternalClients = true;
  servicesWithRejectedRoutes: readonly ServiceId[] = [];
  readonly #context: IngressContext;
  readonly #proxy: RunningProxy;
  readonly #configValidator: ProxyConfigValidator;
  #problems: readonly string[] = [];
  /** The last entry of `#problems` that only announced a reload. */
  #reloadNote: string | undefined;
  #startError: string | undefined;
  #servicesAwaitingReload: readonly ServiceId[] = [];
  #pool: BackendPool | undefined;
  /** The time from which the next reload is allowed. */
  #reloadDueMs = Number.NEGATIVE_INFINITY;
  #trusted: TrustedProxies | undefined;
  #hasReloadFailed = false;
  /** Whether the proxy is to listen on IPv6. */
  #hasIpv6 = false;
  #portsOpenedAtMs = Number.NEGATIVE_INFINITY;
  /** Why the host's firewall may be blocking clients. */
  #firewallProblem: string | undefined;
  #reloadTimer: Timer | undefined;
  #view: NetworkView | undefined;
  readonly #queue = new SerialQueue();
  readonly #idleConnections: IdleConnectionCloser;
  readonly #bootWait: BootWait;
  readonly #counters: TrafficCounters;
  #sampleTimer: Timer | undefined;
  #pendingSample: Promise<void> = Promise.resolve();
  /** The network view from which the current backend pool was planned. */
  #appliedView: NetworkView | undefined;
  readonly #holdTimes = new HoldTimes();
  /** The samples from the previous call of `activeServices`. */
  #previousSamples: ReadonlyMap<string, BackendSample> = new Map();

  constructor(context: IngressContext) {
    this.#context = context;
    this.#proxy = new RunningProxy(context.socket, context.paths);
    this.#idleConnections = new IdleConnectionCloser(this.#proxy, this.#queue, context);
    this.#bootWait = new BootWait(context, () => this.#applyAgainIn(0));
    this.#configValidator = new ProxyConfigValidator(context);
    this.#counters = new TrafficCounters({ files: context.stateFiles, bootMs: () => context.clock.bootMs() });
  }

  /** Describes the problems that remain after the last call to `apply`. Undefined if there are none. */
  get reportedProblem(): string | undefined {
    const problems = [...this.#problems, ...this.#configValidator.messages];
    return problems.length === 0 ? undefined : problems.join("; ");
  }

  get ingressFault(): IngressFault | undefined {
    if (this.#configValidator.messages.length > 0) return "rejected";
    return this.#problems.length === 1 && this.#problems[0] === this.#reloadNote ? "awaits_reload" : undefined;
  }

  /** The reason why the last call to `apply` could not start the proxy. */
  get fatalError(): string | undefined {
    return this.#startError;
  }

  get servicesAwaitingReload(): readonly ServiceId[] {
    return this.#servicesAwaitingReload;
  }

  get isServing(): boolean {
    return this.#appliedView !== undefined;
  }

  /**
   * A balancer that forwards TCP keeps its clients' connections after a failed check. A reload ends each of them with
   * its next answer. A soft stop would also close the sockets of the second pass.
   */
  async finishRequests(): Promise<void> {
    const { unit, clock } = this.#context;
    const deadlineMs = clock.bootMs() + FINISH_TIMEOUT_MS;
    try {
      const previousPid = (await this.#proxy.workers())?.currentPid;
      if (previousPid === undefined) return;
      await this.#queue.run(() => unit.signalReload());
      while (clock.bootMs() < deadlineMs) {
        await clock.sleep(FINISH_POLL_MS);
        const workers = await this.#proxy.workers().catch(() => undefined);
        if (workers?.oldPids.length === 0 && workers.currentPid !== previousPid) return;
      }
    } catch (error) {
      this.#addAndLogProblem(reasonOf(error));
    }
  }

  apply(view: NetworkView): Promise<void> {
    this.#view = view;
    return this.#queue.run(() => this.#apply(view));
  }

  /** Filters the given services down to those with open requests, or with new requests since the previous call. */
  async activeServices(services: readonly ServiceRoutes[]): Promise<readonly ServiceId[]> {
    const [view, pool] = [this.#view, this.#pool];
    const serviceIds = new Set(services.map(({ serviceId }) => serviceId));
    if (view?.ingress.some(({ serviceId }) => serviceIds.has(serviceId)) !== true || pool === undefined) return [];
    const workers = await this.#proxy.workers();
    if (workers === undefined) return [];
    const samples = await this.#proxy.readTrafficSamples(workers);
    const previousSamples = this.#previousSamples;
    this.#previousSamples = samples;
    const busySamples = [...samples].filter(
      ([key, { open, counts }]) => open > 0 || counts.requests > (previousSamples.get(key)?.counts.requests ?? 0),
    );
    // A sample's key is "WORKER/BACKEND".
    const backends = new Set(busySamples.map(([key]) => key.slice(key.indexOf("/") + 1)));
    const routes = new Set(pool.backends.flatMap(({ name, route }) => (backends.has(name) ? (route ?? []) : [])));
    const activeRoutes = proxyConfig(view).routes.filter(
      ({ key, serviceId }) => routes.has(key) && serviceIds.has(serviceId),
    );
    return [...new Set(activeRoutes.map(({ serviceId }) => serviceId))];
  }

  /**
   * Returns current traffic statistics for each service with routes. If the proxy does not respond, they are as of the
   * last sample.
   */
  async trafficStats(): Promise<NodeTrafficStats> {
    await this.#queueSample();
    const { stats } = this.#counters;
    await this.#counters.save().catch((error: unknown) => this.#logSampleError(error));
    return stats;
  }

  routeCounters(): TrafficCounters["routes"] {
    return this.#counters.routes;
  }

  /** Whether the running proxy has the dashboard's route and certificate. Waits for a change that is being applied. */
  servesDashboard(host: string): Promise<boolean> {
    return this.#queue.run(async () => {
      const certificates = this.#appliedView === undefined ? [] : proxyConfig(this.#appliedView).certificates;
      const hasCertificate = certificates.some(({ hosts, pem }) => hosts.includes(host) && pem !== undefined);
      return hasCertificate && (await this.#proxy.backendOf(routeKey({ host, path: "/" }))) === DASHBOARD_BACKEND;
    });
  }

  async remove(): Promise<void> {
    this.#reloadTimer?.cancel();
    this.#view = undefined;
    await this.#queue.run(() => this.#stop());
  }

  /** Queues a sample. Samples run one at a time, because each is compared with the previous sample. */
  #queueSample(): Promise<void> {
    this.#pendingSample = this.#pendingSample.then(() => this.#sample());
    return this.#pendingSample;
  }

  /** Samples the proxy's counters. Never rejects, because statistics must not block anything. */
  async #sample(): Promise<void> {
    const [view, pool] = [this.#appliedView, this.#pool];
    this.#sampleTimer?.cancel();
    this.#sampleTimer = undefined;
    if (view === undefined || pool === undefined) return;
    this.#sampleTimer = this.#context.clock.after(SAMPLE_INTERVAL_MS, () => void this.#queueSample());
    try {
      const workers = await this.#proxy.workers();
      if (workers === undefined) return;
      const samples = await this.#proxy.readTrafficSamples(workers);
      const serviceByRoute = new Map(
        view.ingress.flatMap(({ serviceId, routes }) => routes.map((spec) => [routeKey(spec), serviceId])),
      );
      const routeByBackend = new Map(pool.backends.map(({ name, route }) => [name, route]));
      const serviceIds = new Set<string>((this.#view ?? view).ingress.map(({ serviceId }) => serviceId));
      await this.#counters.addSamples(samples, (backend) => routeByBackend.get(backend), serviceByRoute, serviceIds);
    } catch (error) {
      this.#logSampleError(error);
    }
  }

  #logSampleError(error: unknown): void {
    this.#context.log.warn("cannot count requests", { reason: reasonOf(error) });
  }

  /**
   * Applies a view and records any failure as a problem. Rejects only if a running proxy may still send requests to a
   * removed server, because that is the only failure that must delay a task's shutdown.
   */
  async #apply(view: NetworkView): Promise<void> {
    const fullConfig = this.#holdTimes.configFor(view, this.#context.clock.bootMs());
    this.#problems = [];
    this.#startError = undefined;
    try {
      const isIdle = fullConfig.routes.length === 0 && fullConfig.challenges.length === 0;
      if (isIdle || view.node.ingress === "off") return await this.#stop();
      await this.#queueSample(); // Sample before backends are reassigned.
      this.#decideIpv6(view, this.#pool ?? (await this.#loadPool()));
      // An admin's change of the trusted addresses does not wait until a reload is due.
      if (!deepEqual(this.#trusted, view.mesh.trustedProxies)) this.#reloadDueMs = Number.NEGATIVE_INFINITY;
      this.#trusted = view.mesh.trustedProxies;
      const isHealthy = fullConfig.isHealthy && !(await this.#bootWait.isWaiting());
      await this.#applyConfig({ ...fullConfig, isHealthy }, view);
      // The firewall may be what keeps another program on these ports private.
      if (this.#startError === undefined) await this.#openPorts();
      this.#appliedView = view;
      this.#idleConnections.scheduleClose();
    } catch (error) {
      this.#addProblem(reasonOf(error));
      const workers = await this.#proxy.workers();
      const inUse = fullConfig.routes.flatMap(({ servers }) =>
        servers.map(({ address, port }) => `${address}:${port}`),
      );
      if (workers !== undefined) await this.#proxy.disableAllExcept(workers, new Set(inUse));
    }
  }

  /**
   * Decides whether the proxy listens on IPv6. It does not begin to while another program has one of its ports there,
   * because every later reload would fail.
   */
  #decideIpv6({ mesh }: NetworkView, pool: BackendPool): void {
    const hadIpv6 = pool.frame.hasIpv6 === true;
    const isWanted = mesh.ipv6 === true && this.#context.isIpv6Available();
    const conflicts = isWanted && !hadIpv6 ? this.#holdersOf(this.#context.ipv6PortOwners()) : [];
    if (conflicts.length > 0)
      this.#addProblem(
        `HTTP routes are not served over IPv6 on this node: ${describeHolders(conflicts)}; stop that program, or move it to another port`,
      );
    this.#hasIpv6 = isWanted && conflicts.length === 0;
    // Ports that the user has closed must not stay open until the next reload is due.
    if (this.#hasIpv6 !== hadIpv6) this.#reloadDueMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Opens the ports in the host's firewall. This is repeated periodically, because a firewall may have been enabled
   * meanwhile.
   */
  async #openPorts(): Promise<void> {
    const nowMs = this.#context.clock.bootMs();
    if (nowMs >= this.#portsOpenedAtMs + OPEN_PORTS_INTERVAL_MS) {
      this.#portsOpenedAtMs = nowMs;
      this.#firewallProblem = await this.#context.unit.openPorts();
    }
    if (this.#firewallProblem !== undefined) this.#addProblem(this.#firewallProblem);
  }

  async #applyConfig(fullConfig: ProxyConfig, view: NetworkView): Promise<void> {
    const target = await this.#writeFiles(fullConfig).catch(async (error: unknown) => {
      this.#addProblem(reasonOf(error));
      return await this.#targetWithoutFiles(fullConfig);
    });
    const accepted = new Set(target.config.routes);
    this.servicesWithRejectedRoutes = fullConfig.routes.flatMap((route) =>
      accepted.has(route) ? [] : route.serviceId,
    );
    // Functions restart as soon as the last agent is upgraded, which can be before its proxy has the new configuration.
    const mayReload = target.certificateFiles !== undefined && !this.#hasReloadFailed;
    if (mayReload && target.config.routes.some(({ isHeld }) => isHeld) && (await this.#proxy.lacksHoldBackends()))
      await this.#reload(target);
    const workers = await this.#proxy.workers();
    if (workers === undefined) {
      this.#servicesAwaitingReload = [];
      if (target.certificateFiles !== undefined) return await this.#start(view);
      this.#startError = `the configuration of the ingress proxy cannot be written: ${this.reportedProblem}`;
      return;
    }
    const { routesNeedingReload, hasOutdatedSettings } = await this.#sync(workers, target);
    if (target.certificateFiles !== undefined && (routesNeedingReload.length > 0 || hasOutdatedSettings))
      await this.#reloadWhenDue(target, routesNeedingReload);
  }

  async #sync(workers: Workers, target: SyncTarget): Promise<SyncResult> {
    const result = await this.#proxy.sync(workers, target);
    for (const problem of result.errors) this.#addProblem(problem);
    this.#servicesAwaitingReload = result.servicesAwaitingReload;
    return result;
  }

  /**
   * Plans the changes that can be applied to a running proxy without writing files. Used when the files cannot be
   * written or validated, for example because the disk is full.
   */
  async #targetWithoutFiles(fullConfig: ProxyConfig): Promise<SyncTarget> {
    const config = this.#configValidator.withoutRejected({ ...fullConfig, certificates: [] });
    const pool = await this.#planPool(config);
    return {
      config,
      pool,
      settingsSignature: globalSettingsSignature(this.#context.paths, pool.frame, this.#context.hash),
    };
  }

  /**
   * Writes all files, with the configuration file after the files that it refers to. A route or certificate that
   * HAProxy rejects is left out until that route or certificate changes.
   */
  async #writeFiles(fullConfig: ProxyConfig): Promise<Required<SyncTarget>> {
    const { paths, files, runtimeFiles, hash } = this.#context;
    await runtimeFiles.write(HEALTH_MAP, renderMap(healthMap(fullConfig)));
    for (;;) {
      const config = this.#configValidator.withoutRejected({
        ...fullConfig,
        certificates: await this.#availableCertificates(fullConfig.certificates),
      });
      const pool = await this.#planPool(config);
      const certificateFiles = await this.#writeCertificates(config.certificates);
      const text = renderConfig({ paths, pool, routes: config.routes, hash });
      const backendOf = backendNamesByRoute(pool, config.routes);
      await files.write(ROUTES_MAP, renderMap(routesMap(config.routes, (key) => backendOf.get(key))));
      await files.write(CHALLENGES_MAP, renderMap(challengesMap(config)));
      const target = {
        config,
        pool,
        certificateFiles,
        settingsSignature: globalSettingsSignature(paths, pool.frame, hash),
      };
      if (await this.#configValidator.validateConfig(text, target)) {
        await files.write(CONFIG_FILE, text);
        await files.write(BACKEND_POOL_FILE, JSON.stringify(pool));
        this.#pool = pool;
        return target;
      }
    }
  }

  async #planPool(config: ServableConfig): Promise<BackendPool> {
    const { hash } = this.#context;
    const requests = config.routes
      .filter((route) => !isDashboardRoute(route))
      .map((route) => ({
        key: route.key,
        input: backendInput(route),
        serverCount: route.servers.length,
      }));
    const signatureOf = (input: typeof DEFAULT_BACKEND_INPUT): string => backendSignature(input, hash);
    return planBackendPool(await this.#loadPool(), requests, signatureOf(DEFAULT_BACKEND_INPUT), signatureOf, {
      ...globalSettingsFor(config.routes),
      hasIpv6: this.#hasIpv6,
      // On two cores a second thread competes with the tasks, and the proxy serves a quarter fewer requests.
      hasOneThread: this.#context.coreCount <= 2,
      trusted: this.#trusted,
    });
  }

  async #loadPool(): Promise<BackendPool> {
    if (this.#pool !== undefined) return this.#pool;
    const text = await this.#context.files.read(BACKEND_POOL_FILE);
    try {
      return text === undefined ? EMPTY_POOL : { ...EMPTY_POOL, ...(JSON.parse(text) as Partial<BackendPool>) };
    } catch {
      // Starting over after a damaged file only costs a reload.
      return EMPTY_POOL;
    }
  }

  /**
   * Returns the certificates with their PEM, taken from the view or else from disk. Certificates that are not available
   * yet are left out.
   */
  async #availableCertificates(certificates: readonly ProxyCertificate[]): Promise<readonly AvailableCertificate[]> {
    const available: AvailableCertificate[] = [];
    for (const certificate of certificates) {
      const pem = certificate.pem ?? (await this.#context.files.read(this.#fileOf(certificate)));
      if (pem !== undefined) available.push({ ...certificate, pem });
    }
    return available;
  }

  #fileOf({ name, hosts }: ProxyCertificate): string {
    return `${CERTIFICATES_DIRECTORY}/${name.replace("*", "_")}-${this.#context.hash(hosts.join(" ")).slice(0, 8)}.pem`;
  }

  /**
   * Writes the certificates and removes unused ones. Returns their paths by certificate name. A file name includes a
   * hash of the hosts, so changing the hosts creates a new file.
   */
  async #writeCertificates(certificates: readonly AvailableCertificate[]): Promise<ReadonlyMap<string, string>> {
    const { files, paths } = this.#context;
    const byName = new Map<string, string>();
    for (const certificate of certificates) {
      const { name, pem } = certificate;
      const file = this.#fileOf(certificate);
      await files.write(file, pem);
      byName.set(name, `${paths.directory}/${file}`);
    }
    const lines = certificates.map(({ name, hosts }) => `${byName.get(name) ?? ""} ${hosts.join(" ")}\n`);
    await files.write(CERTIFICATE_LIST, lines.join(""));
    const inUse = new Set(byName.values());
    for (const name of await files.list(CERTIFICATES_DIRECTORY))
      if (!inUse.has(`${paths.directory}/${CERTIFICATES_DIRECTORY}/${name}`))
        await files.remove(`${CERTIFICATES_DIRECTORY}/${name}`);
    return byName;
  }

  /**
   * Starts the proxy, or records why it cannot start. A failed start is not an error for the caller: a stopped proxy
   * sends no requests to deregistered tasks.
   */
  async #start(view: NetworkView): Promise<void> {
    const conflicts = this.#holdersOf(this.#context.portOwners());
    // If davit's own proxy is running, then the ports are taken by that proxy and not by another program.
    if (conflicts.length > 0 && (await this.#context.unit.isActive())) {
      this.#startError = "the ingress proxy does not answer on its control socket (`systemctl restart davit-ingress`)";
      return this.#addProblem(`HTTP routes are not updated on this node: ${this.#startError}`);
    }
    const { stateFiles, unit } = this.#context;
    const { obstacle, claim } = decidePorts(conflicts, await readClaim(stateFiles, unit), view);
    this.#startError = obstacle;
    await storeClaim(stateFiles, claim);
    if (claim !== undefined) await unit.disable();
    if (obstacle !== undefined) return this.#addProblem(`HTTP routes are not served on this node: ${obstacle}`);
    try {
      await unit.start();
      this.#reloadDueMs = Number.NEGATIVE_INFINITY;
    } catch (error) {
      this.#startError = `the ingress proxy failed to start: ${reasonOf(error)}`;
      this.#addProblem(`HTTP routes are not served on this node: ${reasonOf(error)}`);
    }
  }

  #holdersOf(ownerOf: (port: string) => string | undefined): readonly PortHolder[] {
    return PROXY_PORTS.flatMap((port) => {
      const process = ownerOf(`${port}/tcp`);
      return process === undefined ? [] : { port, process, cgroup: this.#context.cgroupOf(process) };
    });
  }

  async #stop(): Promise<void> {
    this.#reloadTimer?.cancel();
    this.#servicesAwaitingReload = [];
    this.#idleConnections.stop();
    this.#sampleTimer?.cancel();
    this.#appliedView = undefined;
    await this.#context.unit.remove();
    this.#portsOpenedAtMs = Number.NEGATIVE_INFINITY;
    await this.#context.files.clear();
    await this.#context.runtimeFiles.clear();
    await this.#counters.clear();
    this.#configValidator.clear();
    this.#pool = undefined;
  }

  async #reloadWhenDue(target: SyncTarget, pendingRoutes: readonly string[]): Promise<void> {
    const { clock } = this.#context;
    const delayMs = this.#reloadDueMs - clock.bootMs();
    const holdMs = this.#holdTimes.reloadDelayMs(clock.bootMs());
    if (delayMs <= 0) return holdMs > 0 ? this.#applyAgainIn(holdMs) : await this.#reload(target);
    const routesNeedingReload = target.config.routes.filter(
      ({ key, spec }) => pendingRoutes.includes(key) && needsReload(spec),
    );
    const names = (routesNeedingReload.length > 0 ? routesNeedingReload.map(({ key }) => key) : pendingRoutes)
      .slice(0, 5)
      .join(", ");
    const prefix = names === "" ? "" : `${names}: `;
    if (this.#hasReloadFailed) this.#addProblem(RELOAD_FAILED);
    this.#reloadNote = `${prefix}changes take effect with the next reload of the ingress, within a minute`;
    this.#addProblem(this.#reloadNote);
    this.#applyAgainIn(delayMs);
  }

  #applyAgainIn(delayMs: number): void {
    this.#reloadTimer?.cancel();
    this.#reloadTimer = this.#context.clock.after(delayMs, () => {
      const view = this.#view;
      if (view !== undefined)
        void this.#queue
          .run(() => this.#apply(view))
          .catch((error: unknown) => this.#addAndLogProblem(reasonOf(error)));
    });
  }

  async #reload(target: SyncTarget): Promise<void> {
    const { unit, clock, log } = this.#context;
    const previousWorkerPid = (await this.#proxy.workers())?.currentPid;
    const savedSinceMs = Math.max(this.#reloadDueMs, clock.bootMs() - (MAX_SAVED_RELOADS - 1) * RELOAD_INTERVAL_MS);
    // A reload that fails is not repeated at once.
    this.#reloadDueMs = clock.bootMs() + RELOAD_INTERVAL_MS;
    log.info("reloading the ingress proxy", { routes: target.config.routes.length });
    this.#hasReloadFailed = true;
    await unit.reload();
    const deadlineMs = clock.bootMs() + RELOAD_TIMEOUT_MS;
    for (;;) {
      // The master resets its connections when it starts itself again.
      const workers = await this.#proxy.workers().catch((error: unknown) => {
        if (clock.bootMs() > deadlineMs) throw error;
        return undefined;
      });
      if (workers?.currentPid !== undefined && workers.currentPid !== previousWorkerPid) {
        this.#hasReloadFailed = false;
        this.#reloadDueMs = savedSinceMs + RELOAD_INTERVAL_MS;
        await this.#sync(workers, target);
        return;
      }
      if (clock.bootMs() > deadlineMs) {
        this.#addAndLogProblem(RELOAD_FAILED);
        return;
      }
      await clock.sleep(RELOAD_POLL_MS);
    }
  }

  /** Records a problem, unless it is already recorded. The list is cleared the next time a view is applied. */
  #addProblem(problem: string): void {
    if (!this.#problems.includes(problem)) this.#problems = [...this.#problems, problem];
  }

  #addAndLogProblem(problem: string): void {
    this.#addProblem(problem);
    this.#context.log.error("ingress", { reason: problem });
  }
}
