// Notes the host names of replicas with data that run under another name than davit would give them, as after an
// upgrade from 0.4.0. The notes outlive their services, as the data does. Pure.

import type { Sidecar } from "../../facts/services/sidecars.ts";
import { findKeptHostname, hostnameFor, lastingHostnameOf, replicaOf } from "../../facts/volumes/hostnames.ts";
import { type KeptHostname, listOf, replaceList } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { ServiceSnapshot } from "../view/service-snapshot.ts";

/** Docker's default host name is this much of the container's ID. */
const SHORT_ID_CHARS = 12;
/** Nodes with older agents add a name for each new replica. */
const MAX_NAMES_OF_REMOVED_SERVICES = 1_000;

/** Returns the notes that are new or have changed. */
export function hostnamesToKeep(
  state: State,
  { service, tasks, versionOf }: ServiceSnapshot,
  sidecars: readonly Sidecar[],
): readonly KeptHostname[] {
  const started = tasks.filter(
    ({ isActive, status }) => (isActive || service.stopped === true) && status?.startedAtMs !== undefined,
  );
  const newestByReplica = new Map(started.map((task) => [replicaOf(state, task.record), task]));
  return [...newestByReplica].flatMap(([replica, { record, status, isActive }]) => {
    const spec = versionOf(record.specVersion)?.spec;
    const hostname = status?.hostname ?? status?.containerId?.slice(0, SHORT_ID_CHARS);
    if (spec === undefined || hostname === undefined) return [];
    // Without data, a replica has Docker's name.
    if (spec.template.container.mounts.length + sidecars.length === 0 && status?.imageVolumes === undefined) return [];
    const lasting = lastingHostnameOf(state, record, spec, sidecars);
    const expected = hostnameFor(lasting, spec.template.container, Object.keys(status?.imageVolumes ?? {}));
    if (expected === undefined || expected === hostname) return [];
    // Only the present container of an older agent, which ignores the note, changes it.
    const mayReplace = isActive && status?.hostname === undefined;
    if (!mayReplace && findKeptHostname(state, service.name, replica) !== undefined) return [];
    return { service: service.name, replica, hostname };
  });
}

export function saveKeptHostnames(state: State, names: readonly KeptHostname[]): readonly Change[] {
  const earlier = listOf(state, "keptHostname");
  const services = new Set([...state.service.values()].map(({ name }) => name));
  const dropped = new Set([
    ...names.map(({ service, replica }) => findKeptHostname(state, service, replica)),
    ...earlier.filter(({ service }) => !services.has(service)).slice(0, -MAX_NAMES_OF_REMOVED_SERVICES),
  ]);
  return replaceList(state, "keptHostname", [...earlier.filter((kept) => !dropped.has(kept)), ...names]);
}
