// Tests on real hosts that every Compose key that is passed to Docker takes effect in the container. Also tests
// configs, hooks, and the errors for options that an engine does not support. Keys that this machine or engine cannot
// verify are skipped by name and listed in docs/compose.md.

import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KEYS } from "#compose/keys/table.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import type { CommandResult } from "../harness/run-command.ts";
import { fetchPage, LabStack } from "../harness/stack.ts";
import { ASSERTIONS, SEPARATELY_TESTED_KEYS, UNTESTED_KEYS } from "./runtime/assertions.ts";

const lab = testLab();
const FIXTURE = join(import.meta.dirname, "runtime");
let cluster: Cluster;
let folder: string;
let hasUnifiedCgroups: boolean;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  folder = mkdtempSync(join(lab.directory, "compose-"));
  cpSync(FIXTURE, folder, { recursive: true });
  // create a block device without a real disk; I/O limits can still be set on it
  for (const node of cluster.nodes) await lab.on(node, "mknod /dev/davit0 b 254 0; mkdir -p /srv/davit-slave");
  hasUnifiedCgroups = (await lab.on("n1", "stat -fc %T /sys/fs/cgroup")).trim() === "cgroup2fs";
  const result = await deploy("--timeout", "60s");
  if (result.exitCode !== 0) throw new Error(`deploy: exit code ${result.exitCode}: ${result.stderr}${result.stdout}`);
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

function deploy(...more: readonly string[]): Promise<CommandResult> {
  const env = { IMAGE: `${lab.registry}/web:v1`, CHECKED_IMAGE: `${lab.registry}/web:checked` };
  return cluster.coordinator.cli(["deploy", "--name", "keys", ...more], { cwd: folder, env });
}

async function taskOf(service: string): Promise<TaskView> {
  const [task] = await new LabStack(cluster, "keys").tasks(service);
  if (task === undefined) throw new Error(`${service} has no task`);
  return task;
}

/** Runs a script in a service's container and returns its output. */
async function inside(service: string, script: string): Promise<string> {
  const { node, containerId } = await taskOf(service);
  return (await lab.on(node ?? "", `docker exec -u 0 ${containerId} /bin/sh -c '${script}'`)).trim();
}

async function inspect(service: string, format: string): Promise<string> {
  const { node, containerId } = await taskOf(service);
  return (await lab.on(node ?? "", `docker inspect -f '${format}' ${containerId}`)).trim();
}

const UNTESTED_IN_DOCS = sectionOf(readFileSync(join(import.meta.dirname, "../../../docs/compose.md"), "utf8"));

function sectionOf(docs: string): string {
  return /^## Keys that are not fully tested$(.*?)^## /ms.exec(docs)?.[1] ?? "";
}

test("every Compose key that is passed to Docker has a lab test or is listed as untested", () => {
  const known = new Set([
    ...ASSERTIONS.flatMap(({ keys }) => keys.split(" ")),
    ...SEPARATELY_TESTED_KEYS,
    ...Object.keys(UNTESTED_KEYS),
  ]);
  const engineKeys = Object.entries(KEYS)
    .filter(
      ([path, { support }]) => support === "engine" && path.startsWith("services.*.") && !path.includes(".deploy."),
    )
    .map(([path]) => path.slice("services.*.".length));
  expect(engineKeys.filter((key) => !known.has(key))).toEqual([]);
  expect([...known].filter((key) => KEYS[`services.*.${key}`] === undefined)).toEqual([]);
});

describe("Compose keys inside the container", () => {
  test.each(ASSERTIONS)(
    "setting $keys in a Compose file takes effect in the container",
    async ({ service, probe, inspect: isInspected, expected }) => {
      const seen = await (isInspected === true ? inspect(service, probe) : inside(service, probe));
      if (typeof expected === "string") expect(seen).toBe(expected);
      else expect(seen).toMatch(expected);
    },
  );

  test("cap_drop removes a capability from the container, and cap_add adds one", async () => {
    const mask = Number.parseInt((await inside("box", "grep CapBnd /proc/1/status")).slice(-4), 16);
    expect([(mask >> 12) & 1, (mask >> 13) & 1]).toEqual([1, 0]);
  });

  test("a container in host mode shares the node's network, IPC and UTS namespaces, and one with network_mode none has only loopback", async () => {
    const { node = "" } = await taskOf("host");
    expect(await inside("host", "hostname")).toBe((await lab.on(node, "hostname")).trim());
    expect(await inside("host", "ip addr")).toContain(lab.ip(node));
    for (const kind of ["net", "ipc", "uts"])
      expect(await inside("host", `ls -l /proc/self/ns/${kind}`)).toContain(
        (await lab.on(node, `readlink /proc/self/ns/${kind}`)).trim(),
      );
    expect(await inside("alone", "ls /sys/class/net | cat")).toBe("lo");
  });

  test("block I/O limits apply to the device that they name", async () => {
    if (hasUnifiedCgroups) {
      const limits = await inside("limits", "cat /sys/fs/cgroup/io.max");
      return expect(limits).toMatch(/254:0 rbps=12582912 wbps=1048576 riops=120 wiops=30/);
    }
    const files = { read_bps: 12_582_912, read_iops: 120, write_bps: 1_048_576, write_iops: 30 };
    for (const [file, rate] of Object.entries(files))
      expect(await inside("limits", `cat /sys/fs/cgroup/blkio/blkio.throttle.${file}_device`)).toBe(`254:0 ${rate}`);
  });

  test("blkio_config.weight and weight_device are passed to Docker", async ({ skip }) => {
    expect(UNTESTED_IN_DOCS).toContain("`blkio_config.weight`");
    if (hasUnifiedCgroups) skip("the unified hierarchy weighs block I/O where the kernel has a scheduler for it");
    const weights = await inspect("limits", "{{.HostConfig.BlkioWeight}} {{json .HostConfig.BlkioWeightDevice}}");
    if (weights.startsWith("0")) skip("this kernel has no weights of block I/O, so the engine drops them");
    expect(weights).toBe('300 [{"Path":"/dev/davit0","Weight":400}]');
  });

  test("device_cgroup_rules allow access to a device that does not exist yet", async ({ skip }) => {
    if (hasUnifiedCgroups) skip("the unified hierarchy keeps device rules in the kernel alone");
    expect(await inside("limits", "cat /sys/fs/cgroup/devices/devices.list")).toContain("c 42:* rwm");
  });

  test("mem_swappiness and oom_kill_disable are set in the container's cgroup", async ({ skip }) => {
    if (hasUnifiedCgroups) skip("the unified hierarchy has neither");
    const shop = new LabStack(cluster, "oom");
    await shop.mustDeploy({
      web: { image: shop.image("v1"), mem_limit: "64m", mem_swappiness: 10, oom_kill_disable: true },
    });
    const [task] = await shop.tasks("web");
    const files = "/sys/fs/cgroup/memory/memory.swappiness /sys/fs/cgroup/memory/memory.oom_control";
    const seen = await lab.on(task?.node ?? "", `docker exec ${task?.containerId} cat ${files}`);
    expect(seen).toMatch(/^10\noom_kill_disable 1\n/);
    await shop.remove();
  });

  for (const [key, why] of Object.entries(UNTESTED_KEYS)) {
    test(`setting ${key} in a Compose file takes effect in the container`, ({ skip }) => {
      expect(UNTESTED_IN_DOCS).toContain(`\`${key}\``);
      skip(why);
    });
  }
});

describe("options that a node's Docker engine does not support", () => {
  // Only n1 has Docker 20.10, whose refusals these are.
  const onN1 = { placement: { constraints: ["node.hostname == n1"] } };
  // Each deploy waits until its timeout, so they wait together.
  test.concurrent.each([
    [
      "annotations",
      { annotations: { a: "b" } },
      /annotations needs Docker 24 \(API 1\.43\); the engine on this node has API 1\.41/,
    ],
    [
      "subpath",
      { volumes: [{ type: "volume", source: "data", target: "/d", volume: { subpath: "x" } }] },
      /subpath needs Docker 26 \(API 1\.45\)/,
    ],
    ["privileged", { privileged: true }, /unable to apply caps: operation not permitted/],
    ["gpus", { gpus: "all" }, /could not select device driver/],
    ["storage_opt", { storage_opt: { size: "1g" } }, /storage-opt is supported only for overlay over xfs/],
    ["a runtime that is not there", { runtime: "nope" }, /[Uu]nknown runtime specified nope/],
  ])(
    "when Docker cannot apply an option (%s), the task's attempt fails with the reason and the deploy exits with an error",
    async (option, keys, words) => {
      const shop = new LabStack(cluster, `lacks-${option.replaceAll(/[^a-z]/g, "-")}`);
      const result = await shop.deploy(
        { web: { image: shop.image("v1"), deploy: onN1, ...keys } },
        ["--timeout", "8s"],
        ["data"],
      );
      expect(result.exitCode).not.toBe(0);
      await shop.untilReason("web", words);
      await shop.remove();
    },
  );
});

describe("configs and bind mounts", () => {
  test("configs appear in the container with the requested owner and mode, and are read-only", async () => {
    expect(await inside("box", "cat /site /srv/site.conf")).toBe("listen 8080;\nlisten 8080;");
    expect(await inside("box", "stat -c %a:%u:%g /site /run/note; cat /run/note")).toBe(
      "444:0:0\n440:103:104\nfor nobody",
    );
    expect(await inside("box", "echo x > /srv/site.conf || true; cat /srv/site.conf")).toBe("listen 8080;");
  });

  test("a missing source directory of a bind mount is created on the node", async () => {
    const { node = "" } = await taskOf("box");
    expect(await lab.on(node, "stat -c %F /srv/davit-made")).toContain("directory");
  });

  test("changing a config replaces only the tasks that mount it, on all nodes, and removing the stack deletes the config's content from the nodes", async () => {
    const shop = new LabStack(cluster, "conf");
    const text = (contents: string): string =>
      JSON.stringify({
        services: {
          web: {
            image: shop.image("v1"),
            configs: ["page"],
            deploy: { mode: "global", update_config: { parallelism: 0 } },
          },
          other: { image: shop.image("v1") },
        },
        configs: { page: { content: contents } },
      });
    const put = (contents: string, ...more: readonly string[]): Promise<string> =>
      cluster.coordinator.must(["deploy", "-f", "-", "--name", "conf", ...more], { stdin: text(contents) });
    await put("one");
    const before = await shop.containers("other");
    const held = await Promise.all(cluster.nodes.map((node) => lab.on(node, "ls /var/lib/davit/configs")));
    expect(await put("two", "--dry-run")).toContain("config page changed");
    await put("two");
    expect(await shop.containers("other")).toEqual(before);
    for (const task of await shop.tasks("web"))
      expect(await lab.on(task.node ?? "", `docker exec ${task.containerId} cat /page`)).toBe("two");
    await shop.remove();
    await waitUntil("the nodes keep no contents of it", 60_000, async () => {
      const now = await Promise.all(cluster.nodes.map((node) => lab.on(node, "ls /var/lib/davit/configs")));
      return now.every((names, at) => names.split("\n").length < (held[at] ?? "").split("\n").length);
    });
  });

  test("a container has its configs when its host reboots while the coordinator is down", async () => {
    const { node = "", containerId } = await taskOf("box");
    await cluster.coordinator.stop();
    await lab.reboot(node);
    const filter = "davit.service=keys_box";
    await waitUntil("it runs again", 60_000, async () => {
      const found = await lab.containers(node, filter).catch(() => []);
      return found.length === 1 && found[0]?.Id === containerId;
    });
    const [container] = await lab.containers(node, filter);
    expect(await lab.on(node, `docker exec ${container?.Id} cat /site`)).toBe("listen 8080;");
    await cluster.coordinator.start();
    await new LabStack(cluster, "keys").untilHealthy("box", 1);
    expect((await taskOf("box")).containerId).toBe(container?.Id);
  });
});

describe("hooks", () => {
  test("a post_start hook runs with its configured options, and a pre_stop hook runs before the container stops", async () => {
    expect(await inside("box", "cat /scratch/hook")).toBe("hook 0 /etc");
    const { node = "" } = await taskOf("box");
    await cluster.coordinator.must(["service", "scale", "keys_box=0"]);
    expect(await lab.on(node, "cat /var/lib/docker/volumes/keys_data/_data/log")).toMatch(/stopped/);
  });

  test("a failing post_start hook fails the attempt with its exit code and output", async () => {
    const shop = new LabStack(cluster, "hook");
    const web = { image: shop.image("v1"), post_start: [{ command: ["/bin/sh", "-c", "echo no seed; exit 9"] }] };
    const result = await shop.deploy({ web }, ["--timeout", "8s"]);
    expect(result.exitCode).not.toBe(0);
    await shop.untilReason("web", /post_start hook \/bin\/sh …: exit code 9: no seed/);
    await shop.remove();
  });
});

test("deploy --build builds and pushes the image with the user's docker command, and the nodes run the result", async () => {
  const shop = new LabStack(cluster, "built");
  const image = `${lab.registry}/built:v1`;
  const context = mkdtempSync(join(lab.directory, "build-"));
  writeFileSync(join(context, "Dockerfile"), `FROM ${shop.image("v1")}\nARG COLOUR\nENV WEB_VERSION=$COLOUR\n`);
  const build = { context: ".", args: ["COLOUR"] };
  const web = {
    image,
    build,
    stop_grace_period: "1s",
    ports: ["8300:8080"],
    "x-davit": { health: { http: { port: 8080, path: "/" } } },
  };
  writeFileSync(join(context, "compose.yaml"), JSON.stringify({ services: { web } }));
  // in this test the user's Docker engine is on a lab host, which has the files at the same path
  writeFileSync(join(context, "docker"), `#!/bin/sh\nexec ssh -F ${lab.directory}/ssh/config n1 docker "$@"\n`, {
    mode: 0o755,
  });
  await lab.on(
    "n1",
    `mkdir -p ${context} && cat > ${context}/Dockerfile <<'EOF'\n${readFileSync(join(context, "Dockerfile"), "utf8")}EOF`,
  );
  const env = { PATH: `${context}:${process.env["PATH"]}` };
  const deployColour = (COLOUR: string, ...flags: string[]) =>
    cluster.coordinator.must(["deploy", "--name", "built", ...flags], { cwd: context, env: { ...env, COLOUR } });
  await deployColour("green", "--build");
  expect(await fetchPage(cluster, "n1", 8300)).toContain("version=green");
  await deployColour("blue", "--build");
  expect(await fetchPage(cluster, "n1", 8300)).toContain("version=blue");
  expect(await deployColour("blue", "--build")).toContain("nothing to change");
  expect(await deployColour("blue")).toContain("nothing to change");
  await shop.remove();
  rmSync(context, { recursive: true, force: true });
});

test("a deploy reports a missing or oversized config with its line in the Compose file", async () => {
  writeFileSync(
    join(folder, "wrong.yaml"),
    "services: {web: {image: x, configs: [a, b]}}\nconfigs:\n  a: {file: ./nope}\n  b: {file: ./big}\n",
  );
  writeFileSync(join(folder, "big"), "x".repeat(600 * 1024));
  const result = await deploy("-f", "wrong.yaml");
  expect(result.exitCode).toBe(2);
  expect(result.stderr).toMatch(/wrong\.yaml:3:\d+ configs\.a\.file/);
  expect(result.stderr).toMatch(/wrong\.yaml:1:\d+ services\.web\.configs\[1\]: 'b' is larger than 500 KiB/);
});
