// Defines the fields of Docker's API responses that the agent reads, and converts them to the types of the
// ContainerEngine interface.

import { posix } from "node:path";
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
import { NANOS_PER_MS } from "./create-body.ts";
import { withoutBlankedLabels } from "./image-labels.ts";

export type ContainerListJson = {
  readonly Id: string;
  readonly Names?: readonly string[];
  readonly ImageID: string;
  readonly Labels?: Readonly<Record<string, string>>;
  readonly State: string;
  readonly Mounts?:
    | readonly {
        readonly Name?: string;
        readonly Source?: string;
        readonly Destination: string;
        readonly RW?: boolean;
      }[]
    | null;
};

export type ContainerInspectJson = {
  readonly Id: string;
  readonly Name: string;
  readonly Created?: string;
  readonly Image: string;
  readonly Config: {
    readonly Labels?: Readonly<Record<string, string>>;
    readonly Tty?: boolean;
    readonly Shell?: readonly string[] | null;
    readonly Healthcheck?: {
      readonly Test?: readonly string[] | null;
      readonly Timeout?: number;
      readonly Interval?: number;
      readonly Retries?: number;
      readonly StartPeriod?: number;
    } | null;
    /** Keyed by port and protocol: "8080/tcp". */
    readonly ExposedPorts?: Readonly<Record<string, unknown>> | null;
  };
  readonly Mounts?: readonly { readonly Name?: string; readonly Source: string; readonly Destination: string }[] | null;
  readonly NetworkSettings?: { readonly SandboxKey?: string };
  readonly HostConfig?: {
    readonly NetworkMode?: string;
    readonly LogConfig?: { readonly Config?: Readonly<Record<string, string>> | null };
  };
  readonly LogPath?: string;
  readonly State: {
    readonly Status: string;
    readonly Pid?: number;
    readonly ExitCode: number;
    readonly OOMKilled: boolean;
    readonly Error: string;
    readonly StartedAt: string;
    readonly FinishedAt: string;
    readonly Health?: {
      readonly Status: string;
      readonly FailingStreak?: number;
      readonly Log?: readonly { readonly ExitCode: number; readonly Output: string }[] | null;
    };
  };
};

export type ImageJson = {
  readonly Id: string;
  readonly RepoTags?: readonly string[] | null;
  readonly RepoDigests?: readonly string[] | null;
  readonly Created?: string;
  readonly Size?: number;
  readonly RootFS?: { readonly Layers?: readonly string[] | null };
  readonly Config?: {
    readonly Healthcheck?: {
      readonly Test?: readonly string[];
      readonly Interval?: number;
      readonly StartInterval?: number;
    } | null;
    readonly Volumes?: Readonly<Record<string, unknown>> | null;
    readonly Labels?: Readonly<Record<string, string>> | null;
  };
};

export type InfoJson = {
  readonly ServerVersion: string;
  readonly Labels?: readonly string[] | null;
  readonly OSType: string;
  readonly Architecture: string;
  readonly KernelVersion: string;
  readonly NCPU: number;
  readonly MemTotal: number;
  readonly DockerRootDir: string;
  readonly DriverStatus?: readonly (readonly string[])[] | null;
  readonly CgroupDriver?: string;
  readonly HttpsProxy?: string;
  readonly NoProxy?: string;
  readonly RegistryConfig?: {
    readonly Mirrors?: readonly string[] | null;
    readonly IndexConfigs?: Readonly<Record<string, { readonly Secure: boolean }>> | null;
  } | null;
};

export type NetworkJson = {
  readonly Id: string;
  readonly IPAM?: { readonly Config?: readonly { readonly Subnet?: string; readonly Gateway?: string }[] | null };
  readonly Containers?: Readonly<Record<string, { readonly MacAddress?: string; readonly IPv4Address?: string }>>;
  readonly Options?: Readonly<Record<string, string>>;
};

/** A line of GET /events. */
export type EventJson = {
  readonly Action?: string;
  readonly Actor?: { readonly ID?: string; readonly Attributes?: Readonly<Record<string, string>> };
  readonly timeNano?: number;
};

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
    ...optionalField("engineCheck", readCheck(json)),
    ...(networkNamespacePath === "" ? {} : { networkNamespacePath }),
  };
}

const DOCKER_CHECK_DEFAULTS = { timeoutMs: 30_000, intervalMs: 30_000, retries: 3 };

function readCheck({ Config: { Healthcheck, Shell } }: ContainerInspectJson): EngineContainer["engineCheck"] {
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
function jsonLogPathOf({ LogPath = "", HostConfig }: ContainerInspectJson): Pick<EngineContainer, "logPath"> {
  const isCompressed = (HostConfig?.LogConfig?.Config?.["compress"] ?? "false") !== "false";
  return LogPath.endsWith("-json.log") && !isCompressed ? { logPath: LogPath } : {};
}
