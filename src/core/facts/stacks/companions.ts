// Finds the services that belong on one host, as they are under Docker Compose: those that share a folder of the host,
// and those that a service with Docker's socket or `host-gateway` must see. They are called companions. Pure.

import type { Service } from "../../model/records.ts";
import { isJobMode, isNodeLocalVolume, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { State, World } from "../../model/world.ts";
import { usesHostGateway } from "../network/host-gateway.ts";
import { isOnLostNode } from "../services/tasks.ts";
import { isGlobalService } from "../volumes/copies.ts";
import {
  currentSpecOf,
  type HostFolder,
  hostFoldersOf,
  isOnNetworkAnywhere,
  mayAffectEachOther,
  pathsOverlap,
  pinnedBindMounts,
  slotsOf,
} from "../volumes/host-folders.ts";
import { volumeNames } from "../volumes/per-replica-volumes.ts";

export type Member = { readonly service: Service; readonly spec: ServiceSpec };

/**
 * `from` needs `to` on its node because of `mount`. It uses a `folder` that `to` writes to, or is a `proxy` that finds
 * its routes through Docker's socket, or has the `socket` for another purpose. Without a mount, it reaches `to` in
 * the host's network through the `gateway`.
 */
export type HostLink = {
  readonly kind: "folder" | "proxy" | "socket" | "gateway";
  readonly from: Member;
  readonly to: Member;
  readonly mount?: HostFolder;
};

/** The proxies that read their routes from the containers that they reach. Other programs must see their own stack. */
const PROXIES: readonly { readonly name: RegExp; readonly setting: RegExp }[] = [
  { name: /traefik/, setting: /^traefik\./ },
  { name: /caddy/, setting: /^caddy(_\d+)?($|\.)/ },
  { name: /nginx-proxy|docker-gen/, setting: /^VIRTUAL_HOST$/ },
];

export function membersOf(state: State): readonly Member[] {
  return [...state.service.values()].flatMap((service) => {
    const spec = currentSpecOf(state, service);
    return spec === undefined || service.oneOffSourceId !== undefined ? [] : { service, spec };
  });
}

export function hostLinksOf(state: State, members = membersOf(state)): readonly HostLink[] {
  const mounters = members.filter(({ spec }) => pinnedBindMounts(spec).length > 0);
  return [
    ...folderLinks(state, mounters),
    ...mounters.flatMap((from) => socketLinks(from, members)),
    ...gatewayLinks(members),
  ].filter(({ from, to }) => from !== to && mayAffectEachOther(state, from.service.stack, to.service.stack));
}

function folderLinks(state: State, members: readonly Member[]): readonly HostLink[] {
  const mounts = members
    .filter(({ service }) => !isGlobalService(service))
    .flatMap((member) => hostFoldersOf(member.spec).map((mount) => ({ member, mount })))
    .filter(({ mount }) => !isOnNetworkAnywhere(state, mount.path));
  return mounts.flatMap(({ member: from, mount }) =>
    mounts
      .filter((other) => !other.mount.readOnly && pathsOverlap(mount.path, other.mount.path))
      .map(({ member: to }) => ({ kind: "folder", from, to, mount }) as const),
  );
}

function gatewayLinks(members: readonly Member[]): readonly HostLink[] {
  const placed = members.filter(({ service }) => service.stack !== undefined && !isGlobalService(service));
  return placed
    .filter(({ service, spec }) => spec.template.container.networkMode === "host" && !isJobMode(service.mode))
    .flatMap((to) =>
      placed
        .filter(({ spec }) => spec.stack === to.spec.stack && usesHostGateway(spec.template.container))
        .map((from) => ({ kind: "gateway", from, to }) as const),
    );
}

function socketLinks(from: Member, members: readonly Member[]): readonly HostLink[] {
  const mount = pinnedBindMounts(from.spec).find(({ path }) => path.endsWith("/docker.sock"));
  if (mount === undefined) return [];
  const { stack, template } = from.spec;
  const proxy = PROXIES.find(({ name }) => name.test(template.container.image));
  const mustBeSeen = ({ service, spec }: Member): boolean => {
    if (isJobMode(service.mode) || isGlobalService(service)) return false;
    if (proxy === undefined) return stack !== undefined && spec.stack === stack;
    const { labels, env } = spec.template.container;
    const isRouted = Object.keys({ ...labels, ...env }).some((key) => proxy.setting.test(key));
    const isReachable =
      spec.stack === stack ||
      template.container.networkMode === "host" ||
      spec.template.networks.some(({ network }) => template.networks.some((own) => own.network === network));
    return isRouted && isReachable && labels["traefik.enable"] !== "false" && spec.ingress === undefined;
  };
  return members.filter(mustBeSeen).map((to) => ({ kind: proxy ? "proxy" : "socket", from, to, mount }));
}

/**
 * Returns the group of each service that has companions, by its ID. Whatever must run with a companion belongs to the
 * group too, because it could otherwise be placed first, and elsewhere.
 */
export function companionGroups(state: State, members = membersOf(state)): ReadonlyMap<string, readonly Member[]> {
  // Replicas do not give up their spread for a program that only watches them, or that they may not need.
  const links = hostLinksOf(state, members).filter(
    ({ kind, from: { service }, to }) =>
      service.keepsHostTies === true &&
      !isGlobalService(service) &&
      (kind === "folder" || kind === "proxy" || slotsOf(to.service).length + slotsOf(service).length === 2),
  );
  const groups = new Map<string, readonly Member[]>();
  for (const { from: first } of links) {
    if (groups.has(first.service.id)) continue;
    const found = new Set([first]);
    // Iterating over a Set also visits the entries that are added during the loop.
    for (const member of found) {
      for (const { from, to } of links) if (from === member || to === member) found.add(from).add(to);
      for (const other of boundTo(state, member, members)) found.add(other);
    }
    const group = [...found];
    for (const { service } of group) groups.set(service.id, group);
  }
  return groups;
}

/** Returns the services that share a local volume with this one, or are joined to it by `x-davit.with`. */
function boundTo(state: State, { spec }: Member, members: readonly Member[]): readonly Member[] {
  const volumes = volumeNames(spec.template).filter((name) =>
    state.volume.values().some((volume) => volume.name === name && isNodeLocalVolume(volume)),
  );
  return members.filter(({ service, spec: { name, template } }) => {
    const isJoined = name === spec.template.placement.with || template.placement.with === spec.name;
    const isBound = isJoined || volumes.some((volume) => volumeNames(template).includes(volume));
    return isBound && !isGlobalService(service) && mayAffectEachOther(state, spec.stack, service.stack);
  });
}

/** Returns the links whose services run apart. A service without a running task has another problem, or none. */
export function brokenLinksOf(world: World): readonly HostLink[] {
  const links = hostLinksOf(world.state);
  if (links.length === 0) return [];
  const running = world.state.task
    .values()
    .filter((task) => task.desired === "running" && world.state.taskStatus.get(task.id)?.state === "running")
    .filter((task) => task.deregistration === undefined && !isOnLostNode(world, task));
  const tasksByService = Map.groupBy(running, ({ serviceId }) => serviceId);
  const nodesOf = ({ service }: Member) => new Set(tasksByService.get(service.id)?.map(({ nodeId }) => nodeId));
  return links.filter(({ kind, from, to }) => {
    const [own, others] = [nodesOf(from), nodesOf(to)];
    if (own.size === 0 || others.size === 0) return false;
    // A program that watches must see every task. A proxy or a reader needs one task wherever it runs itself.
    return kind === "socket" ? !others.isSubsetOf(own) : !own.isSubsetOf(others);
  });
}
