// Names the objects of Docker's Swarm API, and corrects its schema where the daemon differs. Durations are in
// nanoseconds, and CPUs in billionths of a core. Docker omits most fields that have their zero value.

import type * as Docker from "@docker/node-sdk";
import type { Always, Json, WithNull } from "#ports/docker-json.ts";

export type SwarmLabels = Readonly<Record<string, string>>;

/** The fields that every stored object has. `Version.Index` grows with each change. */
export type SwarmObject = {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly CreatedAt: string;
  readonly UpdatedAt: string;
};

export type SwarmMount = Json<Docker.Mount>;
/** Where a secret or config appears in the container. `Mode` is a number: 292 is 0444. */
export type SwarmFile = Json<Docker.TaskSpecContainerSpecSecretsInnerFile>;
export type SwarmSecretReference = Json<Docker.TaskSpecContainerSpecSecretsInner>;
export type SwarmConfigReference = Json<Docker.TaskSpecContainerSpecConfigsInner>;
export type SwarmHealthcheck = Json<Docker.HealthConfig>;
export type SwarmPrivileges = WithNull<
  Json<Docker.TaskSpecContainerSpecPrivileges>,
  "CredentialSpec" | "SELinuxContext"
>;
export type SwarmResources = Json<Docker.ResourceObject>;
export type SwarmPlatform = Json<Docker.Platform>;
export type SwarmPlacement = Json<Docker.TaskSpecPlacement>;
/** `Target` is the name or the ID of a network. */
export type SwarmAttachment = Json<Docker.NetworkAttachmentConfig>;
export type SwarmMode = Json<Docker.ServiceSpecMode>;
export type SwarmUpdateConfig = Json<Docker.ServiceSpecUpdateConfig>;
export type SwarmPort = Json<Docker.EndpointPortConfig>;
export type SwarmNodeSpec = Json<Docker.NodeSpec>;

/** `Command` is the entrypoint. The schema misspells `Healthcheck`. */
export type SwarmContainerSpec = Omit<Json<Docker.TaskSpecContainerSpec>, "HealthCheck" | "Privileges" | "Init"> & {
  readonly Healthcheck?: SwarmHealthcheck;
  readonly Privileges?: SwarmPrivileges;
  readonly Init?: boolean;
};

export type SwarmTaskSpec = Omit<Json<Docker.TaskSpec>, "ContainerSpec" | "Resources"> & {
  readonly ContainerSpec?: SwarmContainerSpec;
  readonly Resources?: Json<Docker.TaskSpecResources & { SwapBytes?: number; MemorySwappiness?: number }>;
};

/** `Networks` is the older place of `TaskTemplate.Networks`. */
export type SwarmServiceSpec = Omit<Json<Docker.ServiceSpec>, "TaskTemplate"> & {
  readonly TaskTemplate?: SwarmTaskSpec;
};

export type SwarmService = SwarmObject &
  Omit<Json<Docker.Service>, "Spec"> & { readonly Spec: SwarmServiceSpec; readonly PreviousSpec?: SwarmServiceSpec };

/** `Slot` is absent for tasks of global services. */
export type SwarmTask = SwarmObject &
  Omit<Always<Docker.Task, "ServiceID" | "DesiredState">, "Spec" | "Status"> & {
    readonly Spec: SwarmTaskSpec;
    readonly Status: Always<Docker.TaskStatus, "Timestamp" | "State">;
  };

export type SwarmNode = SwarmObject &
  Always<Docker.Node, "Spec"> & { readonly Status: Always<Docker.NodeStatus, "State"> };

export type SwarmNetworkSpec = WithNull<Omit<Json<Docker.Network>, "Id" | "Created" | "IPAM">, "Options" | "Labels"> & {
  readonly IPAM?: WithNull<Json<Docker.IPAM>, "Options" | "Config">;
};
export type SwarmNetwork = SwarmNetworkSpec & { readonly Name: string; readonly Id: string; readonly Created: string };

/** The specification of a secret or a config. `Data` is in base64. Responses have it only for configs. */
export type SwarmDataSpec = Json<Docker.SecretSpec>;
export type SwarmSecret = SwarmObject & { readonly Spec: SwarmDataSpec };
export type SwarmConfig = SwarmObject & { readonly Spec: SwarmDataSpec };
