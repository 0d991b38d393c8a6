// Translates a Swarm service's mode, placement, resources, policies and ports to Compose keys. Values that equal
// davit's defaults are left out. Pure.

import { supportsAnyPlatform } from "#core/facts/nodes/constraint.ts";
import type {
  SwarmMode,
  SwarmNode,
  SwarmPlacement,
  SwarmPlatform,
  SwarmPort,
  SwarmResources,
  SwarmService,
  SwarmTaskSpec,
  SwarmUpdateConfig,
} from "#docker-api/swarm-types.ts";
import { nodeName, userLabels } from "./swarm.ts";
import {
  type AddDifference,
  type Fields,
  formatDuration,
  formatSize,
  ifSet,
  reportUnsupported,
  withoutEmpty,
} from "./values.ts";

const DEFAULT_MONITOR_NS = 5e9;

/** Returns the keys `ports`, `deploy` and `x-davit`. */
export function deployKeys(service: SwarmService, nodes: readonly SwarmNode[], addDifference: AddDifference): Fields {
  const { Labels, Mode = {}, TaskTemplate = {}, UpdateConfig, RollbackConfig, EndpointSpec } = service.Spec;
  const { completions, ...mode } = modeOf(Mode, addDifference);
  const isJob = (Mode.ReplicatedJob ?? Mode.GlobalJob) !== undefined;
  // Only the endpoint has the ports that Swarm has chosen.
  const ports = service.Endpoint?.Ports ?? EndpointSpec?.Ports ?? [];
  return withoutEmpty({
    ports: ports.flatMap((port) => portOf(port, addDifference)),
    deploy: withoutEmpty({
      ...mode,
      labels: userLabels(Labels),
      endpoint_mode: EndpointSpec?.Mode === "dnsrr" ? "dnsrr" : undefined,
      placement: placementOf(TaskTemplate.Placement ?? {}, nodes, addDifference),
      resources: resourcesOf(TaskTemplate.Resources ?? {}, addDifference),
      restart_policy: restartPolicyOf(TaskTemplate.RestartPolicy ?? {}, isJob, addDifference),
      update_config: isJob ? undefined : updateConfigOf(UpdateConfig ?? {}),
      rollback_config: isJob ? undefined : updateConfigOf(RollbackConfig ?? {}),
    }),
    "x-davit": completions === undefined ? undefined : { job: { completions } },
  });
}

function modeOf({ Replicated, Global, ReplicatedJob, GlobalJob }: SwarmMode, addDifference: AddDifference): Fields {
  if (Global !== undefined) return { mode: "global" };
  if (ReplicatedJob === undefined && GlobalJob === undefined) return { replicas: Replicated?.Replicas ?? 1 };
  addDifference("this job runs again when you deploy its stack. Remove it from the file if it must not");
  if (ReplicatedJob === undefined) return { mode: "global-job" };
  const { MaxConcurrent: replicas = 1, TotalCompletions: completions = replicas } = ReplicatedJob;
  return { mode: "replicated-job", replicas, ...(completions === replicas ? {} : { completions }) };
}

function portOf(port: SwarmPort, addDifference: AddDifference): readonly unknown[] {
  const { Name, Protocol = "tcp", TargetPort, PublishedPort, PublishMode } = port;
  if (Protocol !== "tcp" && Protocol !== "udp") {
    addDifference(`port ${TargetPort}/${Protocol} is left out: davit publishes only TCP and UDP`);
    return [];
  }
  if (PublishMode !== "host" && !Name && PublishedPort)
    return [`${PublishedPort}:${TargetPort}${Protocol === "udp" ? "/udp" : ""}`];
  const published = ifSet(PublishedPort);
  return [withoutEmpty({ name: ifSet(Name), target: TargetPort, published, protocol: Protocol, mode: PublishMode })];
}

function placementOf(placement: SwarmPlacement, nodes: readonly SwarmNode[], addDifference: AddDifference): Fields {
  const { Constraints = [], Preferences = [], MaxReplicas, Platforms = [], ...unsupported } = placement;
  reportUnsupported(addDifference, "Placement", unsupported);
  const constraints = Constraints.map((text) => withNodeName(text, nodes, addDifference));
  for (const constraint of constraints.filter((text) => /^\s*node\.(hostname|ip)\b/.test(text)))
    addDifference(`'${constraint}' names a host of the Swarm. Change it if you move to new hosts`);
  return withoutEmpty({
    constraints: [...constraints, ...architectureConstraints(Platforms, nodes)],
    preferences: Preferences.map(({ Spread }) => ({ spread: Spread?.SpreadDescriptor })),
    max_replicas_per_node: ifSet(MaxReplicas),
  });
}

/** Nodes get new IDs in davit, so a constraint on the ID becomes one on the host name. */
function withNodeName(constraint: string, nodes: readonly SwarmNode[], addDifference: AddDifference): string {
  const [, operator, id] = /^\s*node\.id\s*([=!]=)\s*(\S+)\s*$/i.exec(constraint) ?? [];
  if (id === undefined) return constraint;
  const node = nodes.find(({ ID }) => ID === id);
  if (node !== undefined) return `node.hostname ${operator} ${nodeName(node)}`;
  addDifference(`'${constraint}' names no node of the Swarm: change it or remove it`);
  return constraint;
}

/** The docker CLI lists all platforms of the image. They need a constraint only if they exclude a node. */
function architectureConstraints(platforms: readonly SwarmPlatform[], nodes: readonly SwarmNode[]): readonly string[] {
  const names = [...new Set(platforms.filter(({ OS }) => OS === "linux").map(({ Architecture = "" }) => Architecture))];
  const supported = names.map((name) => `linux/${name}`);
  const excludesNode = nodes.some(({ Description }) => {
    const platform = { os: "linux", arch: Description?.Platform?.Architecture ?? "" };
    return !supportsAnyPlatform(supported, { platform });
  });
  return excludesNode ? [`node.platform.arch in (${names.join(", ")})`] : [];
}

function resourcesOf(resources: NonNullable<SwarmTaskSpec["Resources"]>, addDifference: AddDifference): Fields {
  const { Limits = {}, Reservations = {}, ...unsupported } = resources;
  reportUnsupported(addDifference, "Resources", unsupported);
  const amountsOf = ({ NanoCPUs, MemoryBytes }: SwarmResources): Fields => ({
    cpus: NanoCPUs ? NanoCPUs / 1e9 : undefined,
    memory: formatSize(MemoryBytes),
  });
  const generic = (Reservations.GenericResources ?? []).flatMap(({ DiscreteResourceSpec: amount, ...others }) => {
    reportUnsupported(addDifference, "GenericResources", others);
    if (amount === undefined) return [];
    addDifference(
      `it reserves ${amount.Kind}, which nodes need: \`davit node update NODE --generic ${amount.Kind}=N\``,
    );
    return [{ discrete_resource_spec: { kind: amount.Kind, value: amount.Value } }];
  });
  return withoutEmpty({
    limits: withoutEmpty({ ...amountsOf(Limits), pids: ifSet(Limits.Pids) }),
    reservations: withoutEmpty({ ...amountsOf(Reservations), generic_resources: generic }),
  });
}

function restartPolicyOf(
  { Condition = "any", Delay, MaxAttempts, Window }: NonNullable<SwarmTaskSpec["RestartPolicy"]>,
  isJob: boolean,
  addDifference: AddDifference,
): Fields {
  if (MaxAttempts && !isJob && Condition !== "none")
    addDifference(`after ${MaxAttempts} attempts Swarm gives up, but davit goes on with a new task`);
  // Swarm never restarts a job's task that has succeeded.
  const condition = isJob && Condition === "any" ? "on-failure" : Condition;
  return withoutEmpty({
    condition: condition === "any" ? undefined : condition,
    delay: formatDuration(ifSet(Delay)),
    max_attempts: ifSet(MaxAttempts),
    window: formatDuration(ifSet(Window)),
  });
}

function updateConfigOf(config: SwarmUpdateConfig): Fields {
  const { Parallelism, Delay, FailureAction, Monitor, MaxFailureRatio, Order } = config;
  return withoutEmpty({
    parallelism: Parallelism === 1 ? undefined : Parallelism,
    delay: formatDuration(ifSet(Delay)),
    failure_action: FailureAction === "pause" ? undefined : ifSet(FailureAction),
    monitor: Monitor === DEFAULT_MONITOR_NS ? undefined : formatDuration(ifSet(Monitor)),
    max_failure_ratio: ifSet(MaxFailureRatio),
    order: Order === "stop-first" ? undefined : ifSet(Order),
  });
}
