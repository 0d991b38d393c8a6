// Describes the holder container of a program, which is a task that systemd runs directly on the host. The holder's
// only process is holder.sh. Docker gives it the task's address, ports, volumes and log, and the program's systemd unit
// uses them. So the agent sees a program as a container. Pure.

import type { Mount } from "#core/model/services/mounts.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import type { ContainerRequest } from "#ports/container-engine.ts";
import { HOLDER_LABEL } from "../host/program-names.ts";
import holderScript from "./holder.sh" with { type: "text" };

/** The named pipes between holder.sh and supervisor.sh. */
export const PIPE_NAMES = ["stop", "exit"];
export const BASH = "/bin/bash";

export type HolderHost = {
  /** The program's folder, which has the pipes. */
  readonly folder: string;
  /** The shared libraries of bash. */
  readonly libraries: readonly string[];
  readonly hostname: string;
};

/** The holder gets none of the program's variables, secrets and limits. */
export function holderRequest(
  request: ContainerRequest,
  { folder, libraries, hostname }: HolderHost,
): ContainerRequest {
  const { task } = request;
  const { image, pullPolicy, labels, stopGraceMs, logging, networkMode, mounts } = task.container;
  const { privileged: _privileged, ulimits: _ulimits, ...networkOptions } = task.container.runtime;
  const bind = (source: string, target: string): Mount => ({ kind: "bind", source, target, readOnly: true });
  const container: ContainerSpec = {
    image,
    pullPolicy,
    labels,
    stopGraceMs,
    env: {},
    readOnly: true,
    ...(logging && { logging }),
    // The program has the node's host name, which Docker then writes into /etc/hosts.
    ...(networkMode === undefined ? { hostname } : { networkMode }),
    entrypoint: [BASH, "-c", holderScript],
    mounts: [
      ...[BASH, ...libraries].map((path) => bind(path, path)),
      ...PIPE_NAMES.map((name) => bind(`${folder}/${name}`, `/${name}`)),
      ...mounts.flatMap((mount, index) =>
        mount.kind === "volume" || mount.kind === "bind" ? { ...mount, target: `/mounts/${index}` } : [],
      ),
    ],
    runtime: { ...networkOptions, capDrop: ["ALL"], securityOpt: ["no-new-privileges:true", "label=disable"] },
  };
  const { limits, reservations } = task.resources;
  const resources = {
    limits: { ...limits, cpus: 0, memoryBytes: 0, pids: 0 },
    reservations: { ...reservations, memoryBytes: 0 },
  };
  return { ...request, labels: { ...request.labels, [HOLDER_LABEL]: "1" }, task: { ...task, container, resources } };
}
