// Tests programs without containers with cgroup v2, which users' hosts have and the other lab hosts lack.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { UsageView } from "#contract/monitoring/usage.ts";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";
import { davit, download, eventually, joinVms, startVms, submit, untilHealthy, VmLab } from "./vm-lab.ts";

const MIB = 1_024 ** 2;
const lab = new VmLab(testPlace());
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await startVms(lab, "vm", ["n1"]);
  await joinVms(cluster);
  stack = new LabStack(cluster, "plain");
  const program = { "x-davit": { program: true } };
  await submit(
    stack,
    {
      web: {
        ...program,
        command: ["busybox", "httpd", "-f", "-h", "/data"],
        ports: ["8094:80"],
        volumes: ["data:/data"],
        deploy: { resources: { limits: { cpus: "0.5", memory: "64M", pids: 50 } } },
      },
      greedy: {
        ...program,
        command: ["dd", "if=/dev/zero", "of=/dev/null", "bs=64M", "count=1"],
        deploy: { resources: { limits: { memory: "32M" } }, restart_policy: { condition: "none" } },
      },
    },
    { data: {} },
  );
  await untilHealthy(stack, "web");
});
afterAll(() => cluster.down());

function exec(...command: string[]): Promise<string> {
  return davit(cluster, "service", "exec", "plain_web", "--", ...command);
}

test("a program serves what a command has written to its volume", async () => {
  await exec("sh", "-c", "printf hello >/data/page");
  expect(await download(`http://${lab.ip("n1")}:8094/page`)).toBe("hello");
});

test("a program is in a cgroup with its limits, and davit top shows its memory", async () => {
  const unit = await lab.on("n1", "cut -d: -f3 /proc/$(pgrep -o -f '^[^ ]*busybox httpd')/cgroup");
  expect(await lab.on("n1", `cd '/sys/fs/cgroup${unit}/..' && cat cpu.max memory.max pids.max`)).toBe(
    `50000 100000\n${64 * MIB}\n50`,
  );
  await eventually(
    "davit top shows the program's memory",
    () => cluster.coordinator.get<UsageView>("/v1/usage"),
    ({ services }) => services.some(({ name, memoryBytes = 0 }) => name === "plain_web" && memoryBytes > 0),
  );
});

test("a kill at the memory limit is the reason of a program's task", async () => {
  const [task] = await eventually(
    "greedy has failed",
    () => stack.tasks("greedy", true),
    (tasks) => tasks.some(({ state }) => state === "failed" || state === "rejected"),
  );
  expect(task?.reason).toContain("out of memory");
});

test("a removed stack leaves no process and no cgroup of its programs", async () => {
  await stack.remove();
  expect(await lab.on("n1", "ps -eo args")).not.toContain("httpd");
  await eventually(
    "no cgroup is left",
    () => lab.on("n1", "ls /sys/fs/cgroup/system.slice"),
    (names) => !/davit.*\.slice/.test(names),
  );
});
