// Lists every field of the Docker API's request bodies: its type, or why davit refuses it. Pure.

import { MAX_CONFIG_BYTES } from "#contract/base/constants.ts";
import { fields, flag, fraction, integer, listOf, oneOf, refused, text, textMap, texts, textUpTo } from "./shapes.ts";
import type { SwarmDataSpec, SwarmNetworkSpec, SwarmNodeSpec, SwarmServiceSpec } from "./swarm-types.ts";

const count = integer(0, Number.MAX_SAFE_INTEGER);
const duration = integer();
const port = integer(0, 65_535);
const driver = fields({ Name: text, Options: textMap });
const file = fields({ Name: text, UID: text, GID: text, Mode: count });

const WINDOWS_ONLY = "remove it: davit runs only Linux containers";
const WHOLE_MOUNT = "remove it: a bind mount includes the mounts below it";
const OWN_ADDRESSES = "remove it: davit assigns IPv4 addresses from the pool that `davit up --address-pool` sets";

const mount = fields({
  Type: oneOf("bind", "volume", "tmpfs"),
  Source: text,
  Target: text,
  ReadOnly: flag,
  Consistency: refused("remove it: it is only for Docker Desktop", "default", "consistent"),
  BindOptions: fields({
    Propagation: oneOf("private", "rprivate", "shared", "rshared", "slave", "rslave"),
    CreateMountpoint: flag,
    NonRecursive: refused(WHOLE_MOUNT),
    ReadOnlyNonRecursive: refused(WHOLE_MOUNT),
    ReadOnlyForceRecursive: refused(WHOLE_MOUNT),
  }),
  VolumeOptions: fields({ NoCopy: flag, Labels: textMap, Subpath: text, DriverConfig: driver }),
  TmpfsOptions: fields({ SizeBytes: count, Mode: count, Options: listOf(texts) }),
  ImageOptions: refused("put the files into the service's image"),
  ClusterOptions: refused("use a volume with x-davit.copies, or an NFS volume"),
});

const container = fields({
  Image: text,
  Labels: textMap,
  Command: texts,
  Args: texts,
  Hostname: text,
  Env: texts,
  Dir: text,
  User: text,
  Groups: texts,
  Privileges: fields({
    CredentialSpec: refused(WINDOWS_ONLY),
    SELinuxContext: refused("set security_opt in a Compose file, and run `davit deploy`"),
    Seccomp: fields({ Mode: oneOf("default", "unconfined"), Profile: refused("use the default profile") }),
    AppArmor: fields({ Mode: oneOf("default", "disabled") }),
    NoNewPrivileges: flag,
  }),
  Init: flag,
  StopSignal: text,
  TTY: flag,
  OpenStdin: flag,
  ReadOnly: flag,
  Mounts: listOf(mount),
  StopGracePeriod: duration,
  Healthcheck: fields({
    Test: texts,
    Interval: duration,
    Timeout: duration,
    Retries: count,
    StartPeriod: duration,
    StartInterval: duration,
  }),
  Hosts: texts,
  DNSConfig: fields({ Nameservers: texts, Search: texts, Options: texts }),
  Secrets: listOf(fields({ File: file, SecretID: text, SecretName: text })),
  Configs: listOf(fields({ File: file, ConfigID: text, ConfigName: text, Runtime: refused(WINDOWS_ONLY) })),
  Isolation: refused(WINDOWS_ONLY, "default"),
  Sysctls: textMap,
  CapabilityAdd: texts,
  CapabilityDrop: texts,
  Ulimits: listOf(fields({ Name: text, Soft: integer(-1), Hard: integer(-1) })),
  OomScoreAdj: integer(-1_000, 1_000),
});

const genericResource = fields({
  DiscreteResourceSpec: fields({ Kind: text, Value: count }),
  NamedResourceSpec: refused("reserve a number of the resource, such as gpu=1"),
});

const networks = listOf(
  fields({ Target: text, Aliases: texts, DriverOpts: refused("remove them: davit's network has no options") }),
);

const task = fields({
  ContainerSpec: container,
  PluginSpec: refused("install the plugin on each node with its own Docker"),
  NetworkAttachmentSpec: refused("containers outside davit cannot join its networks: use `davit run`"),
  Runtime: refused("davit runs only containers", "container"),
  Resources: fields({
    Limits: fields({ NanoCPUs: count, MemoryBytes: count, Pids: integer(-1, Number.MAX_SAFE_INTEGER) }),
    Reservations: fields({ NanoCPUs: count, MemoryBytes: count, GenericResources: listOf(genericResource) }),
  }),
  RestartPolicy: fields({
    Condition: oneOf("any", "on-failure", "none"),
    Delay: duration,
    MaxAttempts: count,
    Window: duration,
  }),
  Placement: fields({
    Constraints: texts,
    Preferences: listOf(fields({ Spread: fields({ SpreadDescriptor: text }) })),
    MaxReplicas: count,
    Platforms: listOf(fields({ Architecture: text, OS: text })),
  }),
  Networks: networks,
  LogDriver: driver,
  ForceUpdate: integer(0, 2 ** 64),
});

const updateConfig = fields({
  Parallelism: count,
  Delay: duration,
  FailureAction: oneOf("pause", "continue", "rollback"),
  Monitor: duration,
  MaxFailureRatio: fraction,
  Order: oneOf("stop-first", "start-first"),
});

const service = fields({
  Name: text,
  Labels: textMap,
  TaskTemplate: task,
  Mode: fields({
    Replicated: fields({ Replicas: count }),
    Global: fields({}),
    ReplicatedJob: fields({ MaxConcurrent: count, TotalCompletions: count }),
    GlobalJob: fields({}),
  }),
  UpdateConfig: updateConfig,
  RollbackConfig: updateConfig,
  Networks: networks,
  EndpointSpec: fields({
    Mode: oneOf("vip", "dnsrr"),
    Ports: listOf(
      fields({
        Name: text,
        Protocol: oneOf("tcp", "udp"),
        TargetPort: port,
        PublishedPort: port,
        PublishMode: oneOf("ingress", "host"),
      }),
    ),
  }),
});

const network = fields({
  Name: text,
  CheckDuplicate: flag,
  Driver: refused("use the driver overlay (-d overlay): davit's networks span all nodes", "overlay"),
  Scope: refused("remove it: davit's networks span all nodes", "swarm"),
  Internal: flag,
  Attachable: flag,
  Ingress: refused("published ports need no ingress network"),
  ConfigOnly: refused(OWN_ADDRESSES),
  ConfigFrom: refused(OWN_ADDRESSES),
  EnableIPv4: refused(OWN_ADDRESSES, true),
  EnableIPv6: refused(OWN_ADDRESSES),
  IPAM: fields({
    Driver: refused(OWN_ADDRESSES, "default"),
    Options: refused(OWN_ADDRESSES),
    Config: refused(OWN_ADDRESSES),
  }),
  Options: textMap,
  Labels: textMap,
});

const data = fields({
  Name: text,
  Labels: textMap,
  // The limit is loose, so that davit's own API reports a value that is slightly too large.
  Data: textUpTo(MAX_CONFIG_BYTES * 2),
  Driver: refused("pass the value itself, or read it from a command with x-davit in a Compose file"),
  Templating: refused("fill in the template before you store it"),
});

const node = fields({
  Name: refused("rename a node with `davit node update`"),
  Labels: textMap,
  Role: oneOf("manager", "worker"),
  Availability: oneOf("active", "pause", "drain"),
});

export const readServiceSpec = (body: unknown): SwarmServiceSpec => service(body, "") as SwarmServiceSpec;
export const readNetworkSpec = (body: unknown): SwarmNetworkSpec => network(body, "") as SwarmNetworkSpec;
export const readDataSpec = (body: unknown): SwarmDataSpec => data(body, "") as SwarmDataSpec;
export const readNodeSpec = (body: unknown): SwarmNodeSpec => node(body, "") as SwarmNodeSpec;
