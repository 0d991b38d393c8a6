// Tests what the agent does so that a container runs alike on old and new versions of Docker and containerd.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { DaemonFacts } from "#workers/agent/engine/daemon-facts.ts";
import { adaptToEngine } from "#workers/agent/engine/runtime-config.ts";
import { taskAssignmentOf } from "../agent-world.ts";

const { container } = taskAssignmentOf(1);

/** Creates the files of a host whose Docker has these options and settings. */
function hostWith(options = "", settings = "{}") {
  const root = mkdtempSync(join(tmpdir(), "davit-daemon-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (folder: string, files: Record<string, string>): void => {
    mkdirSync(join(root, folder), { recursive: true });
    for (const [name, text] of Object.entries(files)) writeFileSync(join(root, folder, name), text);
  };
  write(".", { "docker.pid": "7", "daemon.json": settings });
  write("7", { cmdline: `dockerd --config-file ${root}/daemon.json ${options}`.replaceAll(" ", "\0") });
  const startContainerd = (pid: string, limit: number, unit = "containerd.service"): void =>
    write(pid, {
      comm: "containerd\n",
      cgroup: `0::/system.slice/${unit}\n`,
      limits: `Max open files            1024                 ${limit}               files\n`,
      maps: "7f00-7f40 r--s 00000000 fe:01 42      /srv/my images/io.containerd.metadata.v1.bolt/meta.db\n",
    });
  startContainerd("5", 524_288);
  return { root, startContainerd, facts: new DaemonFacts(join(root, "docker.sock"), root) };
}

test("the limit and the folder are those of the host's present containerd, never of a task with that name", async () => {
  const { root, facts, startContainerd } = hostWith();
  expect([await facts.openFilesLimit(), await facts.containerdDir()]).toEqual([524_288, "/srv/my images"]);
  startContainerd("5", 10, "docker-1.scope/system.slice/containerd.service");
  expect(await facts.openFilesLimit()).toBeUndefined();
  rmSync(join(root, "5"), { recursive: true });
  startContainerd("9", 4_096);
  expect(await facts.openFilesLimit()).toBe(4_096);
});

test("a limit of open files in Docker's settings or in the service wins", async () => {
  expect(await hostWith("--default-ulimit nofile=9:9").facts.openFilesLimit()).toBeUndefined();
  expect(await hostWith("", '{"default-ulimits": {"nofile": {}}}').facts.openFilesLimit()).toBeUndefined();
  const limitsWith = (name: string) =>
    adaptToEngine({ ...container, runtime: { ulimits: [{ name, soft: 1, hard: 2 }] } }, { openFilesLimit: 9 }).runtime
      .ulimits;
  expect(limitsWith("nofile")).toEqual([{ name: "nofile", soft: 1, hard: 2 }]);
  expect(limitsWith("nproc")).toMatchObject([{ name: "nproc" }, { name: "nofile", soft: 9, hard: 9 }]);
});

test("from Docker 28 on, a sysctl for eth0 is an option of the endpoint, unless its value holds a second one", () => {
  const others = { "net.core.somaxconn": "7", "net.ipv4.conf.eth0.rp_filter": "1,net.ipv4.conf.IFNAME.forwarding=1" };
  const runtime = { sysctls: { ...others, "net.ipv6.conf.eth0.disable_ipv6": "1" } };
  expect(adaptToEngine({ ...container, runtime }, { apiVersion: "1.48" })).toEqual({
    runtime: { sysctls: others },
    endpoint: { DriverOpts: { "com.docker.network.endpoint.sysctls": "net.ipv6.conf.IFNAME.disable_ipv6=1" } },
  });
  expect(adaptToEngine({ ...container, runtime }, { apiVersion: "1.47" })).toEqual({ runtime, endpoint: {} });
  expect(adaptToEngine({ ...container, runtime, networkMode: "service" }, { apiVersion: "1.48" }).runtime).toEqual(
    runtime,
  );
});

test("host-gateway becomes an address, unless Docker's settings name one", async () => {
  const runtime = { extraHosts: ["host:host-gateway", "host-gateway:10.0.0.2"] };
  expect(adaptToEngine({ ...container, runtime }, { hostGateway: "172.17.0.1" }).runtime.extraHosts).toEqual([
    "host:172.17.0.1",
    "host-gateway:10.0.0.2",
  ]);
  expect(await hostWith().facts.hasOwnHostGateway()).toBe(false);
  expect(await hostWith("--host-gateway-ip 10.0.0.1").facts.hasOwnHostGateway()).toBe(true);
  expect(await hostWith("", '{"host-gateway-ips": ["10.0.0.1"]}').facts.hasOwnHostGateway()).toBe(true);
});
