// Connects the Docker API to a test coordinator, and builds requests in the form in which the docker CLI sends them.

import { expect } from "vitest";
import type { DavitClient } from "#client/types.ts";
import { createDockerApi } from "#docker-api/api.ts";
import type { Timers } from "#docker-api/cluster-reader.ts";
import type { SwarmContainerSpec, SwarmService, SwarmServiceSpec } from "#docker-api/swarm-types.ts";
import { serve, type Serving } from "#test/api/serving.ts";

const NO_DELAYS: Timers = {
  nowMs: () => Date.now(),
  setTimer: (_delayMs, run) => (queueMicrotask(run), () => undefined),
};

export class DockerClient {
  readonly #answer;
  readonly #prefix: string;

  constructor(client: DavitClient, version = "1.50", timers = NO_DELAYS) {
    this.#answer = createDockerApi({ client, ...timers, randomName: () => "abc" });
    this.#prefix = `http://docker/v${version}`;
  }

  /** `route` is a method and a path. A string is sent as it is, and other bodies as JSON. */
  send(route: string, body?: unknown, headers: Record<string, string> = {}): Promise<Response> {
    const [method = "", path = ""] = route.split(/ (.*)/s);
    const content = body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) };
    return this.#answer(new Request(this.#prefix + path, { method, headers, ...content }));
  }

  /** Fails the test unless the request succeeds. */
  async call<Value = unknown>(route: string, body?: unknown): Promise<Value> {
    const response = await this.send(route, body);
    const text = await response.text();
    if (!response.ok) expect.fail(`${route}: ${response.status} ${text}`);
    return (text === "" ? undefined : JSON.parse(text)) as Value;
  }

  /** Returns the status and the message of an error. */
  async refusal(route: string, body?: unknown, headers: Record<string, string> = {}): Promise<string> {
    const response = await this.send(route, body, headers);
    return `${response.status} ${((await response.json()) as { message?: string }).message}`;
  }

  list<Item>(path: string, filters: Record<string, readonly string[]>): Promise<readonly Item[]> {
    return this.call(`GET ${path}?filters=${encodeURIComponent(JSON.stringify(filters))}`);
  }

  service(name: string): Promise<SwarmService> {
    return this.call(`GET /services/${name}`);
  }

  /** Reads a service and sends it back with a change, as `docker service update` does. */
  async update(name: string, change: (spec: SwarmServiceSpec) => SwarmServiceSpec, query = ""): Promise<unknown> {
    const { ID, Version, Spec } = await this.service(name);
    return await this.call(`POST /services/${ID}/update?version=${Version.Index}${query}`, change(Spec));
  }
}

export async function serveDocker(): Promise<Serving & { readonly docker: DockerClient }> {
  const serving = await serve();
  serving.backend.model.node("n1");
  return { ...serving, docker: new DockerClient(serving.client) };
}

export function stackLabel(stack: string): Record<string, string> {
  return { "com.docker.stack.namespace": stack };
}

/** The request of `docker service create --name NAME IMAGE`, with more fields. */
export function plainService(Name: string, container: SwarmContainerSpec = {}, more: SwarmServiceSpec = {}) {
  return {
    Name,
    Labels: {},
    Mode: { Replicated: {} },
    EndpointSpec: { Mode: "vip" },
    ...more,
    TaskTemplate: {
      ContainerSpec: { Image: "web:v1", Init: false, DNSConfig: {}, ...container },
      Resources: { Limits: {}, Reservations: {} },
      Placement: {},
      ForceUpdate: 0,
      ...more.TaskTemplate,
    },
  } satisfies SwarmServiceSpec;
}

export function withContainer(spec: SwarmServiceSpec, change: SwarmContainerSpec): SwarmServiceSpec {
  const { TaskTemplate } = spec;
  return { ...spec, TaskTemplate: { ...TaskTemplate, ContainerSpec: { ...TaskTemplate?.ContainerSpec, ...change } } };
}

/** The service that `docker stack deploy` sends for a file with most keys. */
export function stackService(stack: string, ids: { readonly secret: string; readonly config: string }) {
  const file = { UID: "0", GID: "0", Mode: 292 };
  return {
    Name: `${stack}_web`,
    Labels: { "com.docker.stack.image": "web:v1", ...stackLabel(stack), tier: "front" },
    TaskTemplate: {
      ContainerSpec: {
        Image: "web:v1",
        Labels: stackLabel(stack),
        Args: ["serve", "--fast"],
        Env: ["A=1", "B=x=y"],
        Hosts: ["10.1.1.1 db"],
        Privileges: { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: false },
        Mounts: [
          { Type: "volume", Source: `${stack}_data`, Target: "/data", VolumeOptions: { Labels: stackLabel(stack) } },
        ],
        Healthcheck: { Test: ["CMD", "true"], Interval: 1e9 },
        Secrets: [{ File: { Name: "key", ...file }, SecretID: ids.secret, SecretName: `${stack}_key` }],
        Configs: [{ File: { Name: "/site.conf", ...file }, ConfigID: ids.config, ConfigName: `${stack}_site` }],
      },
      Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 67_108_864 }, Reservations: { MemoryBytes: 8_388_608 } },
      RestartPolicy: { Condition: "on-failure", Delay: 1e9, MaxAttempts: 3, Window: 1e10 },
      Placement: {
        Constraints: ["node.hostname != n9"],
        Preferences: [{ Spread: { SpreadDescriptor: "node.labels.zone" } }],
        MaxReplicas: 2,
      },
      Networks: [{ Target: `${stack}_default`, Aliases: ["web"] }],
      ForceUpdate: 0,
    },
    Mode: { Replicated: { Replicas: 1 } },
    UpdateConfig: { Parallelism: 1, Delay: 1e9, FailureAction: "rollback", Monitor: 2e9, MaxFailureRatio: 0.1 },
    EndpointSpec: {},
  } satisfies SwarmServiceSpec;
}

/** Makes the requests of `docker stack deploy` for a stack with a network, a secret, a config and one service. */
export async function deployStack(docker: DockerClient, stack: string, data = { secret: "one", config: "one" }) {
  const Labels = stackLabel(stack);
  const filters = { label: [`com.docker.stack.namespace=${stack}`] };
  if ((await docker.list("/networks", filters)).length === 0)
    await docker.call("POST /networks/create", { Name: `${stack}_default`, Driver: "overlay", IPAM: null, Labels });
  const store = async (path: string, Name: string, text: string): Promise<string> => {
    const spec = { Name, Labels, Data: btoa(text) };
    const response = await docker.send(`GET ${path}/${Name}`);
    if (response.status === 404) return (await docker.call<{ ID: string }>(`POST ${path}/create`, spec)).ID;
    const { ID, Version } = (await response.json()) as SwarmService;
    await docker.call(`POST ${path}/${ID}/update?version=${Version.Index}`, spec);
    return ID;
  };
  const secret = await store("/secrets", `${stack}_key`, data.secret);
  const spec = stackService(stack, { secret, config: await store("/configs", `${stack}_site`, data.config) });
  if ((await docker.list("/services", filters)).length === 0) await docker.call("POST /services/create", spec);
  else await docker.update(spec.Name, () => spec);
  return spec;
}
