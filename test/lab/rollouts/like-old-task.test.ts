// Tests on real hosts, with real programs, when a new task gets traffic, and what clients meet while there is none.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { APPLICATIONS, openSite, pushApplications } from "../harness/updates/releases.ts";
import type { Site } from "../harness/updates/site.ts";

const lab = testLab();
const image = (kind: string, version = 1) => `${lab.registry}/apps:${kind}-${version}`;
const gunicorn = (environment: object, more: object = {}) => ({
  image: image("gunicorn"),
  environment,
  volumes: ["./app.py:/app.py:ro"],
  ...more,
});
const store = (release: string, more: object = {}) => ({
  image: image("python"),
  command: "python3 /store.py",
  environment: { RELEASE: release },
  volumes: ["./store.py:/store.py:ro", "data:/data"],
  ports: ["8097:8000"],
  ...more,
});
let cluster: Cluster;
let site: Site;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  await pushApplications(lab, ["python", "gunicorn", "nginx", "apache"]);
});
afterEach(() => site.remove());
afterAll(() => cluster.down());

function open(name: string, publishedPort?: number) {
  site = openSite(cluster, name, publishedPort);
  site.write("nginx.conf", APPLICATIONS["nginx-gunicorn"].nginx);
  const route = (port: number) => ({ "x-davit": { ingress: [{ host: `${name}.test`, port }] } });
  const volumes = ["./nginx.conf:/etc/nginx/conf.d/default.conf:ro"];
  return { route, web: { image: image("nginx"), volumes, depends_on: ["app"], ...route(80) } };
}

/** Returns all output. */
async function deploy(services: object, exitCode = 0, flags = ""): Promise<string> {
  site.write("compose.yaml", { services, volumes: { data: {} } });
  const result = await site.run(`davit deploy ${flags}`);
  const output = `${result.stdout}${result.stderr}`;
  expect(result.exitCode, output).toBe(exitCode);
  return output;
}

const waitForAnswer = (release: string) =>
  waitUntil(`${release} answers`, 60_000, async () => (await site.ask()).body === `"${release}"`);

/** Asks for the front page, one request after the other, until `work` is done. Returns each distinct answer. */
async function answersDuring(work: () => Promise<unknown>): Promise<readonly string[]> {
  const [answers, state] = [new Set<string>(), { isDone: false }];
  const working = work().finally(() => (state.isDone = true));
  while (!state.isDone) {
    const { status, body } = await site.ask();
    answers.add(status === 200 ? body.trim() : `${status}`);
    await Promise.race([working.catch(() => undefined), lab.on("n1", "true")]);
  }
  await working;
  return [...answers];
}

test("behind nginx, the old task serves until a new one with 16 s of migrations listens", async () => {
  const { web } = open("slow");
  await deploy({ web, app: gunicorn({ RELEASE: "v1" }) });
  const command = 'sh -c "sleep 16 && exec gunicorn -b 0.0.0.0:8000 -w 2 app"';
  const answers = await answersDuring(() => deploy({ web, app: gunicorn({ RELEASE: "v2" }, { command }) }));
  expect([answers, (await site.ask()).body]).toEqual([['"v1"', '"v2"'], '"v2"']);
});

test("a gunicorn that listens and fails after 8 s of imports gets no request, and the old task stays", async () => {
  const { route } = open("imports");
  await deploy({ app: gunicorn({ RELEASE: "v1" }, route(8000)) });
  const [before] = await site.tasks("app");
  const broken = gunicorn({ RELEASE: "broken", IMPORT_SECONDS: "8" }, route(8000));
  expect(await answersDuring(() => deploy({ app: broken }, 6))).toEqual(['"v1"']);
  expect((await site.tasks("app")).filter(({ desired }) => desired === "running")).toMatchObject([{ id: before?.id }]);
});

test("status 500 fails an update and shows the traceback, unless the old task answers so too", async () => {
  const { route } = open("errors");
  await deploy({ app: gunicorn({ RELEASE: "answers-500-a" }, route(8000)) });
  await deploy({ app: gunicorn({ RELEASE: "answers-500-b" }, route(8000)) });
  await deploy({ app: gunicorn({ RELEASE: "v1" }, route(8000)) });
  const output = await deploy({ app: gunicorn({ RELEASE: "answers-500-c" }, route(8000)) }, 6);
  expect(output).toMatch(/GET errors.test\/ still gave status 500.*a setting is missing/s);
});

test("a version with a volume that answers only 500 goes back, also when it is deployed again", async () => {
  const { route } = open("volume");
  const app = (release: string) =>
    gunicorn({ RELEASE: release }, { volumes: ["./app.py:/app.py:ro", "data:/data"], ...route(8000) });
  await deploy({ app: app("v1") });
  const broken = { app: { ...app("answers-500"), image: image("gunicorn", 2) } };
  expect(await answersDuring(() => deploy(broken, 6))).toEqual(['"v1"']);
  await deploy(broken, 6);
  expect((await site.ask()).body).toBe('"v1"');
});

test("a first deployment of a gunicorn that fails in its imports is no success", async () => {
  const { route } = open("first");
  expect(await deploy({ app: gunicorn({ RELEASE: "broken" }, route(8000)) }, 6)).toContain("missing_package");
});

test("Apache, which defers accepts, becomes ready", async () => {
  const { route } = open("apache");
  await deploy({ app: { image: image("apache"), ...route(80) } });
  const update = () => deploy({ app: { image: image("apache", 2), ...route(80) } }, 0, "--timeout 1m");
  expect(await answersDuring(update)).toEqual(['"apache"']);
});

test("a worker's update waits for no port, and its crash after 3 s fails a script", async () => {
  open("worker");
  const worker = (script: string) => ({ image: image("gunicorn"), command: ["sh", "-c", script], init: true });
  await deploy({ worker: worker("exec sleep 100000") });
  expect(await deploy({ worker: worker("sleep 3; exit 3") }, 6)).toContain("watching worker_worker for an early crash");
});

test("the command names a request that it has cut, which x-davit.drain would have let finish", async () => {
  open("cut", 8096);
  const app = (release: string, more = {}) =>
    gunicorn({ RELEASE: release }, { volumes: ["./app.py:/app.py:ro", "data:/data"], ports: ["8096:8000"], ...more });
  const updateUnderSlowRequest = async (service: object) => {
    const slow = site.ask("/slow");
    return [await deploy({ app: service }), (await slow).status];
  };
  await deploy({ app: app("v1") });
  await waitForAnswer("v1");
  expect(await updateUnderSlowRequest(app("v2"))).toEqual([
    expect.stringMatching(/cut_app: 1 request or connection was .* x-davit.drain/),
    expect.any(String),
  ]);
  const patient = { "x-davit": { drain: "60s" } };
  expect(await updateUnderSlowRequest(app("v3", patient))).toEqual([expect.not.stringContaining("x-davit.drain"), 200]);
});

test("a program that ignores its stop signal goes on serving until shortly before it is killed", async () => {
  open("ignores", 8097);
  const slowStop = { stop_grace_period: "40s" };
  await deploy({ app: store("v1", slowStop) });
  const { failures, longestMs } = await site.visitDuring(() => deploy({ app: store("v2", slowStop) }));
  expect([failures, longestMs < 30_000]).toEqual([[], true]);
});

test("connections are refused at once after a stop, and after 30 s of a gap without a coordinator", async () => {
  open("limit", 8097);
  await deploy({ app: store("v1", { init: true }) });
  await site.must("davit stop app");
  expect((await site.ask()).status).toContain("ECONNREFUSED");
  await site.must("davit start app");
  await deploy({ app: store("v2", { init: true, command: "sleep 100000" }) }, 0, "--detach");
  const hasNewTask = async () =>
    (await site.tasks("app")).some((one) => one.specVersion === 2 && one.state === "running");
  await waitUntil("the new task runs", 60_000, hasNewTask);
  await cluster.coordinator.stop();
  const { status, tookMs } = await site.ask();
  await cluster.coordinator.start();
  expect([status, tookMs > 10_000]).toEqual([expect.stringContaining("ECONNREFUSED"), true]);
});
