// Volumes that a service mounts together, such as a database and its log, must be from the same moment. Replaced data
// comes back one volume at a time, so the services must not run in between. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { inOneLine } from "../base/commands-in-text.ts";
import { DavitError } from "../base/errors.ts";

export type SameMoment = NonNullable<NonNullable<VolumeView["replacedData"]>[number]["sameMoment"]>;

/** The coordinator takes these from its records. */
type MountFacts = {
  readonly volumeNames: readonly string[];
  readonly servicesOf: (volume: string) => readonly string[];
  /** Whether the service has tasks, or gets them without a command. Jobs do not count. */
  readonly isActive: (service: string) => boolean;
};

/** Returns undefined unless data of other volumes of the same services was set aside with the replaced data. */
export function findSameMoment(replaced: string, original: string, facts: MountFacts): SameMoment | undefined {
  // The data that one operation has set aside has the same suffix.
  const suffix = replaced.slice(original.length);
  const originals = facts.volumeNames.flatMap((name) => (name.endsWith(suffix) ? name.slice(0, -suffix.length) : []));
  if (originals.length < 2) return undefined;
  const mounts = originals.toSorted().map((name) => ({ name, services: facts.servicesOf(name) }));
  const group = relatedVolumes(mounts, original);
  if (group.length < 2) return undefined;
  return {
    volumes: group.flatMap(({ name }) => (name === original ? [] : name + suffix)),
    activeServices: [...new Set(group.flatMap(({ services }) => services))].filter(facts.isActive).sort(),
  };
}

/** Returns the volume and those that can change their node with it, because a service mounts both. */
export function relatedVolumes<Item extends Pick<VolumeView, "name" | "services">>(
  volumes: readonly Item[],
  name: string,
): readonly Item[] {
  const group = new Set(volumes.filter((volume) => volume.name === name));
  // The loop also visits the volumes that it adds to the set.
  for (const { services = [] } of group)
    for (const other of volumes) if (other.services?.some((service) => services.includes(service))) group.add(other);
  return volumes.filter((volume) => group.has(volume));
}

export function describeSameMoment({ volumes }: SameMoment): string {
  return `${volumes.join(", ")} ${volumes.length === 1 ? "is" : "are"} from the same moment`;
}

/** Returns the command line that brings back replaced data, with all data of its moment. */
export function commandToBringBack(replaced: string, sameMoment: SameMoment | undefined): string {
  const uses = [replaced, ...(sameMoment?.volumes ?? [])].map((name) => `davit volume use ${name}`);
  const services = sameMoment?.activeServices.join(" ") ?? "";
  return inOneLine(services === "" ? uses : [`davit stop ${services}`, ...uses, `davit start ${services}`]);
}

/** Throws `conflict` if services would start with the replaced data before the rest of its moment is back. */
export function checkComesBackTogether(replaced: string, sameMoment: SameMoment | undefined): void {
  if (sameMoment === undefined || sameMoment.activeServices.length === 0) return;
  throw new DavitError(
    "conflict",
    `cannot use ${replaced} alone while its services run: ${describeSameMoment(sameMoment)}`,
    { hint: `run ${commandToBringBack(replaced, sameMoment)}` },
  );
}
