// Decides the host name of a replica with data. Docker names each container after its ID, and programs such as RabbitMQ
// find their data only under the name that wrote it. So the name is made from the service and the replica, and outlasts
// even the cluster. A replica that already ran under another name keeps that one. Pure.

import type { LastingHostname } from "../../model/assignments.ts";
import { type KeptHostname, keptHostnameKey } from "../../model/lists.ts";
import type { Task } from "../../model/records.ts";
import { isProgram } from "../../model/services/program.ts";
import { type ContainerSpec, isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { Sidecar } from "../services/sidecars.ts";
import { passesOnImageVolumes } from "./image-volumes.ts";
import { localDataOf } from "./local-data.ts";

const MAX_HOSTNAME_CHARS = 63;
const DOCKER_SOCKET = /\/docker\.sock$|^(\/var)?\/run\/?$/;

/** Returns undefined if the task has a name from elsewhere, or needs Docker's. Sidecars share their main task's. */
export function lastingHostnameOf(
  state: State,
  task: Task,
  spec: ServiceSpec,
  sidecars: readonly Sidecar[],
): LastingHostname | undefined {
  const { container } = spec.template;
  const containers = [container, ...sidecars.map(({ template }) => template.container)];
  if (isJobMode(spec.mode) || hasOtherName(container) || containers.some(usesDocker)) return undefined;
  const replica = replicaOf(state, task);
  const name = findKeptHostname(state, spec.name, replica)?.hostname ?? derivedName(spec.name, replica);
  if (containers.some((each) => localDataOf(each).length > 0)) return { name };
  if (!passesOnImageVolumes(spec)) return undefined;
  // The image of a sidecar may declare data too, and is not known when the main container is created.
  return sidecars.length > 0 ? { name } : { name, needsImageData: true };
}

/** Returns the replica's number or, for a global service, the name of its node. */
export function replicaOf(state: State, { slot, nodeId }: Task): string {
  return slot > 0 ? String(slot) : (state.node.get(nodeId ?? "")?.name ?? "0");
}

export function findKeptHostname(state: State, service: string, replica: string): KeptHostname | undefined {
  return state.keptHostname.get(keptHostnameKey(service, replica))?.entry;
}

/** Returns the name that a container gets whose image declares these paths with VOLUME. */
export function hostnameFor(
  lasting: LastingHostname | undefined,
  container: ContainerSpec,
  imagePaths: readonly string[] = [],
): string | undefined {
  return lasting?.needsImageData === true && localDataOf(container, imagePaths).length === 0
    ? undefined
    : lasting?.name;
}

function hasOtherName(container: ContainerSpec): boolean {
  const { hostname, networkMode = "none", runtime } = container;
  return hostname !== undefined || networkMode !== "none" || runtime.utsMode === "host" || isProgram(container);
}

/** Such programs take their host name for the ID of their container. */
export function usesDocker({ mounts, env }: ContainerSpec): boolean {
  return "DOCKER_HOST" in env || mounts.some((mount) => mount.kind === "bind" && DOCKER_SOCKET.test(mount.source));
}

/** This must never change, or replicas lose their names. */
function derivedName(service: string, replica: string): string {
  const label = `${service}-${replica}`.toLowerCase().replaceAll(/[^a-z0-9]/g, "-");
  return label.slice(-MAX_HOSTNAME_CHARS).replaceAll(/^-+|-+$/g, "");
}
