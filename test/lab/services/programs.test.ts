// Tests programs on real hosts: the sandbox, names, secrets, limits and logs, an update with its rollback, and how
// programs end.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const PORT = 8_094;
const TEXT = 'a "b" $c `d` \\ %h\ne';
const WAIT_MS = 60_000;

const lab = testLab();
const cwd = mkdtempSync(join(tmpdir(), "davit-programs-"));
let cluster: Cluster;

function davit(...argv: string[]): Promise<string> {
  return cluster.coordinator.must(argv, { cwd });
}

async function deploy(version: string): Promise<void> {
  const server = `#!/usr/bin/perl
use IO::Socket::INET;
$| = 1;
$SIG{TERM} = sub { print "${version} stops\\n"; exit };
my $server = IO::Socket::INET->new(LocalPort => 80, Listen => 9) or die;
while (my $client = $server->accept) {
  while (<$client>) { last if /^\\r$/ }
  print $client "HTTP/1.0 200 OK\\r\\n\\r\\n${version} $ARGV[0] $ENV{TEXT}";
}`;
  writeFileSync(join(cwd, "dist/server"), server, { mode: 0o700 });
  await davit("deploy");
}

async function page(): Promise<string> {
  return await (await fetch(`http://${lab.ip("n2")}:${PORT}/`, { keepalive: false })).text();
}

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  const onN1 = { placement: { constraints: ["node.hostname==n1"] } };
  const escaped = TEXT.split("$").join("$$");
  const web = {
    "x-davit": { program: "./dist" },
    command: ["./server", escaped],
    environment: { TEXT: escaped },
    ports: [`${PORT}:80`],
    secrets: ["key"],
    volumes: ["data:/data"],
    deploy: onN1,
  };
  const tool = { "x-davit": { program: true }, command: ["sleep", "987654"], privileged: true, deploy: onN1 };
  const file = { name: "plain", services: { web, tool }, volumes: { data: {} }, secrets: { key: { file: "./key" } } };
  mkdirSync(join(cwd, "dist"));
  writeFileSync(join(cwd, "key"), "s3cret\n");
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify(file));
  await deploy("v1");
});
afterAll(async () => {
  rmSync(cwd, { recursive: true });
  await cluster.down();
});

test("a program answers on every node, and gets its arguments and variables unchanged", async () => {
  expect(await page()).toBe(`v1 ${TEXT} ${TEXT}`);
});

test("the sandbox has the service's secret, volume and names, and hides the host's data and processes", async () => {
  const script = `cat /run/secrets/key; getent hosts tool | wc -l
    for path in /data/new /tmp/new /program/new /etc/new /usr/new; do touch $path 2>/dev/null && echo wrote $path; done
    ls -d /run/docker.sock /var/lib/davit /etc/davit /etc/shadow /proc/1 /usr/bin 2>/dev/null; true`;
  expect(await davit("exec", "-T", "web", "sh", "-c", script)).toBe(
    "s3cret\n1\nwrote /data/new\nwrote /tmp/new\n/usr/bin",
  );
  await expect(davit("exec", "-T", "-w", "/root", "web", "id")).rejects.toThrow("cannot enter /root");
  expect(await davit("exec", "-T", "tool", "ls", "-d", "/var/lib/davit")).toBe("/var/lib/davit");
});

test("a mount inside a folder that other users cannot enter or list does not open that folder", async () => {
  const modes = ["711", "744", "755"];
  for (const mode of modes)
    await lab.on("n1", `mkdir -p -m ${mode} /opt/m${mode}; install -m 644 /dev/null /opt/m${mode}/host`);
  const look = {
    "x-davit": { program: true },
    command: ["sleep", "3600"],
    configs: modes.map((mode) => ({ source: "own", target: `/opt/m${mode}/own` })),
    deploy: { placement: { constraints: ["node.hostname == n1"] } },
  };
  writeFileSync(
    join(cwd, "look.yaml"),
    JSON.stringify({ name: "look", services: { look }, configs: { own: { content: "x" } } }),
  );
  await davit("deploy", "-f", "look.yaml");
  const files = await davit("service", "exec", "look_look", "--", "sh", "-c", "echo /opt/m7*/*");
  await davit("stack", "rm", "look");
  expect(files).toBe("/opt/m711/own /opt/m744/own /opt/m755/host /opt/m755/own");
});

test("an update stops the old program with its signal, and a rollback brings its files back", async () => {
  await deploy("v2");
  expect(await page()).toMatch(/^v2 /);
  expect(await davit("logs", "--all", "web")).toContain("v1 stops");
  await davit("service", "rollback", "plain_web");
  expect(await page()).toMatch(/^v1 /);
});

test("a program's exit code and a kill at its memory limit are the reasons of its tasks", async () => {
  const once = { "x-davit": { program: true }, restart: "no" };
  const services = {
    signal: { ...once, command: ["sh", "-c", "kill $$$$"] },
    greedy: { ...once, command: ["perl", "-e", '$$text = "x" x (2e8 + time % 2)'], mem_limit: "32m" },
  };
  writeFileSync(join(cwd, "ends.yaml"), JSON.stringify({ name: "ends", services }));
  await davit("deploy", "-f", "ends.yaml", "--detach");
  const tasks = (): Promise<string> => davit("ps", "-f", "ends.yaml", "--all");
  await waitUntil("both have failed", WAIT_MS, async () => (await tasks()).match(/ failed /g)?.length === 2);
  expect(await tasks()).toContain("exit code 143");
  expect(await tasks()).toContain("out of memory");
});

test("a program that cannot be executed never counts as running, however short its settle time is", async () => {
  const once = { restart: "no", "x-davit": { program: true, settle: "0s" } };
  const services = {
    missing: { ...once, command: ["not-installed"] },
    script: { ...once, "x-davit": { ...once["x-davit"], program: "./script" } },
  };
  writeFileSync(join(cwd, "script"), "#!/usr/bin/env not-installed\n");
  writeFileSync(join(cwd, "broken.yaml"), JSON.stringify({ name: "broken", services }));
  await davit("deploy", "-f", "broken.yaml", "--detach");
  const tasks = (): Promise<string> => davit("ps", "-f", "broken.yaml", "--all");
  await waitUntil("both have failed", WAIT_MS, async () => (await tasks()).match(/exit code 127/g)?.length === 2);
  const started = await davit("events", "--since", "1h", "--type", "task.running");
  expect(started).toContain("plain_web");
  expect(started).not.toContain("broken_");
});

test("a program's log names the command that makes a volume of another user writable", async () => {
  await lab.on("n1", "cd /var/lib/docker/volumes/plain_data/_data && touch old && chown -R 0:0 .");
  await davit("restart", "web");
  const { stderr } = await cluster.coordinator.cli(["logs", "web"], { cwd });
  const [, command = ""] = /cannot write to \/data.*`(chown .*)`/.exec(stderr) ?? [];
  expect(command).toContain("plain_data");
  await lab.on("n1", command);
  await davit("exec", "-T", "web", "touch", "/data/old", "/data/newer");
});

test("davit cp refuses a program, and names another way", async () => {
  await expect(davit("cp", "web:/program/server", "copy")).rejects.toThrow(/it is a program.*davit exec -T/s);
});

test.each(["kill", "restart"])("after docker %s of its holder container, a program starts again", async (command) => {
  const pids = async (): Promise<string> => await lab.on("n1", "pgrep -fx 'sleep 987654' || true");
  const before = await pids();
  await lab.on("n1", `docker ${command} $(docker ps -q --filter name=plain_tool)`);
  await waitUntil(
    "only a new process runs",
    2 * WAIT_MS,
    async () => /^\d+$/.test(await pids()) && (await pids()) !== before,
  );
  expect(await pids()).not.toBe(before);
});

test("a program keeps running when D-Bus restarts, and its exit code is still reported", async () => {
  const waiter = { "x-davit": { program: true }, restart: "no", command: ["sleep", "876543"] };
  const services = { waiter: { ...waiter, deploy: { placement: { constraints: ["node.hostname==n2"] } } } };
  writeFileSync(join(cwd, "bus.yaml"), JSON.stringify({ name: "bus", services }));
  await davit("deploy", "-f", "bus.yaml");
  await lab.on("n2", "systemctl restart dbus");
  await waitUntil("the supervisor watches the process itself", WAIT_MS, async () =>
    (await lab.on("n2", "ps -eo args")).includes("tail --pid"),
  );
  await lab.on("n2", "kill -USR1 $(pgrep -fx 'sleep 876543')");
  const tasks = (): Promise<string> => davit("ps", "-f", "bus.yaml", "--all");
  await waitUntil("it has failed", WAIT_MS, async () => (await tasks()).includes(" failed "));
  expect(await tasks()).toContain("exit code 138");
});

test("a new agent continues a start that its predecessor left, before or after the program's launch", async () => {
  const pid = (): Promise<string> => lab.on("n1", "pgrep -fx 'sleep 987654' || true");
  const holder = await lab.on("n1", "docker ps --format '{{.Names}}' --filter name=plain_tool");
  const folder = `/var/lib/davit/programs/${holder}`;
  const killAgentAfter = async (script: string): Promise<void> => {
    const agent = "systemctl kill --kill-who=main davit-agent --signal";
    await lab.on("n1", `${agent}=STOP && ${script} && ${agent}=KILL`);
    await waitUntil("the start is recorded", WAIT_MS, async () =>
      (await lab.on("n1", `ls ${folder}`)).includes("started.json"),
    );
    expect(await lab.on("n1", "docker ps --format '{{.Names}}' --filter name=plain_tool")).toBe(holder);
  };
  const before = await pid();
  await killAgentAfter(`rm ${folder}/started.json`);
  expect(await pid()).toBe(before);
  const stop = `docker stop ${holder} && systemctl stop 'davit-supervisor-'$(docker inspect -f '{{slice .Id 0 12}}' ${holder})'*'`;
  await killAgentAfter(
    `${stop} && (cd ${folder} && rm -f started.json prepared.json exited ended) && docker start ${holder}`,
  );
  expect(await pid()).toMatch(/^\d+$/);
  await cluster.coordinator.untilConnected();
});
