// Validates the proxy's configuration and tracks the routes and certificates that HAProxy rejects. A rejected item is
// left out until it changes, so the others keep working.

import { DavitError } from "#core/base/errors.ts";
import type { Log } from "#ports/log.ts";
import { findConfigErrorSource } from "./config-errors.ts";
import type { ProxyRoute } from "./config/proxy-config.ts";
import { CONFIG_FILE, type IngressPaths } from "./config/render-config.ts";
import type { IngressFiles } from "./ingress-files.ts";
import type { ProxyUnit } from "./proxy-unit.ts";
import type { ServableConfig, SyncTarget } from "./running-proxy.ts";

export type ProxyConfigValidatorContext = {
  readonly paths: IngressPaths;
  readonly files: IngressFiles;
  readonly unit: ProxyUnit;
  readonly log: Log;
  /** Returns a hex digest. */
  readonly hash: (text: string) => string;
};

export class ProxyConfigValidator {
  readonly #context: ProxyConfigValidatorContext;
  /** The error message for each rejected route or certificate, by fingerprint (name and content hash). */
  readonly #rejectionMessages = new Map<string, string>();
  /** The fingerprints of the items in the last configuration that HAProxy accepted. */
  #acceptedFingerprints: ReadonlySet<string> = new Set();
  #validatedDigest = "";

  constructor(context: ProxyConfigValidatorContext) {
    this.#context = context;
  }

  /** One message for each item that is left out, with the reason. */
  get messages(): readonly string[] {
    return [...this.#rejectionMessages.values()];
  }

  clear(): void {
    this.#rejectionMessages.clear();
    this.#acceptedFingerprints = new Set();
    this.#validatedDigest = "";
  }

  /**
   * Validates the configuration with HAProxy, unless only servers have changed. On failure, records the responsible
   * item and returns false. Rejects if no item can be identified.
   */
  async validateConfig(text: string, target: Required<SyncTarget>): Promise<boolean> {
    const { files, unit, paths } = this.#context;
    const digest = this.#digest(target);
    if (digest === this.#validatedDigest) return true;
    await files.write(`${CONFIG_FILE}.next`, text);
    const errorOutput = await unit.validateConfig(`${paths.directory}/${CONFIG_FILE}.next`);
    await files.remove(`${CONFIG_FILE}.next`);
    if (errorOutput === undefined) {
      this.#validatedDigest = digest;
      this.#acceptedFingerprints = new Set(this.#labelsByFingerprint(target.config).keys());
      return true;
    }
    this.#recordRejection(errorOutput, text, target);
    return false;
  }

  /**
   * Returns the configuration without the rejected items. A rejection applies to one version of an item, so a changed
   * item is tried again. A rejected HTTP route keeps its host and path but loses its options and servers, so it
   * answers with 503. If the route were removed, a route with a shorter path would serve the requests, and would not
   * ask for the rejected route's password.
   */
  withoutRejected(config: ServableConfig): ServableConfig {
    const currentFingerprints = new Set<string>();
    const isUsable = (fingerprint: string): boolean => {
      currentFingerprints.add(fingerprint);
      return !this.#rejectionMessages.has(fingerprint);
    };
    const routes = config.routes.flatMap((route) => {
      const candidates = route.spec.protocol === "tcp" ? [route] : [route, closedRoute(route)];
      return candidates.find((one) => isUsable(this.#fingerprint({ ...config, routes: [one] }, one.key, false))) ?? [];
    });
    const certificates = config.certificates.filter(({ name }) => isUsable(this.#fingerprint(config, name, true)));
    for (const fingerprint of this.#rejectionMessages.keys())
      if (!currentFingerprints.has(fingerprint)) this.#rejectionMessages.delete(fingerprint);
    return { ...config, routes, certificates };
  }

  /** Returns a digest of everything that can make the validation fail. */
  #digest({ pool, config }: Required<SyncTarget>): string {
    const { hash } = this.#context;
    const names = pool.backends.map(({ name }) => name).join(" ");
    return hash(`${names} ${config.certificates.map(({ pem, hosts }) => hash(`${pem} ${hosts.join(" ")}`)).join(" ")}`);
  }

  #recordRejection(output: string, text: string, { pool, certificateFiles, config }: Required<SyncTarget>): void {
    const source = findConfigErrorSource(output, text, [...certificateFiles.values()]);
    const isCertificate = source?.kind === "certificate";
    const itemName = isCertificate
      ? [...certificateFiles].find(([, file]) => file === source.file)?.[0]
      : pool.backends.find(({ name }) => name === source?.name)?.route;
    if (source === undefined || itemName === undefined) return this.#rejectNewItems(config, output);
    const message = `${isCertificate ? "certificate" : "route"} ${itemName} is left out because the proxy rejected it: ${source.reason}`;
    this.#context.log.error("the ingress proxy rejected a route or certificate", { reason: message });
    this.#rejectionMessages.set(this.#fingerprint(config, itemName, isCertificate), message);
  }

  /**
   * Handles an error that names no single item: rejects all items that are new since the last accepted configuration.
   * Throws if there are none.
   */
  #rejectNewItems(config: ServableConfig, output: string): void {
    const newItems = [...this.#labelsByFingerprint(config)].filter(
      ([fingerprint]) => !this.#acceptedFingerprints.has(fingerprint),
    );
    if (newItems.length === 0 || this.#acceptedFingerprints.size === 0)
      throw new DavitError("internal", `the ingress proxy rejected its configuration: ${output.slice(0, 500)}`);
    for (const [fingerprint, label] of newItems)
      this.#rejectionMessages.set(
        fingerprint,
        `${label} is left out because the proxy rejected the latest changes: ${output.slice(0, 300)}`,
      );
    this.#context.log.error("the ingress proxy rejected the latest changes", { reason: output.slice(0, 500) });
  }

  /** Maps the fingerprint of each route and certificate to its label in messages. */
  #labelsByFingerprint(config: ServableConfig): ReadonlyMap<string, string> {
    const routes = config.routes.map(({ key }) => [this.#fingerprint(config, key, false), `route ${key}`] as const);
    const certificates = config.certificates.map(
      ({ name }) => [this.#fingerprint(config, name, true), `certificate ${name}`] as const,
    );
    return new Map([...routes, ...certificates]);
  }

  #fingerprint(config: ServableConfig, itemName: string, isCertificate: boolean): string {
    const content = isCertificate
      ? config.certificates.find(({ name }) => name === itemName)?.pem
      : config.routes.find(({ key }) => key === itemName)?.spec;
    return `${isCertificate ? "certificate" : "route"} ${itemName} ${this.#context.hash(JSON.stringify(content ?? ""))}`;
  }
}

function closedRoute(route: ProxyRoute): ProxyRoute {
  const { host, path, port, tls, plainHttp } = route.spec;
  return { ...route, spec: { host, path, port, tls, ...(plainHttp !== undefined && { plainHttp }) }, servers: [] };
}
