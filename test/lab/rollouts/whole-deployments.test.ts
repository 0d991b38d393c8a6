// Tests on real hosts that a failed deployment stops, and that one rollback returns the whole application.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { ServiceView } from "#contract/services/services.ts";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { pushNotes, Site } from "../harness/updates/site.ts";

type Services = Readonly<Record<string, object>>;

const lab = testLab();
const NGINX = `${lab.registry}/apps:nginx-1`;
const REDIS = `${lab.registry}/apps:redis-1`;
const PROXY = "user root root; events {} http { server { listen 8080; location / { proxy_pass http://api:8080; } } }";
const notes = (tag: string) => ({ image: `${lab.registry}/notes:${tag}` });
const shell = (tag: string, script: string) => ({
  image: `${lab.registry}/web:${tag}`,
  command: ["sh", "-c", script],
  init: true,
});
const worker = (tag: string) => shell(tag, "exec sleep 100000");
let cluster: Cluster;
let site: Site;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  await Promise.all([pushNotes(lab), pushImages(lab, `${NGINX},${REDIS}`)]);
});
afterEach(() => site.remove());
afterAll(() => cluster.down());

function open(name: string) {
  site = new Site(cluster, name, false);
  site.write("nginx.conf", PROXY);
  const route = { "x-davit": { ingress: [{ host: `${name}.test`, port: 8080 }] } };
  const proxy = { image: NGINX, volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"], depends_on: ["api"], ...route };
  return { route, proxy };
}

/** Returns all output. */
async function deploy(services: Services, exitCode = 0, flags = ""): Promise<string> {
  site.write("compose.yaml", { services, volumes: { data: {} } });
  const result = await site.run(`davit deploy ${flags}`);
  const output = `${result.stdout}${result.stderr}`;
  expect(result.exitCode, output).toBe(exitCode);
  return output;
}

/** Returns the image's name of each running container, as Docker lists them. */
async function running(): Promise<readonly string[]> {
  const services = await cluster.coordinator.get<readonly ServiceView[]>(`/v1/services?stack=${site.name}`);
  const lists = await Promise.all(cluster.nodes.map((node) => lab.containers(node, `davit.stack=${site.name}`)));
  const tasks = await Promise.all(services.map(({ name }) => site.tasks(name.slice(site.name.length + 1))));
  return lists
    .flat()
    .map(({ Id }) => {
      const task = tasks.flat().find(({ containerId }) => containerId === Id);
      return `${task?.service.slice(site.name.length + 1)} v${task?.specVersion}`;
    })
    .sort();
}

async function expectNoFailedRequest(work: () => Promise<void>): Promise<void> {
  const { failures, count, longestMs } = await site.visitDuring(work);
  process.stdout.write(`${site.name}: ${failures.length} of ${count} failed, longest ${longestMs} ms\n`);
  expect(failures).toEqual([]);
}

test("a release that removes a service loses no request, whether it crashes, succeeds or is rolled back", async () => {
  const { route, proxy } = open("removes");
  await deploy({ web: proxy, api: notes("v0") });
  await expectNoFailedRequest(async () => {
    expect(await deploy({ web: { ...notes("crashes"), ...route } }, 6)).toMatch(
      /removes_api is no longer in the file, but still runs.*davit stack rollback removes/s,
    );
    expect((await site.run("davit status")).stdout).toContain("removes_api is no longer in the file");
    expect(await site.must("davit rollback")).toContain("returns to deployment 1");
    expect(await running()).toEqual(["api v1", "web v1"]);
    await deploy({ web: { ...notes("v1"), ...route } });
    expect(await running()).toEqual(["web v3"]);
    await site.must("davit rollback");
  });
  expect([(await site.ask()).body, await running()]).toEqual(['"v0"', ["api v1", "web v1"]]);
});

test("a release that renames a service loses no request, whether it crashes, succeeds or is rolled back", async () => {
  const { route } = open("renames");
  await deploy({ web: { ...notes("v0"), ...route } });
  await expectNoFailedRequest(async () => {
    expect(await deploy({ app: { ...notes("crashes"), ...route } }, 6)).toContain("davit stack rollback renames");
    await site.must("davit rollback");
    expect(await running()).toEqual(["web v1"]);
    await deploy({ app: { ...notes("v1"), ...route } });
    expect([(await site.ask()).body, await running()]).toEqual(['"v1"', ["app v1"]]);
    await site.must("davit rollback");
  });
  expect([(await site.ask()).body, await running()]).toEqual(['"v0"', ["web v1"]]);
});

test("a release that adds a crashing service leaves its dependant alone, and loses no request", async () => {
  const { route, proxy } = open("adds");
  await deploy({ web: { ...notes("v0"), ...route } });
  await expectNoFailedRequest(async () => {
    expect(await deploy({ web: proxy, api: notes("crashes") }, 6)).toContain("davit stack rollback adds");
    expect(await running()).toContain("web v1");
    await site.must("davit rollback");
  });
  expect(await running()).toEqual(["web v1"]);
  expect(await site.must("davit status")).not.toContain("adds_");
});

test("after two failed releases, one rollback returns all services to the last good one", async () => {
  const { route } = open("twice");
  const release = (api: string, tag: string) => ({
    api: notes(api),
    web: { ...notes(tag === "v1" ? "v0" : "v1"), depends_on: ["api"], ...route },
    worker: worker(tag),
  });
  await deploy(release("v0", "v1"));
  expect(await deploy(release("crashes", "v2"), 6)).toContain("twice_worker stays on the new version");
  await deploy(release("crashes", "v3"), 6);
  await waitUntil("only the worker is new", 30_000, async () => (await running()).join() === "api v1,web v1,worker v3");
  expect(await site.must("davit rollout history")).toMatch(/3 .*failed: api.*\n2 .*failed: api.*\n1 <.*succeeded/);
  await site.must("davit rollback");
  expect(await running()).toEqual(["api v1", "web v1", "worker v1"]);
  expect(await site.run("davit rollback")).toMatchObject({ exitCode: 4 });
});

test("a script undoes two failed releases that changed different services only if it agrees", async () => {
  const { route } = open("steps");
  await deploy({ web: { ...notes("v0"), ...route }, worker: worker("v1") });
  await deploy({ web: { ...notes("crashes"), ...route }, worker: worker("v2") }, 6);
  await deploy({ web: { ...notes("crashes"), environment: { TRY: "2" }, ...route }, worker: worker("v2") }, 6);
  expect(await site.must("! davit rollback")).toContain("must also return steps_worker from version 2 to 1");
  expect(await running()).toEqual(["web v1", "worker v2"]);
  await site.must("davit rollback --yes");
  expect(await running()).toEqual(["web v1", "worker v1"]);
});

test("the rollback of a removal brings the service back with its address and the data in its image's volume", async () => {
  open("returns");
  await deploy({ web: notes("v0"), kv: { image: REDIS } });
  await deploy({ web: notes("v1"), kv: { image: REDIS } });
  await site.must("davit exec kv redis-cli set kept yes");
  const addressOf = async () => (await cluster.coordinator.get<ServiceView>("/v1/services/returns_kv")).address;
  const address = await addressOf();
  await deploy({ web: notes("v1") });
  await waitUntil(
    "its container is deleted",
    60_000,
    async () =>
      (await Promise.all(cluster.nodes.map((node) => lab.on(node, "docker ps -aqf label=davit.service=returns_kv"))))
        .join("")
        .trim() === "",
  );
  await site.must("davit rollback");
  expect(await running()).toEqual(["kv v1", "web v2"]);
  expect([await site.must("davit exec kv redis-cli get kept"), await addressOf()]).toEqual(["yes", address]);
  expect(address).toBeDefined();
});

test("a worker that exits while Redis restarts with their new password keeps that password", async () => {
  open("password");
  const release = (password: string) => ({
    redis: {
      image: REDIS,
      command: ["sh", "-c", `sleep 4; exec redis-server --protected-mode no --requirepass ${password}`],
      "x-davit": { drain: "0s" },
    },
    worker: {
      image: REDIS,
      command: ["sh", "-c", "while redis-cli -e -u $$URL incr done; do sleep 0.2; done; exit 1"],
      environment: { URL: `redis://default:${password}@redis:6379` },
      init: true,
    },
  });
  await deploy(release("old"), 0, "--timeout 3m");
  await deploy(release("new"), 0, "--wait-monitor");
  expect(await running()).toEqual(["redis v2", "worker v2"]);
  expect((await site.tasks("worker"))[0]?.attempt).toBeGreaterThan(1);
});

test("a rollback whose version refuses the converted data returns to the version that worked", async () => {
  open("converts");
  const store = (tag: string, script: string) => ({
    kv: { ...shell(tag, `${script} && exec serve`), volumes: ["data:/data"], ports: ["8071:8080"] },
  });
  await deploy(store("v1", "test ! -e /data/format-2"));
  await deploy(store("v2", "touch /data/format-2"));
  const { exitCode, stderr } = await site.run("davit rollback");
  expect([exitCode, stderr]).toEqual([6, expect.stringContaining("rolled back to version 2")]);
  expect(await running()).toEqual(["kv v2"]);
});

test("a service with data returns when its successor under another name crashes, and requests wait", async () => {
  const { route } = open("hands-over");
  const stored = { volumes: ["data:/data"], ...route };
  await deploy({ web: { ...notes("v0"), ...stored } });
  await expectNoFailedRequest(async () => {
    expect(await deploy({ app: { ...notes("crashes"), ...stored } }, 6)).toContain("hands-over_web has returned");
    expect(await running()).toEqual(["web v1"]);
    await deploy({ app: { ...notes("v1"), ...stored } });
    await site.must("davit rollback");
  });
  expect(await running()).toEqual(["web v1"]);
});

test("a worker stops at once, a service gives up its room, and going back names the migration", async () => {
  const { route } = open("migrates");
  const [node] = await cluster.coordinator.get<readonly { name: string; resources: { cpus: number } }[]>("/v1/nodes");
  const placement = { constraints: [`node.hostname == ${node?.name}`] };
  const large = {
    deploy: { placement, resources: { reservations: { cpus: `${(node?.resources.cpus ?? 0) * 0.6}` } } },
    expose: [8080],
  };
  const release = (tag: string, web: string) => ({
    migrate: { ...shell(tag, "true"), restart: "no" },
    web: { ...notes(web), depends_on: { migrate: { condition: "service_completed_successfully" } }, ...route },
  });
  await deploy({ ...release("v1", "v0"), worker: worker("v1"), old: { ...notes("v0"), ...large } });
  const output = await deploy({ ...release("v2", "crashes"), next: { ...notes("v1"), ...large } }, 6);
  expect(output).toContain("the migration migrates_migrate has run");
  expect(await running()).toEqual(["next v1", "web v1"]);
  await site.must("davit rollback");
  expect(await running()).toEqual(["old v1", "web v1", "worker v1"]);
});
