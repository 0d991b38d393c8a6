// Decides which services, volumes, networks, secrets, configs, images and host names are a stack's own. An existing
// object belongs to the stack in its record. A new object belongs to the stack whose name is the prefix of the object's
// name. A volume, network or secret without that prefix is never the stack's own. A confined token may use only a
// stack's own objects, unless an admin has given the stack a grant (a permission) for another object. Pure.

import { itemsMissingAfterRestore, missingImages } from "../facts/missing-items.ts";
import { dashboardOf } from "../model/dashboard.ts";
import { normalizeImageName, splitDigest } from "../model/image.ts";
import { coversHost, type IngressSpec } from "../model/ingress.ts";
import { namedConfigsOf } from "../model/named-config.ts";
import type { PortSpec, ServiceSpec } from "../model/service-spec.ts";
import { matchesStack } from "../model/stack-name.ts";
import { PASSWORD_SECRET } from "../model/volume-backup.ts";
import { findCluster, type State, versionKey } from "../model/world.ts";
import { isOthers, type OwnedKind, type Owner, ownerTable } from "./owners.ts";
import { type Reserved, reservedForOthers } from "./reserved-after-restore.ts";
import { withoutOneOffSuffix } from "../model/one-off-name.ts";

type DeployedRoutes = { readonly own: readonly IngressSpec[]; readonly others: readonly { readonly host: string }[] };

export class StackScope {
  readonly stack: string;
  readonly grants: readonly string[];
  readonly #state: State;
  readonly #owners = new Map<OwnedKind, (name: string) => Owner>();
  /** The other stacks and patterns that start with this stack's prefix, such as `shop_a` for the stack `shop`. */
  readonly #longerStacks: readonly string[];
  readonly #reserved: Reserved;
  #hostPorts: readonly PortSpec[] | undefined;
  #routes: DeployedRoutes | undefined;
  #ports: { readonly own: ReadonlySet<string>; readonly others: ReadonlySet<string> } | undefined;

  /** `state` is the state before the change that is checked, so the change cannot claim an object for the stack. */
  constructor(state: State, stack: string) {
    this.stack = stack;
    this.grants = grantsOf(state, stack);
    this.#state = state;
    this.#reserved = reservedForOthers(state, stack);
    this.#longerStacks = knownStacks(state).filter((other) => other.startsWith(`${stack}_`));
  }

  ownerOf(kind: OwnedKind, name: string): Owner {
    const table = this.#owners.get(kind) ?? ownerTable(this.#state, this.stack, kind);
    this.#owners.set(kind, table);
    return table(name);
  }

  /** Whether the stack may use or create an object of this name without a grant. */
  owns(kind: OwnedKind, name: string): boolean {
    if (kind === "secret" && name === PASSWORD_SECRET) return false;
    const hasPrefix = name.startsWith(`${this.stack}_`);
    // The stack may have created the object under a grant. It needs that grant for as long as it uses the name.
    if (!hasPrefix && kind !== "service" && kind !== "config") return false;
    const owner = this.ownerOf(kind, name);
    if (owner === "stack" || isOthers(owner)) return owner === "stack";
    // The temporary service of `davit run` is named after the service that it copies.
    if (kind === "service" && this.ownerOf(kind, withoutOneOffSuffix(name)) === "stack") return true;
    return owner === "free" && hasPrefix && !this.#longerStacks.some((pattern) => fitsStack(name, pattern));
  }

  /** Whether the dashboard is served at this host name. No service can have that name. */
  isDashboardHost(host: string): boolean {
    return dashboardOf(this.#state)?.host === host;
  }

  /** Whether a restore has found or created this volume, and no stack has been deployed with it since. */
  isUnclaimedVolume(name: string): boolean {
    return [...this.#state.volume.values()].some((volume) => volume.name === name && volume.isUnclaimed === true);
  }

  /** Whether the image was pushed for this stack. After a restore, only the nodes may still have it. */
  ownsImage(reference: string): boolean {
    return [...this.#state.image.values(), ...missingImages(this.#state)].some(
      (image) => image.reference === reference && image.stack === this.stack,
    );
  }

  /** Whether a restore has lost the record of the image, and no node has said that it is one stack's. */
  hasLostImage(reference: string): boolean {
    return missingImages(this.#state).some((image) => image.reference === reference && image.stack === undefined);
  }

  /**
   * Whether an admin has pushed an image with this name and tag, but not for this stack. If it was built on a node,
   * Docker has it there under that name. Returns false for an image that this stack has already deployed, so that a later
   * push cannot block this stack. built-images.ts protects the images of confined tokens.
   */
  mayGetOthersImage(image: string): boolean {
    const name = hubNameOf(image);
    const named = [...this.#state.image.values()].filter((one) => one.name === name);
    if (named.some((one) => one.stack === this.stack && one.isTagged && name === normalizeImageName(image)))
      return false;
    return (
      named.some((one) => one.stack !== this.stack && one.isFromConfinedToken !== true) &&
      !deployedSpecs(this.#state, this.stack, true).some(({ template }) => template.container.image === image)
    );
  }

  hasLoginFor(registry: string): boolean {
    return this.#state.registryLogin.has(registry);
  }

  /** Whether a removed volume of this name, or of one of its replicas, has left driver settings on a node. */
  hasLeftoverDriver(name: string): boolean {
    return (findCluster(this.#state)?.removedVolumesWithData ?? []).some(
      (left) => left.hasDriverSettings === true && [left.name, left.name.replace(/\.\d+$/, "")].includes(name),
    );
  }

  /**
   * Whether the route could get requests that another stack or the dashboard serves now. Returns false for a route
   * that this stack has already deployed, so that a later deployment of another stack cannot block this stack.
   */
  takesOthersRequests({ host, path, protocol }: IngressSpec): boolean {
    const { own } = (this.#routes ??= deployedRoutes(this.#state, this.stack));
    if (own.some((route) => route.host === host && route.path === path && route.protocol === protocol)) return false;
    return this.isServedOutside(host);
  }

  /** Whether another stack or the dashboard has a route that overlaps with this host name. */
  isServedOutside(host: string): boolean {
    const { others } = (this.#routes ??= deployedRoutes(this.#state, this.stack));
    const overlaps = (other: string): boolean => coversHost(host, other) || coversHost(other, host);
    return others.some((route) => overlaps(route.host)) || this.#reserved.hosts.some(overlaps);
  }

  /** Whether another stack publishes this port and this stack does not yet. Stopped services count too. */
  takesOthersPort(port: number, protocol: string): boolean {
    const portsOf = (isOwn: boolean): ReadonlySet<string> =>
      new Set(
        deployedSpecs(this.#state, this.stack, isOwn)
          .flatMap(({ template }) => template.ports)
          .filter(({ published }) => published.from === published.to)
          .map((one) => `${one.published.from}/${one.protocol}`),
      );
    const { own, others } = (this.#ports ??= { own: portsOf(true), others: portsOf(false) });
    const isReserved = this.#reserved.ports.some((one) => one.published === port && one.protocol === protocol);
    return (isReserved || others.has(`${port}/${protocol}`)) && !own.has(`${port}/${protocol}`);
  }

  /**
   * Returns the fixed host-mode ports of other stacks in this range, except those that this stack can already get. Such
   * a port is free on each node where its service has no task, so a range could take it and keep the service away.
   */
  othersHostPortsIn({ from, to }: PortSpec["published"], protocol: string): readonly number[] {
    const portsOf = (isOwn: boolean): readonly PortSpec[] =>
      deployedSpecs(this.#state, this.stack, isOwn).flatMap(({ template }) => template.ports);
    this.#hostPorts ??= hostPortsOutside(portsOf(false), portsOf(true));
    const ports = this.#hostPorts.filter((one) => one.protocol === protocol).map(({ published }) => published.from);
    return [...new Set(ports.filter((port) => from <= port && port <= to))];
  }

  /** Returns the ports of other stacks' lost services in this range, except those that this stack can already get. */
  reservedPortsIn(range: PortSpec["published"], protocol: string): readonly number[] {
    const reserved = this.#reserved.ports.filter((one) => one.protocol === protocol && isInRange(range, one.published));
    if (reserved.length === 0) return [];
    const own = deployedSpecs(this.#state, this.stack, true)
      .flatMap(({ template }) => template.ports)
      .filter((one) => one.mode === "host" && one.protocol === protocol);
    return reserved
      .map(({ published }) => published)
      .filter((port) => !own.some((one) => isInRange(one.published, port)));
  }
}

/** Returns the name and tag of an image of Docker Hub, without any spelling of the host. */
export function hubNameOf(image: string): string {
  return normalizeImageName(splitDigest(image).name.replace(/^[^/]+\.[^/]+\//, ""));
}

/** Returns the current specifications of the stack's services, or of all other services. */
function deployedSpecs(state: State, stack: string, isOwn: boolean): readonly ServiceSpec[] {
  return [...state.service.values()]
    .filter((service) => (service.stack === stack) === isOwn)
    .flatMap(({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec ?? []);
}

/** Returns the fixed host-mode ports among `others` that no port or range of `own` includes. */
function hostPortsOutside(others: readonly PortSpec[], own: readonly PortSpec[]): readonly PortSpec[] {
  return others.filter(
    ({ mode, protocol, published: { from, to } }) =>
      mode === "host" && from === to && !own.some((one) => one.protocol === protocol && isInRange(one.published, from)),
  );
}

function isInRange({ from, to }: PortSpec["published"], port: number): boolean {
  return from <= port && port <= to;
}

function deployedRoutes(state: State, stack: string): DeployedRoutes {
  const routesOf = (isOwn: boolean): readonly IngressSpec[] =>
    deployedSpecs(state, stack, isOwn).flatMap(({ ingress = [] }) => ingress);
  return { own: routesOf(true), others: [...routesOf(false), dashboardOf(state) ?? []].flat() };
}

/** Whether the name starts with a stack that the pattern covers, and an underscore. */
function fitsStack(name: string, pattern: string): boolean {
  if (!pattern.endsWith("*")) return name.startsWith(`${pattern}_`);
  return name.startsWith(pattern.slice(0, -1)) && name.includes("_", pattern.length - 1);
}

/** Whether only one stack can have an object of this name. `shop_a_data` fits both `shop` and `shop_a`. */
export function fitsOneStack(name: string): boolean {
  return name.split("_").length <= 2;
}

export function grantsOf(state: State, stack: string): readonly string[] {
  return (findCluster(state)?.stackGrants ?? []).flatMap((entry) =>
    matchesStack(entry.stack, stack) ? entry.grants : [],
  );
}

/** Returns the names and patterns of the stacks that have an object or a token, or that a restore has found missing. */
function knownStacks(state: State): readonly string[] {
  const records = [state.service, state.volume, state.network, state.secret].flatMap(
    (byId): readonly { readonly stack?: string }[] => [...byId.values()],
  );
  const tokens = [...state.userToken.values()].filter(({ revokedAtMs }) => revokedAtMs === undefined);
  const items = [...records, ...tokens, ...namedConfigsOf(state), ...itemsMissingAfterRestore(state)];
  return [...new Set(items.flatMap(({ stack }) => stack ?? []))];
}
