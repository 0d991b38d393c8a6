// Defines a rule for every setting of a service, a volume and a network. The rules apply to confined tokens. A rule
// says whether the setting is allowed, is refused, or needs a grant (a permission from an admin). The rules for
// container settings are in container-rules.ts. Pure.

import { MIN_HEALTH_DURATION_MS } from "#contract/base/constants.ts";
import { hasDriverSettings } from "../facts/volumes/removed-volumes.ts";
import { grantOf, isGranted } from "../model/access/grants.ts";
import { CRYPT_HASH, hostNameError, type IngressSpec } from "../model/network/ingress.ts";
import type { Network, Volume } from "../model/records.ts";
import { VOLUME_NAME } from "../model/services/mounts.ts";
import type {
  Affinity,
  BackupSpec,
  HealthSpec,
  JobSchedule,
  NetworkSpec,
  PlacementSpec,
  PortSpec,
  Probe,
  ServiceMode,
  ServiceSpec,
  TaskTemplate,
  VolumeSpec,
} from "../model/services/service-spec.ts";
import type { UpdatePolicy } from "../model/services/update-policy.ts";
import { parseRepository, S3_KEY_VARIABLES } from "../model/volumes/backup-repository.ts";
import { type BackupLogin, PASSWORD_SECRET } from "../model/volumes/volume-backup.ts";
import { containerRule, labelRule, own, reservedDnsNameRule } from "./container-rules.ts";
import { each, fields, kinds, type RequiredGrant, refused, requireGrant } from "./field-rules.ts";
import type { NamedKind } from "./owners.ts";
import type { StackScope } from "./stack-scope.ts";

/**
 * The restic variables that need no grant. restic runs as root on the node, and other variables, such as
 * `RESTIC_PASSWORD_COMMAND`, make restic start programs.
 */
const STORAGE_VARIABLES = /^AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|DEFAULT_REGION|REGION)$/;

const scheduleRule = fields<JobSchedule>({ cron: "allowed", timezone: "allowed" });
const affinityRule = each(fields<Affinity>({ service: own("service"), required: "allowed" }));

/** A required anti-affinity works in both directions, so it can keep the other service off every node. */
const antiAffinityRule = each(
  fields<Affinity>({
    service: own("service"),
    required: (isRequired, scope, { service }) =>
      isRequired && !scope.owns("service", service) ? requireGrant(`keeps ${service} off its nodes`, "priority") : [],
  }),
);

const placementRule = fields<PlacementSpec>({
  constraints: each(fields({ attribute: "allowed", operator: "allowed", value: "allowed" })),
  spreadOver: "allowed",
  maxPerNode: "allowed",
  platforms: "allowed",
  affinity: affinityRule,
  antiAffinity: antiAffinityRule,
  with: own("service"),
  priority: (priority) => (priority > 0 ? requireGrant(`has the priority ${priority}`, "priority") : []),
  preempt: (isSet) => (isSet ? requireGrant("may evict other tasks", "priority") : []),
  strategy: "allowed",
});

function healthPathRule(path: string): readonly RequiredGrant[] {
  // Agents of earlier releases append the path to the container's address.
  // A path without a leading slash could change the host.
  if (!path.startsWith("/")) return refused("checks a path without a first /");
  return /\p{Cc}/u.test(path) ? refused("checks a path with a control character, such as a line break") : [];
}

/** Compose files have the same minimum. The API accepts shorter intervals from other tokens. */
function healthIntervalRule(intervalMs: number, _scope: StackScope, { probe }: HealthSpec): readonly RequiredGrant[] {
  if (intervalMs >= MIN_HEALTH_DURATION_MS || probe.kind === "none") return [];
  const remedy = `use an interval of at least ${MIN_HEALTH_DURATION_MS}ms`;
  return [{ what: `checks its health every ${intervalMs}ms`, remedy }];
}

const healthRule = fields<HealthSpec>({
  probe: kinds<Probe>({
    image: {},
    none: {},
    command: { argv: "allowed" },
    shell: { command: "allowed" },
    http: { port: "allowed", path: healthPathRule },
    tcp: { port: "allowed" },
    grpc: { port: "allowed", service: "allowed" },
  }),
  intervalMs: healthIntervalRule,
  timeoutMs: "allowed",
  retries: "allowed",
  startPeriodMs: "allowed",
  startIntervalMs: healthIntervalRule,
});

const portRule = fields<PortSpec>({
  published: ({ from, to }, scope, { protocol, mode }) => {
    const suffix = protocol === "udp" ? "/udp" : "";
    const ports = `${from}${to === from ? "" : `-${to}`}${suffix}`;
    const grant = grantOf("port", ports);
    // In host mode, two services can publish the same port. The second would take over the port once the first stops.
    if (!isGranted(scope.grants, grant)) return requireGrant(`publishes port ${ports}`, "port", ports);
    // In the other mode, `assignPublishedPorts` skips the reserved ports of a range.
    const reserved = mode === "host" ? scope.ports.reservedPortsIn({ from, to }, protocol) : [];
    if (from !== to)
      return [...scope.ports.othersHostPortsIn({ from, to }, protocol), ...reserved].map((port) => ({
        what: `publishes a port of ${ports}, and ${port} is also used outside the stack`,
        grant: grantOf("port", `${port}${suffix}`),
        isExact: true,
        remedy: `choose a range without ${port}`,
      }));
    if (!scope.ports.takesOthersPort(from, protocol)) return requireGrant(`publishes port ${ports}`, "port", ports);
    const what = `publishes port ${ports}, which is also used outside the stack`;
    // With the grant, a port for all nodes would still be refused as taken.
    return [
      { what, grant, isExact: true, remedy: "choose another port", ...(mode !== "host" && { isOnlyRemedy: true }) },
    ];
  },
  target: "allowed",
  protocol: "allowed",
  mode: "allowed",
  hostIp: "allowed",
  names: "allowed",
});

/**
 * The nodes' name servers answer for each name in the cluster. So with a dot, a name could hide a public name from other
 * stacks, or send the programs of a host to this service.
 */
function dnsNameRule(name: string, scope: StackScope): readonly RequiredGrant[] {
  if (!name.includes(".")) return reservedDnsNameRule(name);
  const host = name.toLowerCase();
  const required = { what: `has the DNS name ${name}`, remedy: "choose a name without a dot" };
  if (!/^[a-z0-9-]+(\.[a-z0-9-]+)+$/.test(host)) return [required];
  const grant = grantOf("host", host);
  if (!scope.routes.isServedOutside(host)) return [{ ...required, grant }];
  // Without a grant that covers the name, the token need not learn that somebody uses it.
  const cause = isGranted(scope.grants, grant) && {
    what: `${required.what}, which is also used outside the stack`,
    remedy: "choose another name",
  };
  return [{ ...required, ...cause, grant, isExact: true }];
}

const templateRule = fields<TaskTemplate>({
  container: containerRule,
  resources: fields({
    limits: fields({ cpus: "allowed", memoryBytes: "allowed", pids: "allowed" }),
    reservations: fields({
      cpus: "allowed",
      memoryBytes: "allowed",
      generic: (amounts) =>
        Object.keys(amounts).flatMap((name) => requireGrant(`reserves the resource ${name}`, "gpu")),
    }),
  }),
  placement: placementRule,
  restart: fields({ condition: "allowed", delayMs: "allowed", maxAttempts: "allowed", windowMs: "allowed" }),
  health: healthRule,
  ports: each(portRule),
  networks: each(fields({ network: own("network"), aliases: each(dnsNameRule) })),
  settleMs: "allowed",
  onLeaseLost: "allowed",
  sleepsWithStack: "allowed",
  leaseMs: "allowed",
});

function hostRule(host: string, scope: StackScope, route: IngressSpec): readonly RequiredGrant[] {
  const nameError = hostNameError(host);
  if (nameError !== undefined) return [{ what: `has an invalid route: ${nameError}`, remedy: "correct the host name" }];
  if (scope.routes.isDashboardHost(host))
    return [{ what: `serves the dashboard's host name ${host}`, remedy: "choose another host name" }];
  if (!scope.routes.takesOthersRequests(route)) return requireGrant(`serves the host name ${host}`, "host", host);
  const what = `serves the host name ${host}, which is also used outside the stack`;
  const remedy = "choose another host name, unless both sites are yours";
  return host.startsWith("*") ? refused(what) : [{ what, grant: grantOf("host", host), isExact: true, remedy }];
}

/**
 * Matches the password hashes that take at most about 10 ms to compute. The proxy, which all stacks share, computes the
 * hash for each login and before each reload.
 */
const FAST_PASSWORD_HASH = /^\$(1|[56](\$rounds=(\d{1,4}|10000))?|2[aby]\$0[4-7])\$[^$=]+(\$[^$=]+)?$/;

function passwordHashRule(hash: string): readonly RequiredGrant[] {
  if (FAST_PASSWORD_HASH.test(hash)) return [];
  const remedy = "make the hash with openssl passwd -6";
  if (!CRYPT_HASH.test(hash)) return [{ what: "has a user whose password hash is not valid", remedy }];
  const what = "has a user whose password hash is malformed, or would slow down the proxy of all stacks";
  return [{ what, grant: grantOf("priority"), remedy }];
}

const routeRule = fields<IngressSpec>({
  host: hostRule,
  path: "allowed",
  port: "allowed",
  tls: (tls) =>
    typeof tls === "string"
      ? []
      : requireGrant(`uses the certificate ${tls.certificate}`, "certificate", tls.certificate),
  plainHttp: "allowed",
  protocol: "allowed",
  sticky: "allowed",
  stripPath: "allowed",
  responseTimeoutMs: "allowed",
  tunnelTimeoutMs: "allowed",
  maxBodyBytes: "allowed",
  users: each(fields({ name: "allowed", hash: passwordHashRule })),
  requestHeaders: "allowed",
  responseHeaders: "allowed",
  rateLimit: fields({ requests: "allowed", perMs: "allowed" }),
  allow: "allowed",
  deny: "allowed",
  maintenancePage: "allowed",
  errorPages: "allowed",
  accessLog: "allowed",
  compress: "allowed",
  redirectTo: "allowed",
});

const policyRule = fields<UpdatePolicy>({
  parallelism: "allowed",
  parallelismPercent: "allowed",
  delayMs: "allowed",
  order: "allowed",
  failureAction: "allowed",
  maxFailureRatio: "allowed",
  monitorMs: "allowed",
  progressDeadlineMs: "allowed",
  bySite: "allowed",
  strategy: kinds({
    canary: {
      canaries: fields<{ tasks?: number; percent?: number }>({ tasks: "allowed", percent: "allowed" }),
      holdMs: "allowed",
      weight: "allowed",
    },
    "blue-green": { holdMs: "allowed", keepMs: "allowed" },
  }),
});

export const serviceRule = fields<ServiceSpec>({
  name: (name, scope) =>
    scope.owns("service", name)
      ? dnsNameRule(name.replace(`${scope.stack}_`, ""), scope)
      : [
          {
            what: `has a name that is not the stack's own${name.startsWith(`${scope.stack}_`) ? ", because it is reserved outside the stack" : ""}`,
            remedy: "give the service another name",
          },
        ],
  stack: "allowed",
  labels: labelRule,
  mode: kinds<ServiceMode>({
    replicated: { replicas: "allowed" },
    global: {},
    "replicated-job": { completions: "allowed", concurrency: "allowed" },
    "global-job": {},
  }),
  job: fields({
    schedule: scheduleRule,
    after: each(own("service")),
    overlap: "allowed",
    startingDeadlineMs: "allowed",
    timeoutMs: "allowed",
    keptRuns: "allowed",
  }),
  dependsOn: each(fields({ service: own("service"), condition: "allowed", required: "allowed", restart: "allowed" })),
  links: each(fields({ name: "allowed", service: own("service") })),
  template: templateRule,
  imageCheck: "allowed",
  exposed: "allowed",
  reach: fields({
    names: each(dnsNameRule),
    endpointMode: "allowed",
    balance: "allowed",
    drainMs: "allowed",
    policy: each(fields({ from: own("service"), ports: each(fields({ port: "allowed", protocol: "allowed" })) })),
  }),
  update: policyRule,
  rollback: policyRule,
  ingress: each(routeRule),
  replaceAfterMs: "allowed",
  stackIdleMs: "allowed",
  unpinned: "allowed",
  automatic: "allowed",
  hasDefaultRestart: "allowed",
  scale: fields({ min: "allowed", idleMs: "allowed", ports: "allowed", sleep: "allowed" }),
  autoscale: fields({ min: "allowed", max: "allowed", cpuCores: "allowed", requestsPerSecond: "allowed" }),
  rebalance: "allowed",
});

export function repositoryRule(
  repository: string,
  { grants }: StackScope,
  keys: BackupLogin,
): readonly RequiredGrant[] {
  const plain = repository.replace(/\/+$/, "");
  const granted = [plain, `${plain}/`].find((value) => grants.includes(grantOf("backup", value)));
  const remedy = granted === undefined ? {} : { remedy: `write the repository as ${granted}, which is granted` };
  return [
    { what: `uses the backup repository ${repository}`, grant: grantOf("backup", repository), ...remedy },
    ...missingKeys(repository, keys),
  ];
}

/** Without a key, ssh and restic would use those of the node's root user, and restic also the node's role in a cloud. */
function missingKeys(repository: string, { sshKey, secretEnv = {} }: BackupLogin): readonly RequiredGrant[] {
  const kind = parseRepository(repository)?.kind;
  if (kind === "sftp" && sshKey === undefined)
    return [
      {
        what: "has no key for its SFTP server",
        remedy: "set repository and ssh_key in x-davit.backup, or add --ssh-key to --to",
      },
    ];
  if (kind !== "s3" || S3_KEY_VARIABLES.every((variable) => variable in secretEnv)) return [];
  const remedy = `set repository in x-davit.backup, and secret_env with ${S3_KEY_VARIABLES.join(" and ")}, or add --secret-env to --to`;
  return [{ what: "has no keys for its S3 store", remedy }];
}

/** Backup settings name a secret by its full name, unlike services. */
function backupSecretRule(name: string, scope: StackScope): readonly RequiredGrant[] {
  // The hint must not suggest a grant, because this secret opens the repositories of all stacks.
  if (name === PASSWORD_SECRET && !isGranted(scope.grants, grantOf("secret", name)))
    return [
      { what: `names the cluster's secret ${name}`, remedy: "leave out that setting: the password is the default" },
    ];
  const remedy = `write the full name of a secret of the stack, which starts with ${scope.stack}_`;
  return own("secret")(name, scope).map((one) => ({ ...one, remedy }));
}

const LOGIN_RULES = {
  secretEnv: (secrets: Readonly<Record<string, string>>, scope: StackScope) =>
    Object.entries(secrets).flatMap(([variable, secret]) => [
      ...(STORAGE_VARIABLES.test(variable)
        ? []
        : requireGrant(`sets the variable ${variable} for restic`, "privileged")),
      ...backupSecretRule(secret, scope),
    ]),
  sshKey: backupSecretRule,
};

export const loginRule = fields<BackupLogin>(LOGIN_RULES);

const backupRule = fields<BackupSpec>({
  repository: repositoryRule,
  schedule: scheduleRule,
  verify: scheduleRule,
  keep: fields({ last: "allowed", daily: "allowed", weekly: "allowed", monthly: "allowed" }),
  service: (name, scope) =>
    scope.owns("service", name) ? [] : [{ what: `runs backup commands in ${name}`, object: grantOf("service", name) }],
  before: "allowed",
  after: "allowed",
  pause: "allowed",
  password: backupSecretRule,
  ...LOGIN_RULES,
});

/** The rule for the name of a volume, network or secret that the stack creates itself. */
export function declaredNameRule(kind: NamedKind, name: string, scope: StackScope): readonly RequiredGrant[] {
  if (scope.owns(kind, name)) return [];
  const remedy = `give the ${kind} another name`;
  const owner = scope.ownerOf(kind, name);
  // The stack cannot declare such a name even with a grant.
  if (owner === "other" || owner === "lost") {
    const canBeShared = kind !== "service" && isGranted(scope.grants, grantOf(kind, name));
    const what = "has a name that is taken outside the stack";
    return [
      {
        what,
        remedy: canBeShared ? `write 'external: true' to use that ${kind} in a Compose file, or ${remedy}` : remedy,
      },
    ];
  }
  const what = name.startsWith(`${scope.stack}_`)
    ? `has a name that ${owner === "former" || owner === "left_data" ? "was used" : "is reserved"} outside the stack`
    : `has a name that does not start with ${scope.stack}_`;
  return [{ what, grant: grantOf(kind, name), remedy }];
}

function volumeNameRule(name: string, scope: StackScope, volume: VolumeSpec): readonly RequiredGrant[] {
  if (!VOLUME_NAME.test(name)) return [{ what: "has an invalid name", remedy: "give the volume another name" }];
  // A volume that is created as external was made by somebody else, whatever its name.
  if (volume.external) return requireGrant("is not the stack's own", "volume", name);
  if (name.startsWith(`${scope.stack}_`) && scope.isUnclaimedVolume(name))
    return [
      {
        what: "belongs to no stack since a restore",
        remedy: "ask an admin to check whose data it has, and to deploy that stack once",
      },
    ];
  // The agent would refuse the task, but an outdated one may use the removed volume's driver settings.
  if (!hasDriverSettings(volume) && scope.hasLeftoverDriver(name))
    return [
      {
        what: "has the name of a removed volume whose driver settings are still on a node",
        remedy: "give the volume another name",
      },
    ];
  return declaredNameRule("volume", name, scope);
}

export const volumeRule = fields<VolumeSpec & Partial<Volume>>({
  name: volumeNameRule,
  stack: "allowed",
  driver: (name) => (name === "local" ? [] : requireGrant(`has the driver ${name}`, "volume-driver", name)),
  driverOpts: (options, _scope, { driver }) =>
    Object.keys(options).length === 0 ? [] : requireGrant("has driver_opts", "volume-driver", driver),
  labels: labelRule,
  external: "allowed",
  perReplica: "allowed",
  copy: fields({ everyMs: "allowed", promoteMs: "allowed" }),
  folder: fields({
    path: "allowed",
    parts: "allowed",
    image: "allowed",
    digest: "allowed",
    isEdit: "allowed",
    isFile: "allowed",
    isDevice: "allowed",
  }),
  backup: backupRule,
  // davit sets the other fields itself.
  id: "allowed",
  index: "allowed",
  createdAtMs: "allowed",
  expiresAtMs: "allowed",
  replica: fields({ templateName: "allowed", slot: "allowed" }),
  configuredByStack: "allowed",
  originalName: "allowed",
  isKeptAfterDataLoss: "allowed",
  // The coordinator copies these from `folder`.
  edits: () => [],
  editedAtMs: "allowed",
  predatesPreview: "allowed",
  isUnclaimed: "allowed",
  isReconstructed: "allowed",
  isDeclaredExternal: "allowed",
  checksDriver: "allowed",
  hasCommandsFromConfinedToken: "allowed",
});

export const networkRule = fields<NetworkSpec & Partial<Network>>({
  // A network that is created as external belongs to no stack, whatever its name, and other stacks may join it later.
  name: (name, scope, { external }) => {
    if (!external || scope.ownerOf("network", name) === "stack") return declaredNameRule("network", name, scope);
    const remedy = scope.owns("network", name) ? { remedy: "remove 'external: true' from the network" } : {};
    return [{ what: "is not the stack's own", grant: grantOf("network", name), ...remedy }];
  },
  stack: "allowed",
  // Nodes get neither the driver nor its options, because all networks are rules on one bridge.
  driver: "allowed",
  driverOpts: "allowed",
  labels: labelRule,
  internal: "allowed",
  external: "allowed",
  id: "allowed",
  index: "allowed",
  createdAtMs: "allowed",
  isKeptForOthers: "allowed",
});
