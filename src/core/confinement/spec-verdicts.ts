// Gives every setting of a service, a volume and a network its verdict for confined tokens. The settings of containers
// are in container-verdicts.ts. Pure.

import { grantOf } from "../model/grants.ts";
import type { IngressSpec } from "../model/ingress.ts";
import type { Network, Volume } from "../model/records.ts";
import type {
  Affinity,
  BackupSpec,
  HealthSpec,
  JobSchedule,
  PlacementSpec,
  PortSpec,
  Probe,
  ServiceMode,
  ServiceSpec,
  TaskTemplate,
} from "../model/service-spec.ts";
import type { UpdatePolicy } from "../model/update-policy.ts";
import { containerNeeds, labelNeeds, own } from "./container-verdicts.ts";
import type { StackScope } from "./stack-scope.ts";
import { each, fields, kinds, type Need, needs, refused } from "./verdicts.ts";

/** restic runs as root on the node, and other variables, such as RESTIC_PASSWORD_COMMAND, make it start programs. */
const STORAGE_VARIABLES = /^AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|DEFAULT_REGION|REGION)$/;

const scheduleNeeds = fields<JobSchedule>({ cron: "allowed", timezone: "allowed" });
const affinityNeeds = each(fields<Affinity>({ service: own("service"), required: "allowed" }));

const placementNeeds = fields<PlacementSpec>({
  constraints: each(fields({ attribute: "allowed", operator: "allowed", value: "allowed" })),
  spreadOver: "allowed",
  maxPerNode: "allowed",
  platforms: "allowed",
  affinity: affinityNeeds,
  antiAffinity: affinityNeeds,
  with: own("service"),
  priority: (priority) => (priority > 0 ? needs(`has the priority ${priority}`, "priority") : []),
  preempt: (isSet) => (isSet ? needs("may evict other tasks", "priority") : []),
  strategy: "allowed",
});

const healthNeeds = fields<HealthSpec>({
  probe: kinds<Probe>({
    image: {},
    none: {},
    command: { argv: "allowed" },
    shell: { command: "allowed" },
    // The agent appends the path to the container's address. Without a slash, it could change the URL's host.
    http: { port: "allowed", path: (path) => (path.startsWith("/") ? [] : refused("checks a path without a first /")) },
    tcp: { port: "allowed" },
    grpc: { port: "allowed", service: "allowed" },
  }),
  intervalMs: "allowed",
  timeoutMs: "allowed",
  retries: "allowed",
  startPeriodMs: "allowed",
  startIntervalMs: "allowed",
});

const portNeeds = fields<PortSpec>({
  published: ({ from, to }, _scope, { protocol }) => {
    const ports = `${from}${to === from ? "" : `-${to}`}${protocol === "udp" ? "/udp" : ""}`;
    return needs(`publishes port ${ports}`, "port", ports);
  },
  target: "allowed",
  protocol: "allowed",
  mode: "allowed",
  hostIp: "allowed",
  names: "allowed",
});

const templateNeeds = fields<TaskTemplate>({
  container: containerNeeds,
  resources: fields({
    limits: fields({ cpus: "allowed", memoryBytes: "allowed", pids: "allowed" }),
    reservations: fields({
      cpus: "allowed",
      memoryBytes: "allowed",
      generic: (amounts) => Object.keys(amounts).flatMap((name) => needs(`reserves the resource ${name}`, "gpu")),
    }),
  }),
  placement: placementNeeds,
  restart: fields({ condition: "allowed", delayMs: "allowed", maxAttempts: "allowed", windowMs: "allowed" }),
  health: healthNeeds,
  ports: each(portNeeds),
  networks: each(fields({ network: own("network"), aliases: "allowed" })),
  settleMs: "allowed",
  onLeaseLost: "allowed",
  leaseMs: "allowed",
});

function hostNeeds(host: string, scope: StackScope): readonly Need[] {
  if (!scope.isHostShared(host)) return needs(`serves the host name ${host}`, "host", host);
  const what = `serves the host name ${host}, which is also used outside the stack`;
  return host.startsWith("*") ? refused(what) : [{ what, grant: grantOf("host", host), isExact: true }];
}

const routeNeeds = fields<IngressSpec>({
  host: hostNeeds,
  path: "allowed",
  port: "allowed",
  tls: (tls) =>
    typeof tls === "string" ? [] : needs(`uses the certificate ${tls.certificate}`, "certificate", tls.certificate),
  plainHttp: "allowed",
  protocol: "allowed",
  sticky: "allowed",
  stripPath: "allowed",
  responseTimeoutMs: "allowed",
  tunnelTimeoutMs: "allowed",
  maxBodyBytes: "allowed",
  users: each(fields({ name: "allowed", hash: "allowed" })),
  requestHeaders: "allowed",
  responseHeaders: "allowed",
  rateLimit: fields({ requests: "allowed", perMs: "allowed" }),
  allow: "allowed",
  deny: "allowed",
  maintenancePage: "allowed",
  errorPages: "allowed",
  accessLog: "allowed",
});

const policyNeeds = fields<UpdatePolicy>({
  parallelism: "allowed",
  parallelismPercent: "allowed",
  delayMs: "allowed",
  order: "allowed",
  failureAction: "allowed",
  maxFailureRatio: "allowed",
  monitorMs: "allowed",
  progressDeadlineMs: "allowed",
  strategy: kinds({
    canary: {
      canaries: fields<{ tasks?: number; percent?: number }>({ tasks: "allowed", percent: "allowed" }),
      holdMs: "allowed",
      weight: "allowed",
    },
    "blue-green": { holdMs: "allowed", keepMs: "allowed" },
  }),
});

export const serviceNeeds = fields<ServiceSpec>({
  name: (name, scope) => (scope.owns("service", name) ? [] : refused("has a name that is not the stack's own")),
  stack: "allowed",
  labels: "allowed",
  mode: kinds<ServiceMode>({
    replicated: { replicas: "allowed" },
    global: {},
    "replicated-job": { completions: "allowed", concurrency: "allowed" },
    "global-job": {},
  }),
  job: fields({
    schedule: scheduleNeeds,
    after: each(own("service")),
    overlap: "allowed",
    startingDeadlineMs: "allowed",
    timeoutMs: "allowed",
    keptRuns: "allowed",
  }),
  dependsOn: each(fields({ service: own("service"), condition: "allowed", required: "allowed", restart: "allowed" })),
  links: each(fields({ name: "allowed", service: own("service") })),
  template: templateNeeds,
  imageCheck: "allowed",
  exposed: "allowed",
  reach: fields({
    names: "allowed",
    endpointMode: "allowed",
    balance: "allowed",
    drainMs: "allowed",
    // A policy only restricts who may connect to this service.
    policy: each(fields({ from: "allowed", ports: each(fields({ port: "allowed", protocol: "allowed" })) })),
  }),
  update: policyNeeds,
  rollback: policyNeeds,
  ingress: each(routeNeeds),
  replaceAfterMs: "allowed",
  scale: fields({ min: "allowed", idleMs: "allowed", ports: "allowed" }),
  rebalance: "allowed",
});

export function repositoryNeeds(repository: string): readonly Need[] {
  return needs(`has its backups in ${repository}`, "backup", repository);
}

const backupNeeds = fields<BackupSpec>({
  repository: repositoryNeeds,
  schedule: scheduleNeeds,
  verify: scheduleNeeds,
  keep: fields({ last: "allowed", daily: "allowed", weekly: "allowed", monthly: "allowed" }),
  service: (name, scope) => (scope.owns("service", name) ? [] : refused(`runs backup commands in ${name}`)),
  before: "allowed",
  after: "allowed",
  password: own("secret"),
  secretEnv: (secrets, scope) =>
    Object.entries(secrets).flatMap(([variable, secret]) => [
      ...(STORAGE_VARIABLES.test(variable) ? [] : needs(`sets the variable ${variable} for restic`, "privileged")),
      ...own("secret")(secret, scope),
    ]),
  sshKey: own("secret"),
});

export const volumeNeeds = fields<Volume>({
  // A volume that is created as external was made by somebody else, whatever its name.
  name: (name, scope, { external }) =>
    !external && scope.owns("volume", name) ? [] : needs("is not the stack's own", "volume", name),
  stack: "allowed",
  driver: (name) => (name === "local" ? [] : needs(`has the driver ${name}`, "volume-driver", name)),
  driverOpts: (options, _scope, { driver }) =>
    Object.keys(options).length === 0 ? [] : needs("has driver_opts", "volume-driver", driver),
  labels: labelNeeds,
  external: "allowed",
  perReplica: "allowed",
  copy: fields({ everyMs: "allowed", promoteMs: "allowed" }),
  folder: fields({ path: "allowed", parts: "allowed", isDevice: "allowed" }),
  backup: backupNeeds,
  // davit sets the other fields itself.
  id: "allowed",
  index: "allowed",
  createdAtMs: "allowed",
  expiresAtMs: "allowed",
  replica: fields({ templateName: "allowed", slot: "allowed" }),
  configuredByStack: "allowed",
  originalName: "allowed",
  isKeptAfterDataLoss: "allowed",
  isUnclaimed: "allowed",
  isDeclaredExternal: "allowed",
});

export const networkNeeds = fields<Network>({
  name: (name, scope) => (scope.owns("network", name) ? [] : needs("is not the stack's own", "network", name)),
  stack: "allowed",
  // Nodes get neither the driver nor its options nor the labels, because all networks are rules on one bridge.
  driver: "allowed",
  driverOpts: "allowed",
  labels: "allowed",
  internal: "allowed",
  external: "allowed",
  id: "allowed",
  index: "allowed",
  createdAtMs: "allowed",
});
