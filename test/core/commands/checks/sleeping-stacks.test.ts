// Tests what a deployment of a stack that sleeps refuses and warns about, and what it sends to the nodes.

import { expect, test } from "vitest";
import { AssignmentDocuments } from "#coordinator/documents/assignment-documents.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { reasonOf } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { deployOneService } from "#core/commands/stacks/deploy-one-service.ts";
import { deployPartOfStack } from "#core/commands/stacks/deploy-stack.ts";
import { createOneOff } from "#core/commands/stacks/one-off.ts";
import { requestsByNode } from "#core/facts/stacks/sleeping-stacks.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { reconstructSpec } from "#core/restore/reconstruct-spec.ts";
import { buildIngressSection } from "#core/routes/ingress-routes.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { nodeId } from "#test/core/place/placing.ts";
import { ALWAYS_AWAKE, DB, on, type Services, Site, stackWith } from "#test/core/place/sleeping-site.ts";

const WEB = { ports: ["8443:443", "53:53/udp"], "x-davit": { ingress: [{ host: "shop.test", port: 80 }] } };

function refusalOf(deploy: () => unknown): string {
  try {
    deploy();
  } catch (error) {
    return `${reasonOf(error)} ${JSON.stringify(error)}`;
  }
  return "nothing was refused";
}

test.each<[string, Services]>([
  ["runs on every node", { web: { deploy: { mode: "global" } } }],
  ["runs on every node", { web: { deploy: { mode: "global-job" } } }],
  ["has network_mode: host", { web: { network_mode: "host" } }],
  ["has cgroup_parent", { web: { cgroup_parent: "own.slice" } }],
  ["has on_lease_lost: stop", { web: { "x-davit": { on_lease_lost: "stop" } } }],
  ["already sleeps with its stack", { web: { expose: [80], "x-davit": { scale: { min: 0 } } } }],
  [
    "need port 8099 of their host",
    { web: { deploy: { replicas: 2 }, ports: [{ target: 80, published: 8099, mode: "host" }] } },
  ],
  ["has 2 replicas and allows 1", { web: { deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } } } }],
  [
    "keeps its replicas apart",
    { web: { deploy: { replicas: 2 }, "x-davit": { anti_affinity: [{ service: "web", required: true }] } } },
  ],
  [
    "must not share a node with shop_db",
    { db: {}, web: { "x-davit": { anti_affinity: [{ service: "db", required: true }] } } },
  ],
  ["n1 lacks node.hostname == n2 for shop_web", { db: on("node.hostname == n1"), web: on("node.hostname == n2") }],
  ["n1 lacks linux/arm64 for shop_web", { web: { platform: "linux/arm64" } }],
])("a stack that sleeps is refused with '%s'", (reason, services) => {
  const refusal = refusalOf(() => new Site().deployFile(services));
  expect(refusal).toContain(reason);
  expect(refusal).toContain("or remove x-davit.idle");
});

test("autoscaling, a sidecar and a service without a network may sleep with their stack", () => {
  const site = new Site();
  const api = { "x-davit": { scale: { max: 3, cpu: 1 } } };
  site.deployFile({ api, web: {}, proxy: { network_mode: "service:web" }, alone: { network_mode: "none" } });
  expect(site.onlyNode).toBe("n1");
});

test("data on two nodes is refused, and so is a constraint that leads away from the data", () => {
  const site = new Site();
  const files = { volumes: ["files:/files"] };
  site.deployFile(
    { db: { ...DB, ...on("node.hostname == n1") }, files: { ...files, ...on("node.hostname == n2") } },
    ALWAYS_AWAKE,
  );
  expect(() => site.deployFile({ db: DB, files })).toThrow(
    "its data is on several (volume shop_db on n1; volume shop_files on n2): run `davit volume move shop_files n1`",
  );
  expect(() => site.deployFile({ db: DB, web: on("node.hostname == n2") })).toThrow(
    "the node with its data cannot run it (n1 lacks node.hostname == n2 for shop_web)",
  );
});

test("the key in a service is refused with its right place", () => {
  expect(refusalOf(() => new Site().deployFile({ web: { "x-davit": { idle: "10m" } } }))).toContain("at the top level");
});

test("a cluster without a new agent refuses the stack", () => {
  const site = new Site();
  for (const { id } of site.state.node.values()) site.useOldAgent(id, PREVIOUS_RELEASE.protocol);
  expect(() => site.deployFile({ web: {} })).toThrow("n1 lacks a newer agent (`davit upgrade`)");
});

test("the API checks what the Compose reader checks, also for a single service", () => {
  const site = new Site();
  site.deployFile({ db: on("node.hostname == n1") });
  const create = (services: Services, changes: object): string => {
    const [spec = expect.fail("no service")] = stackWith(services).services;
    return refusalOf(() => site.apply(deployOneService({ spec: { ...spec, ...changes } })));
  };
  expect(create({ web: {} }, { stackIdleMs: 9_999 })).toContain("it must be from 10s to 168h");
  expect(create({ web: {} }, { stackIdleMs: undefined })).toContain("needs all of 'stack', 'stackIdleMs' and");
  expect(create({ web: on("node.hostname == n2") }, {})).toContain("no node can run it");
  for (const idle of ["9s", "169h"]) expect(() => stackWith({ web: {} }, idle)).toThrow("must be from 10s to 168h");
});

test("a service that does not sleep with the stack is named in the plan, and cannot be followed", () => {
  const site = new Site();
  site.deployFile({ db: {}, web: {} }, ALWAYS_AWAKE);
  const { warnings } = site.apply(deployPartOfStack(stackWith({ web: {} })));
  expect(warnings).toEqual([
    expect.stringContaining("shop_db was deployed without x-davit.idle, and keeps the stack awake"),
  ]);
  expect(() => site.apply(deployPartOfStack(stackWith({ web: { "x-davit": { with: "shop_db" } } })))).toThrow(
    "follows shop_db, which does not sleep with stack shop",
  );
});

test("the plan names the nodes without swap that the stack may get, and later only its own", () => {
  const site = new Site();
  for (const name of ["n1", "n3"]) site.report(name, { swapProblem: "the disk is full" });
  const warningOn = (name: string): string =>
    `on ${name}, stack shop stays in memory while it sleeps, because the node has no swap: the disk is full`;
  expect(site.deployFile({ web: {} }).warnings).toEqual([warningOn("n1"), warningOn("n3")]);
  expect(site.deployFile({ web: {} }).warnings).toEqual([warningOn(site.onlyNode)]);
});

test("adding or removing the key replaces the tasks, and another time only reaches them", () => {
  const site = new Site();
  const documents = new AssignmentDocuments({ hasher: { hash: (text) => text, hashBytes: String }, decrypt: String });
  const deploy = (idle: string) => {
    const { steps } = site.deployFile({ web: {} }, idle);
    const [task = expect.fail("no task")] = site.running(site.idOf("web"));
    const sections = documents.sectionsOf({ state: site.state, revision: site.nowMs }, site.onlyNode, [task.id]);
    return { id: task.id, plan: JSON.stringify(steps), assignment: [...sections.values()].at(-1)?.content };
  };
  const [before, added, changed, removed] = [deploy(ALWAYS_AWAKE), deploy("10m"), deploy("1h"), deploy(ALWAYS_AWAKE)];
  expect(new Set([before.id, added.id, removed.id]).size).toBe(3);
  expect(added.plan).toContain("new containers that can sleep with the stack, x-davit.idle none → 10 min");
  expect(added.assignment).toMatchObject({ stackIdleMs: 600_000 });
  expect(changed).toMatchObject({ id: added.id, assignment: { stackIdleMs: 3_600_000 } });
  expect(removed.assignment).not.toHaveProperty("stackIdleMs");
});

test("a one-off container sleeps with its stack, and a service that is restored from its node keeps the key", () => {
  const site = new Site();
  site.deployFile({ web: {} });
  const { id } = site.apply(createOneOff("shop_web", { env: {}, tty: false }));
  const [task = expect.fail("no task")] = site.tasks(id);
  const assignment = taskAssignment(site.state, task);
  expect(assignment.stackIdleMs).toBe(600_000);
  const names = { serviceName: "s", nodeName: "n", taskName: "t", os: "linux", arch: "amd64" };
  const values = { ...names, serviceId: id, nodeId: "n1", taskId: task.id, slot: 1 };
  for (const backupSpec of [undefined, ...stackWith({ web: {} }, ALWAYS_AWAKE).services]) {
    const reported = { mode: { kind: "global" }, nodeIds: [], routes: undefined, ingress: undefined } as const;
    const spec = reconstructSpec({ ...reported, tasks: [{ assignment, values }], backupSpec });
    expect(spec).toMatchObject({ stackIdleMs: 600_000, template: { sleepsWithStack: true } });
  }
});

test("connections from outside wait while a task may still start, and are reported to its node", () => {
  const site = new Site();
  site.deployFile({ db: { ...DB, expose: [5432] }, web: WEB });
  const [web, db] = [asId<"service">(site.idOf("web")), asId<"service">(site.idOf("db"))];
  const sectionOf = (id: typeof web) => buildServiceSection(site.state, id, site.tasks(id));
  expect(sectionOf(web)).toMatchObject({ waking: [80, 443], sleepsWithStack: true });
  expect(sectionOf(db)).not.toHaveProperty("waking");
  expect(buildIngressSection(site.state, web, site.tasks(web))?.sleepsLightly).toBe(true);
  expect(requestsByNode(site.state, [web, asId("unknown")])).toEqual(new Map([[site.onlyNode, [web]]]));
  site.lose(nodeId("n1"));
  expect(sectionOf(web)).not.toHaveProperty("waking");
  site.reconnect(nodeId("n1"));
  site.deployFile({ web: WEB }, ALWAYS_AWAKE);
  expect(requestsByNode(site.state, [web]).size).toBe(0);
});

test("what x-davit.scale cannot do points to the top-level key", () => {
  const advice = "write 'x-davit: { idle: 10m }' at the top level";
  const deploy = (keys: object): string => refusalOf(() => new Site().deployFile({ db: keys }, ALWAYS_AWAKE));
  expect(deploy({ "x-davit": { scale: { min: 0 } } })).toContain(advice);
  const light = { expose: [1], healthcheck: { disable: true }, "x-davit": { scale: { sleep: "light" } } };
  expect(deploy({ ...DB, ...light })).toContain(advice);
});
