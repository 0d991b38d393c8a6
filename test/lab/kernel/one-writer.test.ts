// Tests the watchdog of `on_lease_lost: stop` with cgroup v2 and Docker's cgroup driver systemd, which the other lab
// hosts do not have. They show the replacement on another node; here one host is enough.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";
import { HOLD_STARTS, LOG_FOLDER, writerService } from "../harness/writers.ts";
import { eventually, joinVms, startVms, submit, untilHealthy, VmLab } from "./vm-lab.ts";

const CGROUPS = "/sys/fs/cgroup/system.slice/system-davit_*.slice";
const lab = new VmLab(testPlace());
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startVms(lab, "vm", ["n1"]);
  await joinVms(cluster);
});
afterAll(() => cluster.down());

async function untilOutput(what: string, script: string, expected: string): Promise<void> {
  await eventually(
    what,
    () => lab.on("n1", script),
    (output) => output === expected,
  );
}

test("with cgroup v2, the watchdog kills a task while agent and Docker hang, and a start that Docker completes later never runs", async () => {
  const stack = new LabStack(cluster, "one");
  const countLines = (): Promise<string> => lab.on("n1", `wc -l <${LOG_FOLDER}/writers.log`);
  expect(await lab.on("n1", "docker info -f '{{.CgroupDriver}} {{.CgroupVersion}}'")).toBe("systemd 2");
  // Shorter pauses would use up the emulated processor.
  const writer = writerService(stack, {}, 2);
  await submit(stack, { db: writer, late: writer });
  for (const service of ["db", "late"]) await untilHealthy(stack, service);

  await lab.on("n1", `${HOLD_STARTS}; docker kill $(docker ps -q --filter label=davit.service=one_late)`);
  await untilOutput("the next start hangs", "ls /run/held", "/run/held");
  // systemd restarts a hanging agent, which must not get a new lease.
  await cluster.coordinator.kill();
  await lab.on("n1", "systemctl kill --kill-whom=main -s STOP davit-agent docker containerd");
  await untilOutput("both cgroups are frozen", `cat ${CGROUPS}/cgroup.freeze`, "1\n1");
  await untilOutput("no process is left", `grep -h populated ${CGROUPS}/cgroup.events | uniq`, "populated 0");
  const lines = await countLines();

  await lab.on(
    "n1",
    "systemctl daemon-reload; rm /run/hold; systemctl kill --kill-whom=main -s CONT docker containerd",
  );
  await untilOutput("the late start is killed", "ls /run/davit/fence-killed-* | wc -l", "2");
  expect(await countLines()).toBe(lines);

  await cluster.coordinator.start();
  await eventually("the tasks write again", countLines, (count) => count !== lines);
  await stack.remove();
  const leftovers = `ls -d ${CGROUPS} 2>/dev/null; systemctl list-units --no-legend 'system-davit_*'`;
  await untilOutput("no cgroup is left", leftovers, "");
});
