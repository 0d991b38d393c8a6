// Deploys Compose stacks for lab tests, and reads their state from davit and directly from Docker.

import type { TaskView } from "#contract/services/tasks.ts";
import { type Cluster, waitUntil } from "./cluster.ts";
import type { CommandResult } from "./run-command.ts";

const WAIT_MS = 120_000;

export type ServiceText = Readonly<Record<string, unknown>>;
/** Names of plain volumes, or the Compose definition of each volume. */
type VolumeTexts = readonly string[] | Readonly<Record<string, unknown>>;

/** A stack in a cluster, managed as a user would. Its Compose files are written as JSON, which is valid YAML. */
export class LabStack {
  readonly cluster: Cluster;
  readonly name: string;

  constructor(cluster: Cluster, name: string) {
    this.cluster = cluster;
    this.name = name;
  }

  image(tag: string): string {
    return `${this.cluster.lab.registry}/web:${tag}`;
  }

  /** Deploys the stack and returns the command's result, whatever the exit code. */
  deploy(
    services: Readonly<Record<string, ServiceText>>,
    more: readonly string[] = [],
    volumes: VolumeTexts = [],
    onOutput: (text: string) => void = () => undefined,
  ): Promise<CommandResult> {
    const text = JSON.stringify({
      name: this.name,
      services,
      volumes: Array.isArray(volumes) ? Object.fromEntries(volumes.map((volume: string) => [volume, {}])) : volumes,
    });
    return this.cluster.coordinator.cli(["deploy", "-f", "-", "--name", this.name, ...more], { stdin: text, onOutput });
  }

  /** Deploys the stack. Throws unless all services become healthy. */
  async mustDeploy(services: Readonly<Record<string, ServiceText>>, volumes: VolumeTexts = []): Promise<void> {
    const result = await this.deploy(services, [], volumes);
    if (result.exitCode !== 0)
      throw new Error(`deploy ${this.name}: exit code ${result.exitCode}: ${result.stderr}${result.stdout}`);
  }

  /** Returns a service's live tasks, or all its tasks if `all` is true. */
  tasks(service: string, all = false): Promise<readonly TaskView[]> {
    return this.cluster.coordinator.get(`/v1/services/${this.name}_${service}/tasks${all ? "?all=true" : ""}`);
  }

  /** Returns the IDs of a service's running containers by node, as listed by Docker. */
  async containers(
    service: string,
    nodes: readonly string[] = this.cluster.nodes,
  ): Promise<ReadonlyMap<string, readonly string[]>> {
    const found = new Map<string, readonly string[]>();
    for (const node of nodes) {
      const list = await this.cluster.lab.containers(node, `davit.service=${this.name}_${service}`);
      found.set(node, list.map((container) => container.Id).sort());
    }
    return found;
  }

  /** Waits until `nodes` together run `count` containers of a service. Returns the elapsed milliseconds. */
  untilRunning(
    service: string,
    count: number,
    timeoutMs: number,
    nodes: readonly string[] = this.cluster.nodes,
  ): Promise<number> {
    return waitUntil(`${count} containers of ${service} run`, timeoutMs, async () => {
      const lists = await this.containers(service, nodes);
      return [...lists.values()].flat().length === count;
    });
  }

  /**
   * Like `untilRunning`, but also waits until the coordinator lists these same containers as healthy, because commands
   * rely on its state.
   */
  untilHealthy(service: string, count: number, nodes: readonly string[] = this.cluster.nodes): Promise<number> {
    return waitUntil(`${count} containers of ${service} are known as healthy`, WAIT_MS, async () => {
      const ids = [...(await this.containers(service, nodes)).values()].flat();
      const known = (await this.tasks(service)).filter(
        ({ state, healthy, unseenSince }) => state === "running" && healthy === true && unseenSince === undefined,
      );
      return ids.length === count && ids.every((id) => known.some(({ containerId }) => containerId === id));
    });
  }

  /** Waits until a task's reason matches `words`. A retried task has no reason while an attempt is starting. */
  untilReason(service: string, words: RegExp): Promise<number> {
    return waitUntil(`a task of ${service} says ${words}`, WAIT_MS, async () =>
      (await this.tasks(service)).some(({ reason }) => words.test(reason)),
    );
  }

  async remove(): Promise<void> {
    await this.cluster.coordinator.must(["stack", "rm", this.name, "--volumes"]);
  }
}

/** Fetches a page from a task's own address, on the task's host, which bypasses load balancing. */
export async function fetchTaskPage(cluster: Cluster, { name, node, address }: TaskView, path = "/"): Promise<string> {
  if (node === undefined || address === undefined) throw new Error(`${name} has no node or address yet`);
  return await cluster.lab.on(node, `curl -sS --max-time 5 'http://${address}:8080${path}'`);
}

/** Fetches a page from a host's port, as an external client would. */
export async function fetchPage(cluster: Cluster, node: string, port: number, path = "/"): Promise<string> {
  const answer = await fetch(`http://${cluster.lab.ip(node)}:${port}${path}`, { signal: AbortSignal.timeout(3_000) });
  return await answer.text();
}
