// Names the responses of Docker's API that the agent reads, and converts them to the types of the ContainerEngine
// interface.

import { posix } from "node:path";
import type * as Docker from "@docker/node-sdk";
import { optionalField } from "#core/base/optional-field.ts";
import { parsePort } from "#core/facts/network/ports.ts";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import type {
  ContainerState,
  EngineContainer,
  EngineEvent,
  EngineHealth,
  EngineImage,
  NetworkMember,
  RegistrySettings,
} from "#ports/container-engine.ts";
import type { Always, Json, WithNull } from "#ports/docker-json.ts";
import { NANOS_PER_MS } from "./create-body.ts";
import { readAdoptedCheck } from "./image-health.ts";
import { withoutBlankedLabels } from "./image-labels.ts";

type MountJson = Always<Docker.MountPoint, "Source" | "Destination">;
type WithMounts = { readonly Mounts?: readonly MountJson[] | null };
type HealthJson = Omit<Always<Docker.Health, "Status">, "Log"> & {
  readonly Log?: readonly Always<Docker.HealthcheckResult, "ExitCode" | "Output">[] | null;
};
type StateFields = "Status" | "ExitCode" | "OOMKilled" | "Error" | "StartedAt" | "FinishedAt";
type HostFields = "ServerVersion" | "OSType" | "Architecture" | "KernelVersion" | "NCPU" | "MemTotal" | "DockerRootDir";

export type ContainerListJson = Omit<Always<Docker.ContainerSummary, "Id" | "ImageID" | "State">, "Mounts"> &
  WithMounts;

export type ContainerInspectJson = WithMounts &
  Omit<Always<Docker.ContainerInspectResponse, "Id" | "Name" | "Image">, "Mounts" | "Config" | "State"> & {
    readonly Config: WithNull<Json<Docker.ContainerConfig>, "Healthcheck" | "ExposedPorts">;
    readonly State: Omit<Always<Docker.ContainerState, StateFields>, "Health"> & { readonly Health?: HealthJson };
  };

export type ImageJson = WithNull<Omit<Always<Docker.ImageInspect, "Id">, "Config">, "RepoTags" | "RepoDigests"> & {
  readonly Config?: WithNull<Json<Docker.ImageConfig>, "Healthcheck" | "Volumes" | "Labels">;
};

export type InfoJson = WithNull<Always<Docker.SystemInfo, HostFields>, "Labels" | "DriverStatus">;

export type NetworkJson = Omit<Always<Docker.NetworkInspect, "Id">, "IPAM"> & {
  readonly IPAM?: WithNull<Json<Docker.IPAM>, "Config">;
};

/** A line of GET /events. */
export type EventJson = Json<Docker.EventMessage>;

/** Returns undefined for an event that is not about a container. */
export function readEvent({ Action = "", Actor, timeNano }: EventJson): EngineEvent | undefined {
  if (Actor?.ID === undefined) return undefined;
  const event = { kind: "container", action: Action, containerId: Actor.ID } as const;
  const signalNumber = Number(Actor.Attributes?.["signal"]);
  if (Action !== "kill" || !Number.isInteger(signalNumber) || timeNano === undefined) return event;
  return { ...event, signal: { number: signalNumber, atMs: timeNano / 1e6 } };
}

/** Converts the response of GET /networks/{name}. Removes the prefix length from the addresses. */
export function readNetworkMembers(json: NetworkJson): readonly NetworkMember[] {
  return Object.entries(json.Containers ?? {}).map(([containerId, { IPv4Address = "", MacAddress = "" }]) => ({
    containerId,
    address: IPv4Address.split("/")[0] ?? "",
    mac: MacAddress.toLowerCase(),
  }));
}

/** Converts an entry in the response of GET /containers/json. */
export function readListedContainer(json: ContainerListJson): EngineContainer {
  return {
    id: json.Id,
    name: (json.Names?.[0] ?? "").replace(/^\//, ""),
    labels: withoutBlankedLabels(json.Labels ?? {}),
    state: json.State as ContainerState,
    imageId: json.ImageID,
  };
}

/** Converts the response of GET /containers/{id}/json. */
export function readContainer(json: ContainerInspectJson): EngineContainer {
  const { State } = json;
  const { Pid: pid = 0 } = State;
  const startedAtMs = readTime(State.StartedAt);
  const finishedAtMs = readTime(State.FinishedAt);
  const health = readHealth(json);
  const volumes = (json.Mounts ?? []).flatMap(({ Name = "", Destination }) =>
    isImageVolumeName(Name) ? [[Destination, Name] as const] : [],
  );
  const networkNamespacePath = json.HostConfig?.NetworkMode === "host" ? "" : (json.NetworkSettings?.SandboxKey ?? "");
  return {
    id: json.Id,
    name: json.Name.replace(/^\//, ""),
    labels: withoutBlankedLabels(json.Config.Labels ?? {}),
    state: State.Status as ContainerState,
    imageId: json.Image,
    exitCode: State.ExitCode,
    oomKilled: State.OOMKilled,
    error: State.Error,
    tty: json.Config.Tty ?? false,
    ...jsonLogPathOf(json),
    ...(volumes.length > 0 && { imageVolumes: Object.fromEntries(volumes) }),
    exposedPorts: Object.keys(json.Config.ExposedPorts ?? {})
      .map(parsePort)
      .filter(({ protocol }) => protocol === "tcp")
      .map(({ published }) => published),
    ...(pid > 0 ? { pid } : {}),
    ...optionalField("createdAtMs", readTime(json.Created ?? "")),
    ...optionalField("startedAtMs", startedAtMs),
    ...optionalField("finishedAtMs", finishedAtMs),
    ...optionalField("engineHealth", health),
    ...optionalField("engineCheck", readCheck(json.Config)),
    ...optionalField("adoptedCheck", readAdoptedCheck(json.Config.Labels ?? {})),
    ...(networkNamespacePath === "" ? {} : { networkNamespacePath }),
  };
}

type CheckJson = Pick<ContainerInspectJson["Config"], "Healthcheck" | "Shell">;

const DOCKER_CHECK_DEFAULTS = { timeoutMs: 30_000, intervalMs: 30_000, retries: 3 };

function readCheck({ Healthcheck, Shell }: CheckJson): EngineContainer["engineCheck"] {
  const [kind, ...words] = Healthcheck?.Test ?? [];
  if (kind !== "CMD" && kind !== "CMD-SHELL") return undefined;
  const { Timeout = 0, Interval = 0, Retries = 0, StartPeriod = 0 } = Healthcheck ?? {};
  return {
    argv: kind === "CMD" ? words : [...(Shell ?? ["/bin/sh", "-c"]), ...words],
    timeoutMs: Timeout / NANOS_PER_MS || DOCKER_CHECK_DEFAULTS.timeoutMs,
    intervalMs: Interval / NANOS_PER_MS || DOCKER_CHECK_DEFAULTS.intervalMs,
    retries: Retries || DOCKER_CHECK_DEFAULTS.retries,
    startPeriodMs: StartPeriod / NANOS_PER_MS,
  };
}

/** Converts Docker's health state. `output` holds the exit code and output of the last health check. */
function readHealth(json: ContainerInspectJson): EngineContainer["engineHealth"] {
  const health = json.State.Health;
  if (health === undefined || !["starting", "healthy", "unhealthy"].includes(health.Status)) return undefined;
  const lastCheck = health.Log?.at(-1);
  const checkOutput =
    lastCheck === undefined
      ? ""
      : [`HEALTHCHECK: exit code ${lastCheck.ExitCode}`, lastCheck.Output.trim()]
          .filter((part) => part !== "")
          .join(": ");
  return {
    status: health.Status as EngineHealth["status"],
    failedChecks: health.FailingStreak ?? 0,
    output: checkOutput,
  };
}

/** Converts the response of GET /images/{name}/json. */
export function readImage(json: ImageJson): EngineImage {
  const digest = json.RepoDigests?.[0]?.split("@")[1];
  const { Test: test, Interval = 0, StartInterval = 0 } = json.Config?.Healthcheck ?? {};
  return {
    id: json.Id,
    ...optionalField("digest", digest),
    repoDigests: json.RepoDigests ?? [],
    volumes: Object.keys(json.Config?.Volumes ?? {}).map((path) => posix.resolve("/", path)),
    labelNames: Object.keys(json.Config?.Labels ?? {}),
    tags: json.RepoTags ?? [],
    createdAtMs: readTime(json.Created ?? "") ?? 0,
    sizeBytes: json.Size ?? 0,
    layers: json.RootFS?.Layers ?? [],
    hasHealthCheck: (test?.[0] ?? "NONE") !== "NONE",
    ...optionalField("check", readCheck(json.Config ?? {})),
    healthIntervals: { intervalMs: Interval / NANOS_PER_MS, startIntervalMs: StartInterval / NANOS_PER_MS },
  };
}

/** Reads the registry settings from the response of GET /info. */
export function readRegistrySettings({ RegistryConfig, HttpsProxy = "", NoProxy = "" }: InfoJson): RegistrySettings {
  return {
    mirrors: RegistryConfig?.Mirrors ?? [],
    insecureHosts: Object.entries(RegistryConfig?.IndexConfigs ?? {}).flatMap(([host, { Secure }]) =>
      Secure ? [] : host,
    ),
    ...(HttpsProxy === "" ? {} : { proxy: HttpsProxy }),
    noProxy: NoProxy.split(",").map((domain) => domain.trim().replace(/^\*?\.|:\d+$/g, "")),
  };
}

/** Parses an RFC 3339 time with nanoseconds. Returns undefined for year 1, which Docker uses for "never". */
function readTime(text: string): number | undefined {
  const ms = Date.parse(text);
  return Number.isNaN(ms) || ms <= 0 ? undefined : ms;
}

/**
 * Returns the log's path only for Docker's json-file driver, whose file is named `ID-json.log`. Omits the path if the
 * `compress` option is on, because the rotated files then have another format.
 */
function jsonLogPathOf({ LogPath, HostConfig }: ContainerInspectJson): Pick<EngineContainer, "logPath"> {
  const isCompressed = (HostConfig?.LogConfig?.Config?.["compress"] ?? "false") !== "false";
  return LogPath?.endsWith("-json.log") === true && !isCompressed ? { logPath: LogPath } : {};
}
