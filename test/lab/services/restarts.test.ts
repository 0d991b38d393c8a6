// Tests on real hosts that a container starts again with its own files after a crash, a reboot and a power cut, and
// that a leftover PID file heals. One host has Docker 20.10 and the other Docker 28.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 180_000;
const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;

const image = (kind: string): string => `${lab.registry}/apps:${kind}-1`;
const on = (node: string) => ({ placement: { constraints: [`node.hostname == ${node}`] } });
const script = (text: string) => ({ command: ["sh", "-c", text.replaceAll("$", "$$$$")], init: true });
const SERVE = "exec busybox httpd -f -p 80 -h /";

function services(): Readonly<Record<string, object>> {
  const base = { image: image("base"), deploy: on("n1") };
  const withPidFile = (code: number): string =>
    `if [ -e /app.pid ]; then echo already running; exit ${code}; fi; echo $$ >/app.pid; ${SERVE}`;
  return {
    // It keeps its data outside of volumes, and prints one numbered line for each start.
    cache: {
      ...base,
      ...script(
        "echo >>/starts; echo start $(wc -l </starts); exec redis-server --protected-mode no --dir / --appendonly yes --appendfsync always >/dev/null",
      ),
      secrets: ["password"],
      configs: ["settings"],
      post_start: [{ command: "sh -c 'echo >>/hooks'" }],
    },
    proxy: { image: image("base"), ...script("echo >>/starts; exec sleep 9999"), network_mode: "service:cache" },
    bank: { ...base, ...script(SERVE), volumes: ["ledger:/ledger"], "x-davit": { on_lease_lost: "stop" } },
    db: {
      image: image("postgres"),
      deploy: on("n1"),
      // It is slower than the application that needs it.
      entrypoint: ["sh", "-c", "sleep 5; exec start-postgres postgres"],
      healthcheck: { test: "pg_isready -h 127.0.0.1 -U app", interval: "1s", start_period: "2m" },
    },
    app: {
      image: image("postgres"),
      deploy: on("n1"),
      ...script(`psql -h db -U app -c 'select 1' && ${SERVE}`),
      expose: [80],
      depends_on: { db: { condition: "service_healthy" } },
    },
    rails: { ...base, ...script(withPidFile(1)), expose: [80], restart: "no" },
    httpd: { ...base, ...script(withPidFile(0)), expose: [80], deploy: on("n2") },
    web: { image: image("apache"), deploy: on("n2"), ports: [{ target: 80, published: 8080, mode: "host" }] },
  };
}

async function taskOf(service: string): Promise<TaskView> {
  return (await shop.tasks(service)).find(({ desired }) => desired === "running") ?? expect.fail(`no task: ${service}`);
}

async function untilBack(before: TaskView, service: string): Promise<TaskView> {
  await waitUntil(`${service} is healthy again`, WAIT_MS, async () => {
    const { attempt, healthy, unseenSince } = await taskOf(service);
    return attempt > before.attempt && healthy === true && unseenSince === undefined;
  });
  return await taskOf(service);
}

/** Kills the main process without Docker, as the kernel would. */
async function crash(service: string): Promise<TaskView> {
  const before = await taskOf(service);
  await lab.on(before.node ?? "", `kill -9 $(docker inspect -f '{{.State.Pid}}' ${before.containerId})`);
  return await untilBack(before, service);
}

async function containerNames(node: string, service: string): Promise<readonly string[]> {
  const containers = await lab.containers(node, `davit.service=shop_${service}`, true);
  return containers.map(({ Names }) => Names[0]?.slice(1) ?? "");
}

const read = (service: string, command: string): Promise<string> => shop.must(`davit exec ${service} ${command}`);
const startLines = (text: string): readonly string[] => text.match(/(attempt \d+\) \| )?start \d+/g) ?? [];
const numbered = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, index) => `attempt ${index + 1}) | start ${index + 1}`);

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  shop = new ProjectFolder(cluster, "shop");
  const file = {
    services: services(),
    volumes: { ledger: {} },
    secrets: { password: { file: "./password" } },
    configs: { settings: { content: "fast" } },
  };
  await pushImages(lab, JSON.stringify(file));
  shop.write("password", "swordfish");
  shop.write("compose.yaml", file);
  await shop.must("davit deploy");
  await read("cache", "redis-cli set cart full");
  for (const service of ["bank", "app", "rails", "httpd", "web"]) await read(service, "sh -c 'echo mine >/upload'");
}, 600_000);
afterAll(() => cluster.down());

test("after a crash the same container starts again, with its files, its hook and its sidecar", async () => {
  const [before, sidecar] = [await taskOf("cache"), await taskOf("proxy")];
  expect(await crash("cache")).toMatchObject({ id: before.id, containerId: before.containerId, attempt: 2 });
  expect(await read("cache", "redis-cli get cart")).toBe("full");
  expect(await read("cache", "wc -l /hooks")).toBe("2 /hooks");
  expect((await untilBack(sidecar, "proxy")).containerId).toBe(sidecar.containerId);
  expect(await read("proxy", "redis-cli get cart")).toBe("full");
  expect(await containerNames("n1", "cache")).toHaveLength(1);
});

test("Apache keeps its container and its host port after a crash, although it leaves its PID file", async () => {
  const before = await taskOf("web");
  expect((await crash("web")).containerId).toBe(before.containerId);
  expect(await lab.on("n2", `curl -sS http://${lab.ip("n2")}:8080/upload -o /dev/null -w '%{http_code}'`)).toBe("404");
  expect(await read("web", "cat /upload")).toBe("mine");
});

test("logs have each line once, under its attempt, also while they are followed", async () => {
  const following = new AbortController();
  let followed = "";
  const command = cluster.coordinator.cli(["service", "logs", "--follow", "shop_cache"], {
    interrupt: following.signal,
    onOutput: (text) => void (followed += text),
  });
  await waitUntil("the past lines have arrived", WAIT_MS, () => followed.includes("start 2"));
  await crash("cache");
  await crash("cache");
  await waitUntil("the new lines have arrived", WAIT_MS, () => followed.includes("start 4"));
  following.abort();
  await command;
  expect(startLines(followed)).toEqual(["start 1", ...numbered(4).slice(1)]);
  expect(startLines(await shop.must("davit logs cache"))).toEqual(numbered(4).slice(2));
  expect(startLines(await shop.must("davit logs cache --all"))).toEqual(numbered(4));
  expect(startLines(await shop.must("davit logs cache --attempt 2"))).toEqual(numbered(2).slice(1));
});

test("a leftover PID file heals with a new container, and the event's command gets a file of the old one", async () => {
  const before = await taskOf("httpd");
  expect((await crash("httpd")).containerId).not.toBe(before.containerId);
  const events = await shop.must("davit events --type task.container_replaced");
  const [command = ""] = /docker cp \S+:PATH \./.exec(events) ?? [];
  expect(await lab.on("n2", `cd /root && ${command.replace("PATH", "/upload")} && cat upload`)).toBe("mine");
  expect(await containerNames("n2", "httpd")).toHaveLength(2);
  await shop.must("davit status");
});

test("davit restart makes a new container, and removes the one that was kept", async () => {
  const [kept] = (await containerNames("n2", "httpd")).toSorted();
  await shop.must("davit restart httpd web");
  expect((await shop.run("davit exec web cat /upload")).exitCode).not.toBe(0);
  await waitUntil("it is removed", WAIT_MS, async () => !(await containerNames("n2", "httpd")).includes(kept ?? ""));
  expect(await shop.must("davit logs httpd --all")).toMatch(/attempt 2\) \| already running/);
});

test.each([
  ["a reboot", () => lab.reboot("n1")],
  ["a power cut", () => lab.crash("n1").then(() => lab.start("n1"))],
])(
  "after %s each container starts again, also one that fails until its database is ready",
  async (_, interrupt) => {
    const names = ["cache", "proxy", "bank", "db", "app"];
    const [rails, before] = [await taskOf("rails"), await Promise.all(names.map(taskOf))];
    await interrupt();
    for (const [index, task] of before.entries())
      expect((await untilBack(task, names[index] ?? "")).containerId).toBe(task.containerId);
    expect(await read("proxy", "redis-cli get cart")).toBe("full");
    expect(await read("cache", "cat /run/secrets/password /settings")).toBe("swordfishfast");
    expect([await read("bank", "cat /upload"), await read("app", "cat /upload")]).toEqual(["mine", "mine"]);
    // Its policy allows no restart after a failure, but its PID file is the reboot's fault.
    expect((await untilBack(rails, "rails")).containerId).not.toBe(rails.containerId);
  },
  400_000,
);

test("the lines of each attempt are kept when the container is removed", async () => {
  const lines = startLines(await shop.must("davit logs cache --all"));
  expect(lines.map((line) => line.split(" ").at(-1))).toEqual(["1", "2", "3", "4", "5", "6"]);
  await shop.must("davit down --yes");
  await waitUntil("it is removed", WAIT_MS, async () => (await containerNames("n1", "cache")).length === 0);
  expect(startLines(await shop.must("davit service logs shop_cache --all"))).toEqual(lines);
});
