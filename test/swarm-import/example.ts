// Builds the objects of a Swarm for the tests of the import, with the fields that Docker 20.10 sends.

import type {
  SwarmContainerSpec,
  SwarmNode,
  SwarmService,
  SwarmServiceSpec,
  SwarmTask,
} from "#docker-api/swarm-types.ts";
import type { Swarm } from "#swarm-import/swarm.ts";

export const IMAGE = `web:v1@sha256:${"a".repeat(64)}`;
const TIME = "2026-01-01T00:00:00Z";

export function objectOf(ID: string) {
  return { ID, Version: { Index: 1 }, CreatedAt: TIME, UpdatedAt: TIME };
}

export function inStack(stack: string): Readonly<Record<string, string>> {
  return { "com.docker.stack.namespace": stack };
}

/** A name such as `shop_web` puts the service into that stack. */
export function swarmService(
  name: string,
  container: SwarmContainerSpec = {},
  spec: SwarmServiceSpec = {},
): SwarmService {
  const stack = /^(.*)_/.exec(name)?.[1];
  const labels = stack === undefined ? {} : inStack(stack);
  const ContainerSpec = {
    Image: IMAGE,
    Isolation: "default",
    ...container,
    Labels: { ...labels, ...container.Labels },
  };
  const TaskTemplate = { ForceUpdate: 0, Runtime: "container", ...spec.TaskTemplate, ContainerSpec };
  const Spec = {
    Name: name,
    Mode: { Replicated: { Replicas: 1 } },
    ...spec,
    Labels: { ...labels, ...spec.Labels },
    TaskTemplate,
  };
  return { ...objectOf(`id-${name}`), Spec };
}

export function swarmNode(number: number, Spec: SwarmNode["Spec"] = {}, Architecture = "x86_64"): SwarmNode {
  return {
    ...objectOf(`node${number}`),
    Spec: { Role: "worker", Availability: "active", ...Spec },
    Description: { Hostname: `n${number}`, Platform: { OS: "linux", Architecture } },
    Status: { State: "ready", Addr: `10.0.0.1${number}` },
  };
}

export function swarmTask({ ID, Spec }: SwarmService, node: number, State = "running", Slot = 1): SwarmTask {
  return {
    ...objectOf(`task-${ID}-${node}`),
    Spec: Spec.TaskTemplate ?? {},
    ServiceID: ID,
    Slot,
    NodeID: `node${node}`,
    DesiredState: State,
    Status: { Timestamp: TIME, State, ContainerStatus: { ContainerID: `c${node}` } },
  };
}

export function swarmNetwork(Name: string, fields: Partial<Swarm["networks"][number]> = {}): Swarm["networks"][number] {
  return { Name, Id: `net-${Name}`, Created: TIME, Driver: "overlay", Labels: null, ...fields };
}

export function swarmOf(services: readonly SwarmService[], others: Partial<Swarm> = {}): Swarm {
  return {
    services,
    tasks: [],
    nodes: [swarmNode(1), swarmNode(2)],
    networks: [],
    secrets: [],
    configs: [],
    ...others,
  };
}
