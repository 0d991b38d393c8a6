// Translates davit's views of services, tasks and nodes to Swarm's objects. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { JobView } from "#contract/services/jobs.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { isIpv6, withoutBrackets } from "#core/base/ip-address.ts";
import type { HostPort } from "#core/model/records.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { ServiceSpecs } from "./cluster-reader.ts";
import { defined, NANO_CPUS_PER_CORE, unlessEmpty } from "./conventions.ts";
import type { SwarmNode, SwarmPort, SwarmService, SwarmTask } from "./swarm-types.ts";
import { toSwarmSpec, toSwarmTask } from "./to-swarm.ts";

export function toSwarmService(view: ServiceView, specs: ServiceSpecs, knowsNewFields: boolean): SwarmService {
  const context = { ...specs.references, knowsNewFields };
  const Spec = toSwarmSpec(specs.spec, context);
  const previous = specs.versions.find(({ version }) => version === view.previousVersion)?.spec;
  const ports = [
    ...(view.publishedPorts ?? []).map((port) => toPort(port, "ingress")),
    ...(Spec.EndpointSpec?.Ports ?? []).filter(({ PublishMode }) => PublishMode === "host"),
  ];
  return {
    ID: view.id,
    Version: { Index: specs.index },
    CreatedAt: view.createdAt,
    UpdatedAt: view.updatedAt,
    Spec,
    Endpoint: defined({ Spec: Spec.EndpointSpec, Ports: unlessEmpty(ports) }),
    ...defined({
      PreviousSpec: previous && toSwarmSpec(previous, context),
      UpdateStatus: toUpdateStatus(view),
      // The docker CLI reads `JobIteration` right after an update, but davit numbers the job's new run only later. So
      // all runs are reported as iteration 0.
      JobStatus: isJobMode(view.mode) ? { JobIteration: {}, LastExecution: view.updatedAt } : undefined,
    }),
  };
}

/**
 * The docker CLI stops waiting when it sees an ended update, so an update that ended before the service's last change
 * is left out.
 */
function toUpdateStatus({ updateStatus: status, updatedAt }: ServiceView): SwarmService["UpdateStatus"] {
  if (status === undefined || status.isOutdated === true) return undefined;
  const hasEnded = status.state === "completed" || status.state === "rollback_completed";
  if (hasEnded && (status.completedAt ?? status.startedAt) < updatedAt) return undefined;
  const { state, startedAt, completedAt, message } = status;
  return { State: state, StartedAt: startedAt, Message: printable(message), ...defined({ CompletedAt: completedAt }) };
}

/** In Swarm a task is running only once it is healthy. */
export function toServiceStatus(view: ServiceView, job: JobView | undefined): SwarmService["ServiceStatus"] & object {
  return {
    RunningTasks: isJobMode(view.mode) ? view.running : view.healthy,
    DesiredTasks: desiredTasksOf(view, job),
    CompletedTasks: job?.lastRun?.completed ?? 0,
  };
}

/**
 * For a replicated job, Swarm shows how many tasks may run at once. For a global job, it shows how many tasks have not
 * completed yet.
 */
function desiredTasksOf({ mode, desired }: ServiceView, job: JobView | undefined): number {
  if (mode.kind === "replicated-job") return mode.concurrency || mode.completions;
  const { wanted = 0, completed = 0 } = job?.lastRun ?? {};
  return mode.kind === "global-job" ? Math.max(0, wanted - completed) : desired;
}

export function desiredStateOf(task: TaskView): string {
  if (task.run !== undefined && (task.desired === "running" || task.state === "complete")) return "complete";
  // davit keeps the task of a lost node in case the node returns. Such a task is reported as "shutdown", or scripts
  // would count both the task and its replacement.
  const isLost = task.unseenSince !== undefined && task.nodeSilent !== true;
  const isEnding = isLost || task.isDeregistering === true || task.isExhausted === true;
  return isEnding && task.desired === "running" ? "shutdown" : task.desired;
}

export function toSwarmTaskObject(task: TaskView, specs: ServiceSpecs, knowsNewFields: boolean): SwarmTask {
  const spec = specs.versions.find(({ version }) => version === task.specVersion)?.spec ?? specs.spec;
  const isJob = task.run !== undefined;
  const hasEndedWell = task.state === "complete" || task.state === "shutdown";
  const ports = task.hostPorts.map((port) => toPort(port, "host"));
  return {
    ID: task.id,
    Version: { Index: task.attempt + 1 },
    CreatedAt: task.createdAt,
    UpdatedAt: task.stateAt,
    Labels: {},
    Spec: toSwarmTask(spec, { ...specs.references, knowsNewFields }),
    ServiceID: task.serviceId,
    // Swarm numbers the tasks of a job from 0.
    ...defined({ Slot: Math.max(0, task.slot - Number(isJob)) || undefined, NodeID: task.nodeId }),
    Status: {
      Timestamp: task.stateAt,
      State: task.state === "running" && task.healthy === false ? "starting" : task.state,
      Message: printable(task.reason) || task.state,
      ...defined({
        Err: hasEndedWell ? undefined : printable(task.reason) || undefined,
        ContainerStatus: unlessEmpty(defined({ ContainerID: task.containerId, ExitCode: task.exitCode })),
      }),
      PortStatus: defined({ Ports: unlessEmpty(ports) }),
    },
    DesiredState: desiredStateOf(task),
    ...(isJob && { JobIteration: {} }),
  };
}

function toPort({ protocol, target, published }: HostPort, PublishMode: string): SwarmPort {
  return { Protocol: protocol, TargetPort: target, PublishedPort: published, PublishMode };
}

const NODE_STATES: Readonly<Record<NodeView["presence"], string>> = {
  ready: "ready",
  silent: "unknown",
  joining: "unknown",
  lost: "down",
  "confirmed dead": "down",
};

export function toSwarmNode(node: NodeView): SwarmNode {
  const { role = "worker", platform, resources } = node;
  const State = NODE_STATES[node.presence];
  const Addr = isIpv6(node.address) ? node.address : withoutBrackets(node.address.replace(/:\d+$/, ""));
  const Reachability = State === "ready" ? "reachable" : "unreachable";
  return {
    ID: node.id,
    Version: { Index: node.index },
    CreatedAt: node.joinedAt,
    UpdatedAt: node.joinedAt,
    Spec: { Labels: node.labels, Role: role, Availability: node.availability },
    Description: {
      Hostname: node.name,
      Platform: { Architecture: platform.arch, OS: platform.os },
      Resources: { NanoCPUs: Math.round(resources.cpus * NANO_CPUS_PER_CORE), MemoryBytes: resources.memoryBytes },
      Engine: { EngineVersion: node.engineVersion, ...defined({ Labels: unlessEmpty(node.engineLabels) }) },
    },
    Status: { State, Addr, ...defined({ Message: node.message || undefined }) },
    ...(role === "manager" && { ManagerStatus: { Reachability, Addr } }),
  };
}

/** A reason can quote a container's output, and docker prints it to the terminal as it is. */
function printable(text: string): string {
  return text.replaceAll(/\p{Cc}/gu, " ");
}
