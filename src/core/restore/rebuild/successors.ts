// Chooses the new host that takes the place of each old node, and says what that host inherits. Pure.

import { formatBytes } from "../../base/format-bytes.ts";
import { formerNamesOf, meetsByName, predicateOf, supportsAnyPlatform } from "../../facts/nodes/constraint.ts";
import { isWithin, pathsOverlap } from "../../facts/volumes/host-folders.ts";
import { FORMER_NAMES_LABEL, type OldNode, type Rebuild, type RebuildItem } from "../../model/cluster/rebuild.ts";
import { INGRESS_LABEL } from "../../model/nodes/ingress-label.ts";
import type { Constraint, Labels } from "../../model/services/service-spec.ts";

/** Where the volumes are. */
export const DOCKER_FOLDER = "/var/lib/docker";

/** `disks` has the file systems that hold Docker's folder and the folders of the backup. */
export type NewHost = {
  readonly name: string;
  readonly architecture: string;
  readonly disks: readonly { readonly mountPoint: string; readonly freeBytes: number }[];
};

export type ServiceNeeds = {
  readonly name: string;
  readonly constraints: readonly Constraint[];
  /** Set if the service has a stored image. */
  readonly platform?: string;
};

export type RebuildNeeds = Pick<Rebuild, "oldNodes" | "items"> & { readonly services: readonly ServiceNeeds[] };

/** The name of the new host, by the name of the old node. */
export type Successors = ReadonlyMap<string, string>;

/** The earlier nodes win where labels differ. A host serves HTTP unless none of its old nodes did. */
export function inheritedLabels(name: string, oldNodes: readonly OldNode[]): Labels {
  const names = new Set(oldNodes.flatMap((old) => [old.name, ...formerNamesOf(old)]));
  if (names.size === 1) names.delete(name);
  const agreeOnIngress = new Set(oldNodes.map(({ labels }) => labels[INGRESS_LABEL])).size === 1;
  const labels = oldNodes
    .toReversed()
    .flatMap((old) => Object.entries(old.labels))
    .filter(([key]) => key !== FORMER_NAMES_LABEL && (agreeOnIngress || key !== INGRESS_LABEL));
  return { ...Object.fromEntries(labels), ...(names.size > 0 && { [FORMER_NAMES_LABEL]: [...names].join(",") }) };
}

/** Returns the reason if the hosts cannot hold the data. The order of the lists decides, unless the space forbids it. */
export function chooseSuccessors(needs: RebuildNeeds, hosts: readonly NewHost[]): Successors | string {
  const isNamed = ({ name }: OldNode): number => Number(hosts.some((host) => host.name === name));
  const inOrder = assign(
    needs,
    needs.oldNodes.toSorted((a, b) => isNamed(b) - isNamed(a)),
    hosts,
  );
  if (typeof inOrder !== "string") return inOrder;
  const bytesOf = (old: OldNode): number => itemsOf(needs, [old]).reduce((sum, { bytes }) => sum + bytes, 0);
  const freeOf = (host: NewHost): number => diskOf(host, DOCKER_FOLDER)?.freeBytes ?? 0;
  const largestFirst = needs.oldNodes.toSorted((a, b) => bytesOf(b) - bytesOf(a));
  return assign(
    needs,
    largestFirst,
    hosts.toSorted((a, b) => freeOf(b) - freeOf(a)),
  );
}

function assign(needs: RebuildNeeds, oldNodes: readonly OldNode[], hosts: readonly NewHost[]): Successors | string {
  const successors = new Map<string, string>();
  const takenBy = (host: NewHost): readonly OldNode[] =>
    oldNodes.filter(({ name }) => successors.get(name) === host.name);
  for (const old of oldNodes) {
    const rankOf = (host: NewHost): number =>
      (host.name === old.name ? 0 : 1_000_000) +
      takenBy(host).length * 1_000 +
      (runs(host, `linux/${old.architecture ?? ""}`) ? 0 : 100) +
      Number(takenBy(host).some((other) => hasOtherValue(old.labels, other.labels)));
    const ranked = hosts.toSorted((a, b) => rankOf(a) - rankOf(b));
    const problems = ranked.map((host) => problemOf(needs, [...takenBy(host), old], host));
    const host = ranked[problems.indexOf(undefined)];
    if (host === undefined) return `no host can take the place of ${old.name}: ${problems.join("; ")}`;
    successors.set(old.name, host.name);
  }
  const stranded = needs.services.find(({ platform }) => !hosts.some((host) => runs(host, platform)));
  return stranded === undefined ? successors : `the image of ${stranded.name} needs a host for ${stranded.platform}`;
}

function hasOtherValue(a: Labels, b: Labels): boolean {
  return Object.entries(a).some(([key, value]) => (b[key] ?? value) !== value);
}

function runs({ architecture: arch }: NewHost, platform: string | undefined): boolean {
  return platform === undefined || supportsAnyPlatform([platform], { platform: { os: "linux", arch } });
}

function itemsOf({ items }: RebuildNeeds, oldNodes: readonly OldNode[]): readonly RebuildItem[] {
  return items.filter(({ node, state }) => state === "pending" && oldNodes.some(({ name }) => name === node));
}

function diskOf({ disks }: NewHost, path: string): NewHost["disks"][number] | undefined {
  return disks
    .filter(({ mountPoint }) => mountPoint === "/" || isWithin(path, mountPoint))
    .toSorted((a, b) => b.mountPoint.length - a.mountPoint.length)[0];
}

function problemOf(needs: RebuildNeeds, oldNodes: readonly OldNode[], host: NewHost): string | undefined {
  const items = itemsOf(needs, oldNodes);
  const folders = items.filter(({ kind }) => kind === "host_folder");
  for (const [index, a] of folders.entries()) {
    const b = folders.slice(index + 1).find(({ source }) => pathsOverlap(source, a.source));
    if (b !== undefined) return `${a.source} of ${a.node} and ${b.source} of ${b.node} would collide on ${host.name}`;
  }
  const foreign = needs.services.find(
    ({ name, platform }) => !runs(host, platform) && items.some(({ services }) => services.includes(name)),
  );
  if (foreign !== undefined)
    return `${host.name} cannot run the image of ${foreign.name}, which is for ${foreign.platform}`;
  const byDisk = Map.groupBy(items, ({ kind, source }) =>
    diskOf(host, kind === "host_folder" ? source : DOCKER_FOLDER),
  );
  for (const [disk, onDisk] of byDisk) {
    const bytes = onDisk.reduce((sum, item) => sum + item.bytes, 0);
    if (disk !== undefined && bytes > disk.freeBytes)
      return `${host.name} has ${formatBytes(disk.freeBytes)} free in ${disk.mountPoint}, and would need ${formatBytes(bytes)}`;
  }
  return undefined;
}

/** Returns the services that no host with their data can run, because of constraints on names, IDs and labels. */
export function servicesWithoutHost(
  needs: RebuildNeeds,
  hosts: readonly NewHost[],
  successors: Successors,
): readonly string[] {
  const meets = ({ name }: NewHost, constraint: Constraint): boolean => {
    const labels = inheritedLabels(
      name,
      needs.oldNodes.filter((old) => successors.get(old.name) === name),
    );
    const [{ attribute }, predicate] = [constraint, predicateOf(constraint)];
    if (attribute === "node.hostname") return meetsByName(constraint, name, formerNamesOf({ labels }));
    if (attribute.startsWith("node.labels.")) return predicate(labels[attribute.slice("node.labels.".length)]);
    return attribute !== "node.id" || predicate("");
  };
  return needs.services.flatMap(({ name, constraints }) => {
    const withData = needs.items.flatMap(
      ({ services, node = "" }) => (services.includes(name) && successors.get(node)) || [],
    );
    const candidates = hosts.filter((host) => withData.length === 0 || withData.includes(host.name));
    return candidates.some((host) => constraints.every((constraint) => meets(host, constraint))) ? [] : name;
  });
}
