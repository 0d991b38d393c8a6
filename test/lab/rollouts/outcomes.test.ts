// Tests on real hosts that a deployment succeeds only if the application works, and that ordinary updates do succeed.
// Each test has its own stack, and mostly waits.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { APPLICATIONS, openSite, pushApplications } from "../harness/updates/releases.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await pushApplications(lab, ["python", "nginx"]);
});
afterAll(() => cluster.down());

type Keys = Readonly<Record<string, unknown>>;
type Change = { readonly environment?: Keys; readonly app?: Keys; readonly others?: Keys; readonly deadline?: string };

/** Deploys the release v1 of an application that has the route itself, or stands behind nginx. `port` replaces the route. */
async function deployed(name: string, front: "routed" | "nginx", first: Change = {}, port?: number) {
  const site = openSite(cluster, name, port);
  site.write("nginx.conf", APPLICATIONS["nginx-gunicorn"].nginx);
  const ingress = (target: number) => (port === undefined ? [{ host: `${name}.test`, port: target }] : []);
  const ports = (target: number) => (port === undefined ? [] : [`${port}:${target}`]);
  const web = {
    image: `${lab.registry}/apps:nginx-1`,
    volumes: ["./nginx.conf:/etc/nginx/conf.d/default.conf:ro"],
    depends_on: ["app"],
    ports: ports(80),
    "x-davit": { ingress: ingress(80) },
  };
  const deploy = async (release: string, exitCode: number, change: Change = {}, line = "davit deploy") => {
    const app = {
      image: `${lab.registry}/apps:python-1`,
      command: "python3 /outcome.py",
      init: true,
      volumes: ["./outcome.py:/outcome.py:ro"],
      environment: { RELEASE: release, ...change.environment },
      ...(front === "routed" && { ports: ports(8000) }),
      // The default of ten minutes would only make the tests slower.
      "x-davit": {
        ...(front === "routed" && { ingress: ingress(8000) }),
        ...(change.deadline && { update: { progress_deadline: change.deadline } }),
      },
      ...change.app,
    };
    const services = { app, ...(front === "nginx" && { web }), ...change.others };
    site.write("compose.yaml", { services, volumes: { data: {} } });
    const { stdout, stderr, ...result } = await site.run(line);
    expect(result.exitCode, `${stdout}${stderr}`).toBe(exitCode);
    return Bun.stripANSI(`${stdout}${stderr}`);
  };
  const answer = async (): Promise<string> => {
    const { status, body } = await site.ask();
    return `${status} ${body}`;
  };
  await deploy("v1", 0, first);
  await waitUntil(`${name} answers`, 60_000, async () => (await answer()) === V1);
  return { site, deploy, answer };
}

const V1 = '200 "v1"';
const IN_TERMINAL = 'script -qec "stty cols 200 rows 40; davit deploy" /dev/null';
const STOP_FIRST = { deploy: { update_config: { order: "stop-first" } } };

describe("a broken version ends with exit code 6", { concurrent: true, timeout: 400_000 }, () => {
  test("one that opens no port goes back, and the old task serves all along", async () => {
    const { deploy, answer } = await deployed("closed", "nginx");
    const output = await deploy("v2", 6, { environment: { NO_PORT: "1" }, deadline: "140s" });
    expect([output, await answer()]).toEqual([expect.stringContaining("does not listen on port 8000"), V1]);
  });

  test("one that answers only 503 goes back, in either order", async () => {
    const { deploy, answer } = await deployed("unavailable", "routed");
    const broken = { environment: { STATUS: "503" }, deadline: "45s" };
    expect([await deploy("v2", 6, broken), await answer()]).toEqual([expect.stringContaining("status 503"), V1]);
    const failing = deploy("v3", 6, { ...broken, app: STOP_FIRST }, IN_TERMINAL);
    await waitUntil("its page can be opened", 90_000, async () => (await answer()) === '503 "v3"');
    expect([await failing, await answer()]).toEqual([expect.stringContaining("rolled back"), V1]);
  });

  test("one that answers only 500 behind nginx goes back", async () => {
    const { site, deploy, answer } = await deployed("backend", "nginx");
    const webTasks = await site.tasks("web");
    for (const line of ["davit deploy", IN_TERMINAL]) {
      const output = await deploy("v2", 6, { environment: { STATUS: "500" } }, line);
      expect(output).toMatch(/GET backend\.test\/ at backend_web\s+gives\s+status\s+500/);
      expect(await answer()).toBe(V1);
    }
    expect(await site.tasks("web")).toMatchObject(webTasks.map(({ id }) => ({ id })));
  });

  test.each([
    ["routed", "503", 8101],
    ["nginx", "500", 8102],
  ] as const)("at a published port, one goes back too (%s, status %s)", async (front, STATUS, port) => {
    const { deploy, answer } = await deployed(`port-${front}`, front, {}, port);
    const output = await deploy("v2", 6, { environment: { STATUS }, deadline: "45s" });
    expect([output, await answer()]).toEqual([expect.stringContaining(`GET localhost:${port}/`), V1]);
  });

  test("new code with a volume behind nginx goes back, unless it has changed its data", async () => {
    const script = "[ $$RELEASE != v3 ] || date >/data/format; exec python3 /outcome.py";
    const app = { command: ["sh", "-c", script], volumes: ["./outcome.py:/outcome.py:ro", "data:/data"] };
    const { deploy, answer } = await deployed("stored", "nginx", { app });
    const broken = { app: { ...app, image: `${lab.registry}/apps:python-2` }, environment: { STATUS: "500" } };
    expect([await deploy("v2", 6, broken), await answer()]).toEqual([expect.stringContaining("rolled back"), V1]);
    expect(await deploy("v3", 6, broken)).toMatch(/paused.*\/data has changed/);
  });

  test("one that crashes after 4 s goes back", async () => {
    const { deploy, answer } = await deployed("crash", "routed");
    for (const line of ["davit deploy", IN_TERMINAL]) {
      const output = await deploy("v2", 6, { environment: { CRASH_SECONDS: "4" } }, line);
      expect([output, await answer()]).toEqual([expect.stringContaining("rolled back"), V1]);
    }
  });

  test("after its migration, one that answers 500 pauses, and the named rollback brings the site back", async () => {
    const withMigration = (release: string): Change => ({
      app: { depends_on: { migrate: { condition: "service_completed_successfully" } } },
      others: { migrate: { image: `${lab.registry}/apps:python-1`, command: `python3 -c print("'${release}'")` } },
    });
    const { site, deploy, answer } = await deployed("migrated", "nginx", withMigration("v1"));
    const output = await deploy("v2", 6, { ...withMigration("v2"), environment: { STATUS: "500" } });
    expect([output, await answer()]).toEqual([expect.stringContaining("migrated_migrate has run"), '500 "v2"']);
    await site.must(/, or run (davit \w+ rollback \w+)/.exec(output)?.[1] ?? expect.fail(output));
    expect(await answer()).toBe(V1);
  });

  test("if the old version fails on data that a variable has changed, the way back for the data is named", async () => {
    const script =
      "[ $$RELEASE = v1 ] || { date >/data/format; exit 1; }; [ ! -e /data/format ] && exec python3 /outcome.py";
    const app = { command: ["sh", "-c", script], volumes: ["./outcome.py:/outcome.py:ro", "data:/data"] };
    const { deploy } = await deployed("converted", "routed", { app });
    expect(await deploy("v2", 6, { app })).toMatch(/paused.* has changed \/data.*rollback --data/);
  });
});

describe("an ordinary update succeeds", { concurrent: true, timeout: 400_000 }, () => {
  test.each(["routed", "nginx"] as const)("if it answers 503 for its first 30 s (%s)", async (front) => {
    const { deploy, answer } = await deployed(`slow-${front}`, front);
    const output = await deploy("v2", 0, { environment: { STATUS: "503", ERROR_SECONDS: "30" } });
    expect([output, await answer()]).toEqual([expect.not.stringContaining("warning"), '200 "v2"']);
  });

  test.each([
    ["stores what arrives at port 5000", "8103:5000", 'open("/data/log", "ab").write(s.accept()[0].recv(99))'],
    ["hangs up at a web port", "8104:8000", "s.accept()[0].close()"],
  ])("if its program speaks no HTTP, and %s", async (_, port, serve) => {
    const program = `import socket\ns = socket.create_server(("", ${port.slice(5)}))\nwhile True: ${serve}`;
    const site = openSite(cluster, `raw-${port.slice(0, 4)}`);
    for (const version of [1, 2]) {
      const app = { image: `${lab.registry}/apps:python-${version}`, command: ["python3", "-c", program], init: true };
      const keys = { ...app, ports: [port], volumes: ["data:/data"] };
      site.write("compose.yaml", { services: { app: keys }, volumes: { data: {} } });
      const { exitCode, stderr } = await site.run("davit deploy");
      expect([exitCode, stderr]).toEqual([0, expect.not.stringContaining("warning")]);
    }
    expect(await site.must("davit exec app sh -c 'touch /data/log; cat /data/log'")).toBe("");
  });

  test("if its route is in maintenance, has failed before, or is removed", async () => {
    const { site, deploy } = await deployed("excused", "nginx");
    const erring = { environment: { STATUS: "500" } };
    await site.must("davit service maintenance on excused_web");
    await deploy("v2", 0, erring);
    await site.must("davit service maintenance off excused_web");
    await deploy("v3", 0, erring);
    expect(await deploy("v4", 0, {}, IN_TERMINAL)).toMatch(/excused is up .*https:\/\/excused\.test[^]*is deployed/);
    await deploy("v5", 0, { ...erring, others: { web: undefined } });
  });
});

test("the check of a route goes on after a restart of the coordinator", { timeout: 400_000 }, async () => {
  const { deploy, answer } = await deployed("restart", "nginx");
  const restartOnErrors = async (): Promise<void> => {
    await waitUntil("the route fails", 90_000, async () => (await answer()) !== V1);
    await cluster.coordinator.kill();
    await cluster.coordinator.start();
  };
  await Promise.all([deploy("v2", 6, { environment: { STATUS: "500" } }), restartOnErrors()]);
  expect(await answer()).toBe(V1);
  await Promise.all([deploy("v3", 0, { environment: { STATUS: "500", ERROR_SECONDS: "12" } }), restartOnErrors()]);
});
