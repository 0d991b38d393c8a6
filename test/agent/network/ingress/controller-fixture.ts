// Sets up the ingress controller with an in-memory proxy, and provides short builders for routes, endpoints and network
// views.

import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { asId } from "#core/base/ids.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import type { Endpoint, IngressRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { createHasher } from "#system/hasher.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { IngressController } from "#workers/agent/network/ingress/ingress-controller.ts";
import { ProxyUnit } from "#workers/agent/network/ingress/proxy-unit.ts";
import { DIRECTORY, FakeProxy, MemoryFiles } from "./fake-proxy.ts";

const hasher = createHasher();
const PATHS = { directory: DIRECTORY, runtimeDirectory: "/run/davit-ingress" };
const SILENT = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  with: () => SILENT,
};

/** A fake host with its proxy, files and clock. */
export class IngressHost {
  readonly files = new MemoryFiles();
  readonly stateFiles = new MemoryFiles();
  readonly proxy = new FakeProxy(this.files);
  readonly clock = new FakeClock();
  owners: Record<string, string> = {};
  ipv6Owners: Record<string, string> = {};
  cgroup: string | undefined = "0::/system.slice/nginx.service";
  isIpv6Available = true;
  coreCount = 4;
  hasHeardPeers = true;

  /** Creates an ingress controller. A second controller on the same host simulates an agent restart. */
  newController(): IngressController {
    return new IngressController({
      paths: PATHS,
      files: this.files,
      runtimeFiles: this.proxy.runtimeFiles,
      stateFiles: this.stateFiles,
      unit: new ProxyUnit(this.proxy.run, PATHS, new MemoryFiles()),
      socket: this.proxy,
      clock: this.clock,
      log: SILENT,
      hash: (text) => hasher.hash(text),
      portOwners: () => (port) => this.owners[port],
      cgroupOf: () => this.cgroup,
      ipv6PortOwners: () => (port) => this.ipv6Owners[port],
      isIpv6Available: () => this.isIpv6Available,
      coreCount: this.coreCount,
      hasHeardPeers: () => this.hasHeardPeers,
    });
  }
}

/** Builds a route, by default to port 8080 and without TLS. */
export const route = (host: string, more: Partial<IngressSpec> = {}): IngressSpec => ({
  host,
  path: "/",
  port: 8080,
  tls: "off",
  ...more,
});

/** Builds an endpoint that is ready by default. */
export function endpoint(address: string, more: Partial<Endpoint> = {}): Endpoint {
  return { taskId: asId(`t${address}`), nodeId: asId("n1"), address, slot: 1, weight: 100, standing: "in", ...more };
}

export type IngressService = {
  readonly routes: readonly IngressSpec[];
  readonly endpoints?: readonly Endpoint[];
  readonly maintenance?: boolean;
  readonly gap?: IngressRoutes["gap"];
};

/** Builds a node's network view from services keyed by ID. */
export function view(services: Readonly<Record<string, IngressService>>, more: Partial<NetworkView> = {}): NetworkView {
  const all = Object.entries(services);
  return {
    services: all.map(([id, { endpoints = [] }]) => ({ kind: "service", serviceId: asId(id), name: id, endpoints })),
    ingress: all.map(([id, { routes, maintenance = false, gap }]) => ({
      kind: "ingress",
      serviceId: asId(id),
      name: id,
      maintenance,
      routes,
      gap,
    })),
    node: {},
    tasks: [],
    mesh: {},
    certificates: [],
    challenges: [],
    ...more,
  } as unknown as NetworkView;
}

/** Returns a PEM certificate and its key, signed by a newly created CA. */
export function pemFor(host: string): string {
  const [authorityKey, keyPem] = [newKey(), newKey()];
  const certificatePem = newCaCertificate("test", authorityKey, 0, 1e12);
  const authority = { certificatePem, keyPem: authorityKey };
  return `${newCertificate({ hosts: [host], keyPem, authority, nowMs: 0, lifetimeMs: 1e12 })}${keyPem}`;
}
