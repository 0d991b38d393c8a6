// Tests the translation of a Swarm by what davit's own Compose loader reads from the written files.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { hashBytes } from "#compose-disk/read-file.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { secretUses } from "#core/model/access/secret.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import type { SwarmContainerSpec, SwarmServiceSpec } from "#docker-api/swarm-types.ts";
import { filesOf, findRefusals, loadImported } from "#swarm-import/files.ts";
import type { Swarm } from "#swarm-import/swarm.ts";
import { type ImportedStack, translateSwarm } from "#swarm-import/translate.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { initialState } from "#test/fakes/world-model.ts";
import { IMAGE, inStack, objectOf, swarmNetwork, swarmNode, swarmOf, swarmService } from "./example.ts";

const TOOLS = { hash: hashBytes, nextRunTime: createNextRunCalculator() };

/** Deploys in the order of the report: first the stacks with a stopped.yaml, then all. Secrets have no values here. */
function expectDeployable(imports: readonly ImportedStack[], stacks: readonly StackSpec[]): void {
  const state = initialState();
  const context = commandContext(1_000);
  const ordered = [...stacks.filter((_, at) => imports[at]?.stopped !== undefined), ...stacks];
  for (const stack of ordered.filter(({ services }) =>
    services.every(({ template }) => secretUses(template.container).length === 0),
  ))
    applyChanges(state, deployStack(stack)(state, context).changes);
}

/** Fails unless davit accepts all files without a warning. */
function imported(swarm: Swarm) {
  const translation = translateSwarm(swarm);
  const files = filesOf(translation);
  expect(findRefusals(translation, files, TOOLS)).toEqual([]);
  const stacks = translation.stacks.map(({ name }) => {
    const { stack, warnings } = loadImported(name, files, TOOLS);
    expect(warnings).toEqual([]);
    return stack ?? expect.fail(`${name} has problems`);
  });
  expectDeployable(translation.stacks, stacks);
  const differences = translation.differences.map(({ subject, text }) => `${subject}: ${text}`);
  return { ...translation, stacks, services: stacks.flatMap(({ services }) => services), differences };
}

function importedService(container: SwarmContainerSpec, spec: SwarmServiceSpec = {}, others: Partial<Swarm> = {}) {
  const { services, differences } = imported(swarmOf([swarmService("shop_web", container, spec)], others));
  return { spec: services[0] ?? expect.fail("no service"), differences };
}

test("the settings of a container arrive in davit's specification", () => {
  const { spec, differences } = importedService({
    Command: ["sh", "-c"],
    Args: ["exec app"],
    Env: ["A=b=c", "EMPTY="],
    Labels: { tier: "front" },
    Hostname: "web-{{.Task.Slot}}",
    Dir: "/app",
    User: "1000:1000",
    Groups: ["audio"],
    Init: true,
    ReadOnly: true,
    StopSignal: "SIGQUIT",
    StopGracePeriod: 1.5e9,
    Hosts: ["10.0.0.5 db db.old", "fd00::1 six"],
    DNSConfig: { Nameservers: ["10.0.0.2"], Search: ["example.org"] },
    Sysctls: { "net.core.somaxconn": "1024" },
    CapabilityAdd: ["CAP_NET_ADMIN"],
    Ulimits: [{ Name: "nofile", Soft: 100, Hard: 200 }],
    Privileges: { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: true },
    Healthcheck: { Test: ["CMD-SHELL", "test $A"], Interval: 2e9, Retries: 4 },
    Mounts: [
      { Type: "bind", Source: "/srv/a:b", Target: "/a", ReadOnly: true },
      { Type: "tmpfs", Target: "/tmp", TmpfsOptions: { SizeBytes: 1_048_576, Mode: 0o1777 } },
    ],
  });
  expect(differences).toEqual([]);
  const { container, health } = spec.template;
  expect(container).toMatchObject({
    image: IMAGE,
    entrypoint: ["sh", "-c"],
    command: ["exec app"],
    hostname: "web-{{.Task.Slot}}",
    workingDir: "/app",
    user: "1000:1000",
    groups: ["audio"],
    init: true,
    readOnly: true,
    stopSignal: "SIGQUIT",
    stopGraceMs: 1_500,
    runtime: { dns: ["10.0.0.2"], sysctls: { "net.core.somaxconn": "1024" }, securityOpt: ["no-new-privileges:true"] },
  });
  expect([container.env, container.labels]).toEqual([{ A: "b=c", EMPTY: "" }, { tier: "front" }]);
  expect(container.mounts).toEqual([
    { kind: "bind", source: "/srv/a:b", target: "/a", readOnly: true },
    { kind: "tmpfs", target: "/tmp", sizeBytes: 1_048_576, mode: 0o1777 },
  ]);
  expect(JSON.stringify(container.runtime)).toMatch(/^(?=.*db\.old)(?=.*fd00::1)(?=.*NET_ADMIN)(?=.*nofile)/);
  expect(health).toMatchObject({ intervalMs: 2_000, retries: 4 });
  expect(JSON.stringify(health.probe)).toContain("test $A");
});

test("replicas, placement, resources, policies and the ports that Swarm chose arrive in davit's specification", () => {
  const service = swarmService(
    "shop_web",
    {},
    {
      Labels: { team: "shop", "com.docker.stack.image": "web:v1" },
      Mode: { Replicated: { Replicas: 0 } },
      UpdateConfig: { Parallelism: 0, Delay: 3e9, FailureAction: "rollback", Order: "start-first" },
      EndpointSpec: { Ports: [{ TargetPort: 80 }] },
      TaskTemplate: {
        Placement: { Constraints: ["node.role==manager", "node.id != node2"], MaxReplicas: 2 },
        Resources: { Limits: { NanoCPUs: 2.5e8, MemoryBytes: 10_000_000 }, Reservations: { MemoryBytes: 8_388_608 } },
        RestartPolicy: { Condition: "on-failure", Delay: 5e9 },
        LogDriver: { Name: "syslog", Options: { tag: "{{.Name}}" } },
      },
    },
  );
  const Ports = [
    { Protocol: "tcp", TargetPort: 80, PublishedPort: 30_004, PublishMode: "ingress" },
    { Protocol: "udp", TargetPort: 53, PublishedPort: 53, PublishMode: "host" },
  ];
  const [spec] = imported(swarmOf([{ ...service, Endpoint: { Ports } }])).services;
  expect(spec?.labels).toEqual({ team: "shop" });
  expect(spec).toMatchObject({
    name: "shop_web",
    mode: { kind: "replicated", replicas: 0 },
    update: { parallelism: 0, delayMs: 3_000, failureAction: "rollback", order: "start-first" },
    template: {
      container: { logging: { driver: "syslog", options: { tag: "{{.Name}}" } } },
      placement: {
        constraints: [
          { attribute: "node.hostname", operator: "!=", value: "n2" },
          { attribute: "node.role", operator: "==", value: "manager" },
        ],
        maxPerNode: 2,
      },
      resources: { limits: { cpus: 0.25, memoryBytes: 10_000_000 }, reservations: { memoryBytes: 8_388_608 } },
      restart: { condition: "on-failure", delayMs: 5_000 },
      ports: [
        { target: 53, published: { from: 53 }, protocol: "udp", mode: "host" },
        { target: 80, published: { from: 30_004, to: 30_004 }, mode: "ingress" },
      ],
    },
  });
});

test("any text in variables, labels and arguments arrives unchanged", async () => {
  const piece = fc.oneof(
    fc.constantFrom(
      "$",
      "$$",
      "${A}",
      "${A:?x}",
      "$PWD",
      "\n",
      "\r",
      "\t",
      " ",
      "#",
      ": ",
      "'",
      '"',
      "\\",
      "~",
      "null",
    ),
    fc.constantFrom("TRUE", "no", "010", "1.10", "1e3", "0x1F", "2024-01-01", "<<", "*a", "&a", "!reset", "---", "="),
    fc.constantFrom("\u0085", "\u00a0", "\u2028", "\ufeff", "\u001b", "\u007f", "😀"),
    fc.string({ maxLength: 3 }),
  );
  const text = fc.array(piece, { maxLength: 4 }).map((pieces) => pieces.join(""));
  const name = fc.constantFrom("A", "a.b", "$A", "x-a", "on", "010", "constructor");
  await fc.assert(
    fc.property(name, text, (key, value) => {
      const labels = { [key]: value };
      const { spec } = importedService(
        { Env: [`${key}=${value}`], Labels: labels, Args: ["run", value] },
        { Labels: labels },
      );
      const { container } = spec.template;
      expect([container.env, container.labels, spec.labels]).toEqual([labels, labels, labels]);
      expect(container.command).toEqual(["run", value]);
    }),
    { numRuns: 60 },
  );
});

test("networks and volumes keep their names, and only one stack declares each", () => {
  const data = { Type: "volume", Source: "shop_data", Target: "/data" };
  const Networks = [{ Target: "net-shop_back", Aliases: ["db", "sql"] }, { Target: "net-public" }];
  const { stacks, services } = imported(
    swarmOf(
      [
        swarmService("backup_job", { Mounts: [{ ...data, ReadOnly: true }] }, { TaskTemplate: { Networks } }),
        swarmService(
          "shop_db",
          { Mounts: [{ ...data, VolumeOptions: { Labels: inStack("shop") } }] },
          { TaskTemplate: { Networks } },
        ),
      ],
      {
        networks: [
          swarmNetwork("shop_back", { Internal: true, Labels: { ...inStack("shop"), a: "b" } }),
          swarmNetwork("public"),
        ],
      },
    ),
  );
  expect(stacks).toMatchObject([
    { name: "shop", volumes: [{ name: "shop_data", external: false }] },
    { name: "backup", volumes: [{ name: "shop_data", external: true }] },
  ]);
  expect(stacks.map(({ networks }) => networks.filter(({ external }) => !external))).toMatchObject([
    [{ name: "shop_back", internal: true, labels: { a: "b" } }],
    [],
  ]);
  expect(services[0]?.template.networks).toEqual([
    { network: "public", aliases: [] },
    { network: "shop_back", aliases: ["sql"] },
  ]);
});

test("stacks that use each other's networks and volumes deploy in the order of the report", () => {
  const serviceOf = (own: string, other: string) => {
    const Mounts = [
      { Type: "volume", Source: `${own}_data`, Target: "/own", VolumeOptions: { Labels: inStack(own) } },
      { Type: "volume", Source: `${other}_data`, Target: "/other" },
    ];
    return swarmService(
      `${own}_app`,
      { Mounts },
      { TaskTemplate: { Networks: [{ Target: "a_net" }, { Target: "b_net" }] } },
    );
  };
  const networks = ["a", "b"].map((stack) => swarmNetwork(`${stack}_net`, { Internal: true, Labels: inStack(stack) }));
  const [first] = imported(swarmOf([serviceOf("a", "b"), serviceOf("b", "a")], { networks })).stacks;
  expect(first?.networks.map(({ internal }) => internal)).toEqual([true, true]);
  expect(translateSwarm(swarmOf([serviceOf("a", "b"), serviceOf("b", "a")], { networks })).differences).toContainEqual({
    subject: "network b_net",
    text: "the stack a now declares it instead of b, because a is deployed first",
  });
  expect(first?.volumes).toMatchObject([
    { name: "a_data", external: false },
    { name: "b_data", external: true },
  ]);
});

test("a stack keeps its network although a stack with an earlier name uses that network too", () => {
  const services = ["a_app", "b_app"].map((name) =>
    swarmService(name, {}, { TaskTemplate: { Networks: [{ Target: "b_net" }] } }),
  );
  const networks = [swarmNetwork("b_net", { Internal: true, Labels: inStack("b") })];
  expect(imported(swarmOf(services, { networks })).stacks).toMatchObject([
    { name: "b", networks: [{ name: "b_net", external: false }] },
    { name: "a" },
  ]);
});

test("services without a network stay apart, and the network 'host' becomes the network mode", () => {
  const onHost = swarmService("agent", {}, { TaskTemplate: { Networks: [{ Target: "net-host" }] } });
  const networks = [swarmNetwork("host", { Driver: "host" })];
  const { services } = imported(swarmOf([swarmService("a"), swarmService("b"), onHost], { networks }));
  expect(
    services.map(({ name, template }) => [name, template.container.networkMode ?? template.networks[0]?.network]),
  ).toEqual([
    ["standalone_a", "standalone_only-a"],
    ["standalone_agent", "host"],
    ["standalone_b", "standalone_only-b"],
  ]);
});

test("names that davit or a folder cannot have are changed, and the old name of a service still resolves", () => {
  const spec = { TaskTemplate: { Networks: [{ Target: "public" }] } };
  const names = ["My.Shop_Web", "My.Shop_web", "secrets_x-ray", "../up_a"];
  const { services, differences } = imported(
    swarmOf(
      names.map((name) => swarmService(name, {}, spec)),
      { networks: [swarmNetwork("public")] },
    ),
  );
  expect(services.map(({ name }) => name)).toEqual(["up_a", "my_shop_web", "my_shop_web-2", "secrets-2_x_ray"]);
  expect(services[1]?.template.networks[0]?.aliases).toContain("my.shop_web");
  expect(differences).toHaveLength(4);
});

test("a stack declares its own secrets and configs, and refers to shared secrets as external", () => {
  const secretOf = (name: string, Name: string) => ({
    SecretName: name,
    File: { Name, UID: "0", GID: "0", Mode: 0o444 },
  });
  const Configs = [{ ConfigName: "shop_site", File: { Name: "/etc/site", UID: "33", GID: "0", Mode: 0o440 } }];
  const Data = Buffer.from([0, 255, 36]).toString("base64");
  const { stacks, services, sharedSecrets } = imported(
    swarmOf(
      [swarmService("shop_web", { Secrets: [secretOf("shop_db", "db"), secretOf("key", "/etc/key")], Configs })],
      {
        secrets: [
          { ...objectOf("s1"), Spec: { Name: "shop_db", Labels: inStack("shop") } },
          { ...objectOf("s2"), Spec: { Name: "key" } },
        ],
        configs: [{ ...objectOf("c1"), Spec: { Name: "shop_site", Data } }],
      },
    ),
  );
  expect(sharedSecrets).toEqual(["key"]);
  expect(stacks[0]?.configs).toMatchObject([{ data: Data }]);
  expect(services[0]?.template.container.mounts).toMatchObject([
    { kind: "secret", secret: "key", target: "/etc/key" },
    { kind: "config", target: "/etc/site", uid: 33, mode: 0o440 },
    { kind: "secret", secret: "shop_db", target: "/run/secrets/db" },
  ]);
});

test("a volume with the slot in its name becomes a volume for each replica", () => {
  const VolumeOptions = { Labels: inStack("shop") };
  const { spec } = importedService({
    Mounts: [{ Type: "volume", Source: "data-{{.Task.Slot}}", Target: "/d", VolumeOptions }],
  });
  expect(spec.template.container.mounts).toMatchObject([{ volume: "data", perReplica: true }]);
});

test("a job keeps its completions and concurrency, and the report says that it runs again", () => {
  const { spec, differences } = importedService(
    {},
    {
      Mode: { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 5 } },
      TaskTemplate: { RestartPolicy: { Condition: "any" } },
    },
  );
  expect(spec.mode).toEqual({ kind: "replicated-job", completions: 5, concurrency: 2 });
  expect(differences.join()).toContain("runs again");
});

test("the platforms of an image become a constraint only if they exclude a node", () => {
  const spec = { TaskTemplate: { Placement: { Platforms: [{ OS: "linux", Architecture: "amd64" }] } } };
  const constraintsOn = (architecture: string) =>
    importedService({}, spec, { nodes: [swarmNode(1), swarmNode(2, {}, architecture)] }).spec.template.placement
      .constraints;
  expect(constraintsOn("x86_64")).toEqual([]);
  expect(constraintsOn("aarch64")).toEqual([{ attribute: "node.platform.arch", operator: "in", value: "amd64" }]);
});

test.each<[string, object, object]>([
  ["ContainerSpec.Future is left out", { Future: { On: true } }, {}],
  ["Spec.Future is left out", {}, { Future: 1 }],
  ["Privileges.CredentialSpec is left out", { Privileges: { CredentialSpec: { File: "a" } } }, {}],
  ["Resources.SwapBytes is left out", {}, { TaskTemplate: { Resources: { SwapBytes: 1 } } }],
  ["no digest for web:v1", { Image: "web:v1" }, {}],
  ["the variable 'HOME' is left out", { Env: ["HOME"] }, {}],
  ["does not fill in {{.Service.Labels}}", { Env: ["A={{.Service.Labels}} {{.Node.ID}}"] }, {}],
  ["no mounts of type 'cluster'", { Mounts: [{ Type: "cluster", Target: "/c" }] }, {}],
  ["has no name. It starts empty", { Mounts: [{ Type: "volume", Target: "/c" }] }, {}],
  ["That Docker is in no Swarm", { Mounts: [{ Source: "/var/run/docker.sock", Target: "/s" }] }, {}],
  ["the config gone is left out", { Configs: [{ ConfigName: "gone", File: {} }] }, {}],
  ["9/sctp is left out", {}, { EndpointSpec: { Ports: [{ Protocol: "sctp", TargetPort: 9 }] } }],
  ["the network gone is left out", {}, { TaskTemplate: { Networks: [{ Target: "gone" }] } }],
  ["names no node of the Swarm", {}, { TaskTemplate: { Placement: { Constraints: ["node.id == gone"] } } }],
  ["Swarm gives up", {}, { TaskTemplate: { RestartPolicy: { MaxAttempts: 3 } } }],
  ["x-davit.ingress", {}, { Labels: { "traefik.enable": "true" } }],
])("a setting that does not arrive is listed: %s", (expected, container, spec) => {
  const { differences } = translateSwarm(swarmOf([swarmService("shop_web", container, spec)]));
  expect(differences).toEqual([{ subject: "shop_web", text: expect.stringContaining(expected) }]);
});

test("networks, secrets and configs that no service uses are listed", () => {
  const { differences } = importedService(
    {},
    {},
    {
      networks: [
        swarmNetwork("old"),
        swarmNetwork("ingress", { Ingress: true }),
        swarmNetwork("bridge", { Driver: "bridge" }),
      ],
      secrets: [{ ...objectOf("s"), Spec: { Name: "key" } }],
      configs: [{ ...objectOf("c"), Spec: { Name: "site" } }],
    },
  );
  expect(differences.map((text) => text.split(":")[0])).toEqual(["network old", "secret key", "config site"]);
});
