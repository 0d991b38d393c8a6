// Defines the objects of Docker's Swarm API, with Docker's field names. Durations are in nanoseconds, and CPUs in
// billionths of a core. Docker omits most fields that have their zero value.

export type SwarmLabels = Readonly<Record<string, string>>;

/** The fields that every stored object has. `Version.Index` grows with each change. */
export type SwarmObject = {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly CreatedAt: string;
  readonly UpdatedAt: string;
};

export type SwarmDriver = { readonly Name?: string; readonly Options?: SwarmLabels };

export type SwarmMount = {
  readonly Type?: string;
  readonly Source?: string;
  readonly Target?: string;
  readonly ReadOnly?: boolean;
  readonly Consistency?: string;
  readonly BindOptions?: {
    readonly Propagation?: string;
    readonly NonRecursive?: boolean;
    readonly CreateMountpoint?: boolean;
  };
  readonly VolumeOptions?: {
    readonly NoCopy?: boolean;
    readonly Labels?: SwarmLabels;
    readonly Subpath?: string;
    readonly DriverConfig?: SwarmDriver;
  };
  readonly TmpfsOptions?: {
    readonly SizeBytes?: number;
    readonly Mode?: number;
    /** Each option is a name, or a name and a value. */
    readonly Options?: readonly (readonly string[])[];
  };
};

/** Where a secret or config appears in the container. `Mode` is a number: 292 is 0444. */
export type SwarmFile = {
  readonly Name?: string;
  readonly UID?: string;
  readonly GID?: string;
  readonly Mode?: number;
};
export type SwarmSecretReference = {
  readonly File?: SwarmFile;
  readonly SecretID?: string;
  readonly SecretName?: string;
};
export type SwarmConfigReference = {
  readonly File?: SwarmFile;
  readonly ConfigID?: string;
  readonly ConfigName?: string;
};

export type SwarmHealthcheck = {
  /** Empty for the image's check. Otherwise it starts with NONE, CMD or CMD-SHELL. */
  readonly Test?: readonly string[];
  readonly Interval?: number;
  readonly Timeout?: number;
  readonly Retries?: number;
  readonly StartPeriod?: number;
  readonly StartInterval?: number;
};

export type SwarmPrivileges = {
  readonly CredentialSpec?: SwarmLabels | null;
  readonly SELinuxContext?: {
    readonly Disable?: boolean;
    readonly User?: string;
    readonly Role?: string;
    readonly Type?: string;
    readonly Level?: string;
  } | null;
  readonly Seccomp?: { readonly Mode?: string; readonly Profile?: string };
  readonly AppArmor?: { readonly Mode?: string };
  readonly NoNewPrivileges?: boolean;
};

export type SwarmContainerSpec = {
  readonly Image?: string;
  readonly Labels?: SwarmLabels;
  /** The entrypoint. */
  readonly Command?: readonly string[];
  readonly Args?: readonly string[];
  readonly Hostname?: string;
  readonly Env?: readonly string[];
  readonly Dir?: string;
  readonly User?: string;
  readonly Groups?: readonly string[];
  readonly Privileges?: SwarmPrivileges;
  readonly Init?: boolean;
  readonly StopSignal?: string;
  readonly TTY?: boolean;
  readonly OpenStdin?: boolean;
  readonly ReadOnly?: boolean;
  readonly Mounts?: readonly SwarmMount[];
  readonly StopGracePeriod?: number;
  readonly Healthcheck?: SwarmHealthcheck;
  /** Lines of /etc/hosts: an address and its names. */
  readonly Hosts?: readonly string[];
  readonly DNSConfig?: {
    readonly Nameservers?: readonly string[];
    readonly Search?: readonly string[];
    readonly Options?: readonly string[];
  };
  readonly Secrets?: readonly SwarmSecretReference[];
  readonly Configs?: readonly SwarmConfigReference[];
  readonly Isolation?: string;
  readonly Sysctls?: SwarmLabels;
  readonly CapabilityAdd?: readonly string[];
  readonly CapabilityDrop?: readonly string[];
  readonly Ulimits?: readonly { readonly Name?: string; readonly Soft?: number; readonly Hard?: number }[];
  readonly OomScoreAdj?: number;
};

export type SwarmGenericResource = {
  readonly NamedResourceSpec?: { readonly Kind?: string; readonly Value?: string };
  readonly DiscreteResourceSpec?: { readonly Kind?: string; readonly Value?: number };
};

export type SwarmResources = {
  readonly NanoCPUs?: number;
  readonly MemoryBytes?: number;
  readonly GenericResources?: readonly SwarmGenericResource[];
};

export type SwarmPlatform = { readonly Architecture?: string; readonly OS?: string };

export type SwarmPlacement = {
  readonly Constraints?: readonly string[];
  readonly Preferences?: readonly { readonly Spread?: { readonly SpreadDescriptor?: string } }[];
  readonly MaxReplicas?: number;
  readonly Platforms?: readonly SwarmPlatform[];
};

/** `Target` is the name or the ID of a network. */
export type SwarmAttachment = {
  readonly Target?: string;
  readonly Aliases?: readonly string[];
  readonly DriverOpts?: SwarmLabels;
};

export type SwarmTaskSpec = {
  readonly ContainerSpec?: SwarmContainerSpec;
  readonly Resources?: {
    readonly Limits?: { readonly NanoCPUs?: number; readonly MemoryBytes?: number; readonly Pids?: number };
    readonly Reservations?: SwarmResources;
    readonly SwapBytes?: number;
    readonly MemorySwappiness?: number;
  };
  readonly RestartPolicy?: {
    readonly Condition?: string;
    readonly Delay?: number;
    readonly MaxAttempts?: number;
    readonly Window?: number;
  };
  readonly Placement?: SwarmPlacement;
  readonly Networks?: readonly SwarmAttachment[];
  readonly LogDriver?: SwarmDriver;
  /** A counter. Changing it replaces the tasks. */
  readonly ForceUpdate?: number;
  readonly Runtime?: string;
};

export type SwarmMode = {
  readonly Replicated?: { readonly Replicas?: number };
  readonly Global?: object;
  readonly ReplicatedJob?: { readonly MaxConcurrent?: number; readonly TotalCompletions?: number };
  readonly GlobalJob?: object;
};

export type SwarmUpdateConfig = {
  readonly Parallelism?: number;
  readonly Delay?: number;
  readonly FailureAction?: string;
  readonly Monitor?: number;
  readonly MaxFailureRatio?: number;
  readonly Order?: string;
};

export type SwarmPort = {
  readonly Name?: string;
  readonly Protocol?: string;
  readonly TargetPort?: number;
  readonly PublishedPort?: number;
  readonly PublishMode?: string;
};

export type SwarmEndpointSpec = { readonly Mode?: string; readonly Ports?: readonly SwarmPort[] };

export type SwarmServiceSpec = {
  readonly Name?: string;
  readonly Labels?: SwarmLabels;
  readonly TaskTemplate?: SwarmTaskSpec;
  readonly Mode?: SwarmMode;
  readonly UpdateConfig?: SwarmUpdateConfig;
  readonly RollbackConfig?: SwarmUpdateConfig;
  /** The older place of `TaskTemplate.Networks`. */
  readonly Networks?: readonly SwarmAttachment[];
  readonly EndpointSpec?: SwarmEndpointSpec;
};

export type SwarmService = SwarmObject & {
  readonly Spec: SwarmServiceSpec;
  readonly PreviousSpec?: SwarmServiceSpec;
  readonly Endpoint?: {
    readonly Spec?: SwarmEndpointSpec;
    readonly Ports?: readonly SwarmPort[];
    readonly VirtualIPs?: readonly { readonly NetworkID?: string; readonly Addr?: string }[];
  };
  readonly UpdateStatus?: {
    readonly State: string;
    readonly StartedAt?: string;
    readonly CompletedAt?: string;
    readonly Message?: string;
  };
  readonly ServiceStatus?: {
    readonly RunningTasks: number;
    readonly DesiredTasks: number;
    readonly CompletedTasks: number;
  };
  readonly JobStatus?: { readonly JobIteration: { readonly Index?: number }; readonly LastExecution?: string };
};

export type SwarmTask = SwarmObject & {
  readonly Labels?: SwarmLabels;
  readonly Spec: SwarmTaskSpec;
  readonly ServiceID: string;
  /** Absent for tasks of global services. */
  readonly Slot?: number;
  readonly NodeID?: string;
  readonly Status: {
    readonly Timestamp: string;
    readonly State: string;
    readonly Message?: string;
    readonly Err?: string;
    readonly ContainerStatus?: { readonly ContainerID?: string; readonly PID?: number; readonly ExitCode?: number };
    readonly PortStatus?: { readonly Ports?: readonly SwarmPort[] };
  };
  readonly DesiredState: string;
  readonly JobIteration?: { readonly Index?: number };
};

export type SwarmNodeSpec = {
  readonly Name?: string;
  readonly Labels?: SwarmLabels;
  readonly Role?: string;
  readonly Availability?: string;
};

export type SwarmNode = SwarmObject & {
  readonly Spec: SwarmNodeSpec;
  readonly Description?: {
    readonly Hostname?: string;
    readonly Platform?: SwarmPlatform;
    readonly Resources?: SwarmResources;
    readonly Engine?: { readonly EngineVersion?: string; readonly Labels?: SwarmLabels };
  };
  readonly Status: { readonly State: string; readonly Message?: string; readonly Addr?: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability?: string; readonly Addr?: string };
};

export type SwarmNetworkSpec = {
  readonly Name?: string;
  readonly Scope?: string;
  readonly Driver?: string;
  readonly EnableIPv4?: boolean;
  readonly EnableIPv6?: boolean;
  readonly IPAM?: {
    readonly Driver?: string;
    readonly Options?: SwarmLabels | null;
    readonly Config?: readonly { readonly Subnet?: string; readonly Gateway?: string }[] | null;
  };
  readonly Internal?: boolean;
  readonly Attachable?: boolean;
  readonly Ingress?: boolean;
  readonly ConfigOnly?: boolean;
  readonly Options?: SwarmLabels | null;
  readonly Labels?: SwarmLabels | null;
};

export type SwarmNetwork = SwarmNetworkSpec & { readonly Name: string; readonly Id: string; readonly Created: string };

/** The specification of a secret or a config. `Data` is in base64. Responses have it only for configs. */
export type SwarmDataSpec = {
  readonly Name?: string;
  readonly Labels?: SwarmLabels;
  readonly Data?: string;
  readonly Driver?: SwarmDriver;
  readonly Templating?: SwarmDriver;
};

export type SwarmSecret = SwarmObject & { readonly Spec: SwarmDataSpec };
export type SwarmConfig = SwarmObject & { readonly Spec: SwarmDataSpec };
