// Tests the parts of the Kubernetes export that the golden files do not cover: jobs, settings that Compose files cannot
// express yet, ConfigMap size limits, and invalid export options.

import { describe, expect, test } from "vitest";
import type { JobSpec } from "#core/model/services/job.ts";
import type { PlacementSpec, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import type { ExportOptions, Manifest } from "#kubernetes/base/manifest.ts";
import { exportStack } from "#kubernetes/export.ts";
import { networkOf, serviceOf, type ServiceChanges, stackOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import { OPTIONS } from "./full-stack.ts";
import { ruleFaults } from "./rules.ts";
import { schemaFaults } from "./schemas.ts";

function exported(stack: StackSpec, options: Partial<ExportOptions> = {}) {
  const result = exportStack(stack, { ...OPTIONS, ...options });
  expect([...result.manifests.flatMap(schemaFaults), ...ruleFaults(result.manifests)]).toEqual([]);
  return { ...result, said: result.notes.map(({ at, message }) => `${at}: ${message}`) };
}

function service(
  name: string,
  changes: ServiceChanges = {},
  more: Partial<ServiceSpec["template"]["container"]> = {},
): ServiceSpec {
  const spec = serviceOf("shop", name, changes);
  return { ...spec, template: { ...spec.template, container: { ...spec.template.container, ...more } } };
}

function findManifest(manifests: readonly Manifest[], title: string): Manifest {
  const manifest = manifests.find(({ kind, metadata }) => `${kind} ${metadata.name}` === title);
  if (manifest === undefined)
    throw new Error(`there is no ${title} in ${manifests.map(({ kind }) => kind).join(", ")}`);
  return manifest;
}

describe("jobs", () => {
  const restart = { condition: "on-failure", delayMs: 1_000, maxAttempts: 4, windowMs: 0 } as const;

  test("a job is exported as a Kubernetes Job with its completions, parallelism and backoff limit", () => {
    const mode = { kind: "replicated-job", completions: 6, concurrency: 2 } as const;
    const { manifests, notes } = exported(stackOf("shop", [service("import", { mode, template: { restart } })]));
    expect(notes).toEqual([]);
    expect(findManifest(manifests, "Job import")["spec"]).toMatchObject({
      completions: 6,
      parallelism: 2,
      backoffLimit: 4,
      template: { spec: { restartPolicy: "OnFailure" } },
    });
  });

  test("an exported job gets backoffLimit 0 if it is never restarted, and the largest backoffLimit if its attempts are unlimited", () => {
    const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
    const job = (changes: Partial<typeof restart> | { readonly condition: "none" }) =>
      findManifest(
        exported(stackOf("shop", [service("one", { mode, template: { restart: { ...restart, ...changes } } })]))
          .manifests,
        "Job one",
      )["spec"];
    expect(job({ condition: "none" })).toMatchObject({
      backoffLimit: 0,
      template: { spec: { restartPolicy: "Never" } },
    });
    expect(
      exported(stackOf("shop", [service("one", { mode, template: { restart: { ...restart, maxAttempts: 0 } } })]))
        .manifests[0],
    ).toMatchObject({
      spec: { backoffLimit: 2_147_483_647 },
    });
  });

  test("a global job is exported as a Job that runs once, with a note", () => {
    const { manifests, said } = exported(
      stackOf("shop", [service("sweep", { mode: { kind: "global-job" }, template: { restart } })]),
    );
    expect(findManifest(manifests, "Job sweep")["spec"]).toMatchObject({ completions: 1, parallelism: 1 });
    expect(said).toEqual([
      "sweep: deploy.mode: Kubernetes has no job that runs once on every node: this one runs once",
    ]);
  });
});

describe("schedules", () => {
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const restart = { condition: "on-failure", delayMs: 1_000, maxAttempts: 2, windowMs: 0 } as const;
  const asked = { after: [], overlap: "forbid", startingDeadlineMs: 600_000, timeoutMs: 90_500, keptRuns: 4 } as const;
  const scheduled = (cron: string, job: Partial<JobSpec> = {}) => {
    const schedule = { cron, timezone: "Europe/Vienna" };
    return exported(
      stackOf("shop", [{ ...service("backup", { mode, template: { restart } }), job: { ...asked, schedule, ...job } }]),
    );
  };

  test("a scheduled job is exported as a CronJob with its time zone", () => {
    const { manifests, notes } = scheduled("30 4 * * MON-FRI");
    expect(notes).toEqual([]);
    expect(findManifest(manifests, "CronJob backup")["spec"]).toMatchObject({
      schedule: "30 4 * * MON-FRI",
      timeZone: "Europe/Vienna",
      concurrencyPolicy: "Forbid",
      startingDeadlineSeconds: 600,
      successfulJobsHistoryLimit: 4,
      failedJobsHistoryLimit: 4,
      jobTemplate: {
        spec: { backoffLimit: 2, activeDeadlineSeconds: 91, template: { spec: { restartPolicy: "OnFailure" } } },
      },
    });
  });

  test.each([
    ["7", "0"],
    ["MON-SUN", "1,2,3,4,5,6,0"],
    ["1,5-7", "1,5,6,0"],
    ["0-7", "0,1,2,3,4,5,6"],
    ["1-7/2", "1,3,5,0"],
    ["SUN", "SUN"],
    ["SUN-TUE", "SUN-TUE"],
  ])(
    "the cron weekday field %s is exported as %s, because Kubernetes accepts only 0, not 7, as the number for Sunday",
    (weekdays, expected) => {
      const { manifests } = scheduled(`0 3 * * ${weekdays}`);
      expect(findManifest(manifests, "CronJob backup")["spec"]).toMatchObject({ schedule: `0 3 * * ${expected}` });
    },
  );

  test.each([
    ["europe/berlin", { timeZone: "Europe/Berlin" }],
    ["+02:00", { timeZone: "Etc/GMT-2" }],
    ["+05:30", { suspend: true }],
  ])(
    "the Kubernetes export writes the time zone %s under its IANA name, or suspends the CronJob if there is no such name",
    (timezone, expected) => {
      const { manifests } = scheduled("", { schedule: { cron: "0 3 * * *", timezone } });
      expect(findManifest(manifests, "CronJob backup")["spec"]).toMatchObject(expected);
    },
  );

  test("an exported CronJob omits the schedule's seconds, and is suspended if Kubernetes cannot parse the schedule; the export notes both", () => {
    const late = scheduled("15 0 3 * * *");
    expect(findManifest(late.manifests, "CronJob backup")["spec"]).toMatchObject({ schedule: "0 3 * * *" });
    expect(late.said).toEqual([
      "backup: x-davit.schedule: '15 0 3 * * *': Kubernetes has no seconds: it runs at the full minute",
    ]);
    for (const cron of ["0 3 L * *", "0 3 15W * *", "0 3 * * 5#2", "0 3 * * 5L"]) {
      const { manifests, said } = scheduled(cron);
      expect(findManifest(manifests, "CronJob backup")["spec"]).toMatchObject({ suspend: true });
      expect(said).toHaveLength(1);
    }
    expect(scheduled("0 3 * JUL WED").notes).toEqual([]);
  });

  test("a job that should run after other jobs is exported as a Job that runs immediately, with a note", () => {
    const spec = { ...service("load", { mode, template: { restart } }), job: { ...asked, after: ["shop_fetch"] } };
    const { manifests, said } = exported(stackOf("shop", [spec]));
    expect(findManifest(manifests, "Job load")["spec"]).toMatchObject({ activeDeadlineSeconds: 91 });
    expect(said).toEqual([
      "load: x-davit.after: shop_fetch: Kubernetes cannot run a job after others: it runs at once",
    ]);
  });
});

describe("placement", () => {
  const placed = (placement: Partial<PlacementSpec>) => {
    const web = service("web");
    const template = { ...web.template, placement: { ...web.template.placement, ...placement } };
    return exported(stackOf("shop", [{ ...web, template }, service("db")]));
  };
  const podOf = (manifests: readonly Manifest[]) =>
    (
      findManifest(manifests, "Deployment web") as unknown as {
        readonly spec: { readonly template: { readonly spec: Manifest } };
      }
    ).spec.template.spec;

  test.each([
    ["in", "n1, n2", { operator: "In", values: ["n1", "n2"] }],
    ["notin", "n1, n2", { operator: "NotIn", values: ["n1", "n2"] }],
    ["exists", "", { operator: "Exists" }],
    ["!exists", "", { operator: "DoesNotExist" }],
    ["<", "500", { operator: "Lt", values: ["500"] }],
    ["<=", "500", { operator: "Lt", values: ["501"] }],
    [">", "500", { operator: "Gt", values: ["500"] }],
    [">=", "500", { operator: "Gt", values: ["499"] }],
  ] as const)(
    "the constraint operator %s is exported as a Kubernetes node affinity operator",
    (operator, value, requirement) => {
      const { manifests, notes } = placed({ constraints: [{ attribute: "node.labels.size", operator, value }] });
      expect(notes).toEqual([]);
      expect(JSON.stringify(podOf(manifests)["affinity"])).toContain(JSON.stringify([{ key: "size", ...requirement }]));
    },
  );

  test.each([
    ["==", "web-*"],
    [">", "1.5"],
    ["in", "a b, c"],
  ] as const)(
    "the constraint %s %s, which Kubernetes labels cannot express, is left out of the export with a note",
    (operator, value) => {
      const { manifests, said } = placed({ constraints: [{ attribute: "node.labels.size", operator, value }] });
      expect(podOf(manifests)["affinity"]).toBeUndefined();
      expect(said).toEqual([
        `web: deploy.placement.constraints: 'node.labels.size ${operator} ${value}' cannot be checked in Kubernetes`,
      ]);
    },
  );

  test("affinity and anti_affinity are exported as pod affinity rules", () => {
    const { manifests, said } = placed({
      affinity: [{ service: "shop_db", required: true }],
      antiAffinity: [
        { service: "shop_web", required: false },
        { service: "other_web", required: true },
      ],
    });
    const matchLabels = { "app.kubernetes.io/name": "db", "app.kubernetes.io/part-of": "shop" };
    expect(podOf(manifests)["affinity"]).toMatchObject({
      podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector: { matchLabels } }] },
      podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100 }] },
    });
    expect(said).toEqual(["web: x-davit.anti_affinity: other_web (required) is not in this stack"]);
  });

  test("a service's priority is exported as a PriorityClass, which preempts only if the service does", () => {
    const { manifests } = placed({ priority: 7 });
    expect(findManifest(manifests, "PriorityClass shop-priority-7")).toMatchObject({
      value: 7,
      preemptionPolicy: "Never",
    });
    expect(podOf(manifests)["priorityClassName"]).toBe("shop-priority-7");
    const preempting = placed({ priority: 7, preempt: true }).manifests;
    expect(findManifest(preempting, "PriorityClass shop-priority-7-preempting")).toMatchObject({
      preemptionPolicy: "PreemptLowerPriority",
    });
  });
});

describe("networks", () => {
  const on = (...names: string[]) => ({ networks: names.map((name) => ({ network: `shop_${name}`, aliases: [] })) });
  const internal = { ...networkOf("shop", "back"), internal: true };
  const stack = stackOf(
    "shop",
    [
      service("web", { template: on("front", "back") }),
      service("db", { template: on("back") }),
      service("ads", { template: on("front") }),
    ],
    [networkOf("shop", "front"), internal],
  );

  test("a Kubernetes export without network policies warns that services and internal networks are not isolated", () => {
    const { manifests, said } = exported(stack);
    expect(manifests.filter(({ kind }) => kind === "NetworkPolicy")).toEqual([]);
    expect(said).toEqual([
      "networks.back: internal: in Kubernetes, the services on this network can connect to everything",
      "networks: services without a common network can connect to each other",
    ]);
  });

  test("exported network policies open the port of a route in `x-davit.ingress`", () => {
    const web = service("web", { template: on("front") });
    const ingress = [{ host: "a.example.org", path: "/", port: 8123, tls: "off" } as const];
    const routed = stackOf("shop", [{ ...web, ingress }], [networkOf("shop", "front")]);
    const { manifests } = exported(routed, { networkPolicies: true });
    expect(JSON.stringify(manifests.filter(({ kind }) => kind === "NetworkPolicy"))).toContain('"port":8123');
  });

  test("with exported network policies, a service that is only on internal networks can reach nothing but DNS and the members of those networks", () => {
    const { manifests, notes } = exported(stack, { networkPolicies: true });
    expect(notes).toEqual([]);
    const policies = manifests.filter(({ kind }) => kind === "NetworkPolicy").map(({ metadata }) => metadata.name);
    expect(policies).toEqual(["internal-db", "network-back", "network-front"]);
    expect(JSON.stringify(findManifest(manifests, "NetworkPolicy internal-db")["spec"])).toContain(
      '"values":["db","web"]',
    );
  });
});

describe("volumes", () => {
  test("a volume of a global service is exported as a hostPath directory on each node", () => {
    const { manifests, said } = exported(
      stackOf("shop", [service("logs", { mode: { kind: "global" }, volume: "shop_logs" })]),
    );
    expect(findManifest(manifests, "DaemonSet logs")["spec"]).toMatchObject({
      template: {
        spec: {
          volumes: [
            { name: "logs", hostPath: { path: "/var/lib/davit/volumes/shop_logs", type: "DirectoryOrCreate" } },
          ],
        },
      },
    });
    expect(said).toHaveLength(1);
  });

  test("in a Kubernetes export, pods that share a volume are kept on one node, and a volume's only writer becomes a StatefulSet", () => {
    const mounts = [{ kind: "volume", volume: "shop_db", target: "/db", readOnly: true }] as const;
    const writer = service("db", { replicas: 1, volume: "shop_db" });
    const reader = service("backup", { replicas: 1 }, { mounts });
    const { manifests } = exported(stackOf("shop", [writer, reader]));
    expect(findManifest(manifests, "PersistentVolumeClaim db")["spec"]).toMatchObject({
      accessModes: ["ReadWriteOnce"],
    });
    for (const title of ["StatefulSet db", "Deployment backup"])
      expect(JSON.stringify(findManifest(manifests, title))).toContain('"podAffinity"');
  });

  test("a per-replica volume is exported as a volume claim template of a StatefulSet", () => {
    const db = withPerReplicaVolumes(service("db", { replicas: 3, volume: "shop_data" }));
    const { manifests, said } = exported(stackOf("shop", [db]));
    expect(findManifest(manifests, "StatefulSet db")["spec"]).toMatchObject({
      replicas: 3,
      podManagementPolicy: "Parallel",
      volumeClaimTemplates: [{ metadata: { name: "data" }, spec: { accessModes: ["ReadWriteOnce"] } }],
    });
    expect(manifests.map(({ kind }) => kind)).not.toContain("PersistentVolumeClaim");
    const backup = withPerReplicaVolumes(service("backup", { replicas: 3, volume: "shop_data" }));
    expect(said.join()).not.toContain("x-davit.per_replica");
    expect(exported(stackOf("shop", [db, backup])).said.join()).toContain(
      "db and backup share the data of each replica",
    );
  });

  test("when a global service shares a volume with other services, the volume is exported as a ReadWriteMany claim", () => {
    const everywhere = service("agent", { mode: { kind: "global" }, volume: "shop_data" });
    const { manifests, said } = exported(stackOf("shop", [everywhere, service("web", { volume: "shop_data" })]));
    expect(findManifest(manifests, "PersistentVolumeClaim data")["spec"]).toMatchObject({
      accessModes: ["ReadWriteMany"],
    });
    expect(said).toContain("volumes.data: access: pods on every node mount it: the claim needs ReadWriteMany");
    expect(JSON.stringify(manifests)).not.toContain("podAffinity");
  });

  test("when a service is exported as a StatefulSet, its hostname is dropped with a note", () => {
    const stack = stackOf("shop", [service("queue", { replicas: 1, volume: "shop_queue" }, { hostname: "rabbit" })]);
    const { manifests, said } = exported(stack);
    expect(JSON.stringify(findManifest(manifests, "StatefulSet queue"))).not.toContain("rabbit");
    expect(said).toContain("queue: hostname: 'rabbit': the pod of a StatefulSet is called queue-0");
  });

  test("shared mount propagation is exported only for privileged services", () => {
    const mounts = [{ kind: "bind", source: "/mnt", target: "/mnt", readOnly: false, propagation: "rshared" }] as const;
    const text = (privileged: boolean) =>
      JSON.stringify(exported(stackOf("shop", [service("fs", {}, { mounts, runtime: { privileged } })])));
    expect(text(true)).toContain("Bidirectional");
    expect(text(false)).not.toContain("Bidirectional");
  });
});

describe("placeholders", () => {
  test("template placeholders in environment values are exported as downward API references where Kubernetes has an equivalent, and otherwise produce a note", () => {
    const env = {
      ALONE: "{{.Node.Hostname}}",
      OTHER: "{{ range .Items }} {{.Title}}",
      PRICE: "$${{.Task.Name}} ({{.Task.Name}})",
      TEXT: "$(X) {{.Service.Name}}.{{ .Task.Name }}.{{.Task.Slot}}",
    };
    const { manifests, said } = exported(stackOf("shop", [service("web", { env })]));
    expect(findManifest(manifests, "Deployment web")["spec"]).toMatchObject({
      template: {
        spec: {
          containers: [
            {
              env: [
                { name: "DAVIT_TASK_NAME", valueFrom: { fieldRef: { fieldPath: "metadata.name" } } },
                { name: "ALONE", valueFrom: { fieldRef: { fieldPath: "spec.nodeName" } } },
                { name: "OTHER", value: "{{ range .Items }} {{.Title}}" },
                { name: "PRICE", value: "$$$$$(DAVIT_TASK_NAME) ($(DAVIT_TASK_NAME))" },
                { name: "TEXT", value: "$$(X) shop_web.$(DAVIT_TASK_NAME).{{.Task.Slot}}" },
              ],
            },
          ],
        },
      },
    });
    expect(said).toEqual(["web: environment: TEXT: {{.Task.Slot}} is not filled in"]);
  });

  test("the Kubernetes export leaves template placeholders in a Secret or a host path unchanged, and adds a note about them", () => {
    const mounts = [{ kind: "bind", source: "/data/{{.Node.Hostname}}", target: "/data", readOnly: false }] as const;
    const stack = stackOf("shop", [
      service("web", { env: { TOKEN: "{{.Task.Name}}" } }, { mounts, env: { TOKEN: "{{.Task.Name}}" } }),
    ]);
    expect(exported(stack, { secretEnv: ["TOKEN"] }).said).toEqual([
      "web: volumes: /data/{{.Node.Hostname}}: placeholders in the path are not replaced",
      "web: environment: TOKEN: {{.Task.Name}} is not filled in",
    ]);
  });
});

describe("configs", () => {
  function withConfig(bytes: Uint8Array): StackSpec {
    const mounts = [{ kind: "config", config: "ab12cd34ef", name: "./big.bin", target: "/big", mode: 0o444 }] as const;
    const configs = [{ id: "ab12cd34ef", data: Buffer.from(bytes).toString("base64") }];
    return { ...stackOf("shop", [service("web", {}, { mounts })]), configs };
  }

  test("the Kubernetes export adds a note with the size of a config that is too large for kubectl apply or for a ConfigMap", () => {
    expect(exported(withConfig(new Uint8Array(300_000))).said).toEqual([
      "configs.big.bin: size: 300000 bytes are too large for a plain kubectl apply",
    ]);
    expect(exported(withConfig(new Uint8Array(1_100_000))).said).toEqual([
      "configs.big.bin: size: 1100000 bytes are too large for a ConfigMap (1 MiB)",
    ]);
  });

  test("a text config is exported byte for byte, including carriage returns, and a binary config as base64", () => {
    const map = (bytes: Uint8Array) =>
      findManifest(exported(withConfig(bytes)).manifests, "ConfigMap big-bin-ab12cd34");
    expect(map(new TextEncoder().encode("a\r\n\tb\n"))["data"]).toEqual({ "big.bin": "a\r\n\tb\n" });
    expect(map(Uint8Array.of(0xff, 0x00))["binaryData"]).toEqual({ "big.bin": "/wA=" });
  });
});

describe("export options", () => {
  const ports = [
    { target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "ingress" },
    { target: 81, published: { from: 81, to: 81 }, protocol: "tcp", mode: "ingress" },
  ] as const;
  const stack = stackOf("shop", [service("web", { template: { ports } })]);

  test.each([
    ["a service that is not there", { host: "a.example.org", service: "wep", port: 80 }, "there is no service 'wep'"],
    ["a host that is none", { host: "A example", service: "web", port: 80 }, "it is not a valid host name"],
    [
      "one port among several that is not named",
      { host: "a.example.org", service: "web" },
      "does not have exactly one known TCP port",
    ],
  ])("the Kubernetes export rejects an Ingress for %s", (_, route, reason) => {
    expect(() => exportStack(stack, { ...OPTIONS, ingress: [route] })).toThrow(reason);
  });

  test("the Kubernetes export rejects an Ingress host that is listed twice", () => {
    const route = { host: "a.example.org", service: "web", port: 80 };
    expect(() => exportStack(stack, { ...OPTIONS, ingress: [route, route] })).toThrow("it is listed twice");
  });

  test("when an exported Ingress routes to a port, no LoadBalancer Service publishes that port as well", () => {
    const { manifests } = exported(stack, { ingress: [{ host: "a.example.org", service: "web", port: 80 }] });
    expect(findManifest(manifests, "Service web-published")["spec"]).toMatchObject({
      type: "LoadBalancer",
      ports: [{ port: 81 }],
    });
    expect(findManifest(manifests, "Service web")["spec"]).toMatchObject({ ports: [{ port: 80 }, { port: 81 }] });
  });

  test("the Kubernetes export refuses to move a variable into a Secret when no service has that variable", () => {
    expect(() => exportStack(stack, { ...OPTIONS, secretEnv: ["TOKEN"] })).toThrow("no service has such a variable");
  });
});

test("a target for CPU becomes a HorizontalPodAutoscaler, and a target for requests a note", () => {
  const services = [
    { ...service("web"), autoscale: { min: 2, max: 6, cpuCores: 0.7 } },
    { ...service("api"), autoscale: { min: 1, max: 6, requestsPerSecond: 50 } },
  ];
  const { manifests, said } = exported(stackOf("shop", services));
  expect(manifests.filter(({ kind }) => kind === "HorizontalPodAutoscaler").map(({ spec }) => spec)).toEqual([
    {
      scaleTargetRef: { apiVersion: "apps/v1", kind: "Deployment", name: "web" },
      minReplicas: 2,
      maxReplicas: 6,
      metrics: [
        { type: "Resource", resource: { name: "cpu", target: { type: "AverageValue", averageValue: "700m" } } },
      ],
    },
  ]);
  expect(said).toContainEqual(expect.stringContaining("api: x-davit.scale.requests: 50 a second"));
});
