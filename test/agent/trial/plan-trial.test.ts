// Tests which container the trial of a backup gets, and which services get none.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { PROGRAM_IMAGE } from "#core/model/services/program.ts";
import type { ContainerSpec, Mount } from "#core/model/services/service-spec.ts";
import { planTrial, type Trial, type TrialInput } from "#workers/agent/trial/plan-trial.ts";
import { taskAssignmentOf } from "../agent-world.ts";

const GIB = 1024 ** 3;
const TASK = taskAssignmentOf(1, { serviceName: "shop_db", stack: "shop" });
const mountOf = (volume: string, target: string): Mount => ({ kind: "volume", volume, target, readOnly: false });

function inputOf(container: Partial<ContainerSpec>, task: Partial<TaskAssignment> = {}): TrialInput {
  return {
    task: { ...TASK, ...task, container: { ...TASK.container, ...container } },
    volume: "data",
    restoredVolume: "trial",
    imagePaths: [],
    hostname: "shop-db-1",
    usedMemoryBytes: GIB,
    availableMemoryBytes: 4 * GIB,
  };
}

function trialOf(input: TrialInput): Trial {
  const trial = planTrial(input);
  return trial.kind === "start" ? trial : expect.fail(trial.reason);
}

test("a trial keeps the service's settings, but has no network, ports, devices, labels or precedence", () => {
  const kept = { capAdd: ["cap_chown", "IPC_LOCK"], shmSizeBytes: 5, runtimeName: "runsc" };
  const runtime = {
    ...kept,
    devices: [{ source: "/dev/sda", target: "/dev/sda", permissions: "rw" }],
    sysctls: { "net.core.somaxconn": "9", "net.ipv4.conf.eth0.forwarding": "1" },
    cgroupParent: "shop.slice",
    oomKillDisable: true,
    oomScoreAdj: -500,
  };
  const settings = { env: { A: "1" }, labels: { "traefik.enable": "true" }, logging: { driver: "gelf", options: {} } };
  const hostPorts = [{ target: 80, published: 80, protocol: "tcp" as const }];
  const { task } = trialOf(inputOf({ ...settings, runtime, networkMode: "host" }, { hostPorts }));
  expect(task.hostPorts).toEqual([]);
  expect(task.container).toEqual({
    ...TASK.container,
    env: { A: "1" },
    hostname: "shop-db-1",
    networkMode: "none",
    runtime: {
      ...kept,
      sysctls: { "net.core.somaxconn": "9" },
      extraHosts: ["shop-db-1:127.0.0.1", "shop_db:127.0.0.1", "db:127.0.0.1"],
      cpuShares: 256,
      oomScoreAdj: 1_000,
      memorySwapBytes: 2 * GIB,
    },
  });
  expect(trialOf(inputOf({ runtime: { runtimeName: "nvidia" } })).task.container.runtime.runtimeName).toBeUndefined();
});

test("a trial mounts no live volume and no folder of the host, and gets a copy of a configuration", () => {
  const secret: Mount = { kind: "secret", secret: "key", target: "/key", mode: 0o400 };
  const binds = ["/srv/wal", "/var/run/docker.sock"].map((source): Mount => ({
    kind: "bind",
    source,
    target: source,
    readOnly: false,
  }));
  const mounts = [mountOf("data", "/data/"), mountOf("conf", "/conf"), mountOf("dumps", "/dumps"), secret, ...binds];
  const conf = { name: "conf", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: true };
  const input = inputOf(
    { mounts },
    { volumes: [{ ...conf, isConfiguration: true }], imageVolumes: { "/own": "live" } },
  );
  const { task, substitutes } = trialOf({ ...input, imagePaths: ["/data", "/own"] });
  expect(task.container.mounts).toEqual([
    mountOf("trial", "/data/"),
    mountOf("trial-0", "/conf"),
    mountOf("trial-1", "/dumps"),
    secret,
    mountOf("trial-2", "/srv/wal"),
    mountOf("trial-3", "/own"),
  ]);
  expect(substitutes.map(({ kind }) => kind)).toEqual(["copy", "empty", "empty", "empty"]);
  expect([task.volumes.map(({ name }) => name), task.imageVolumes]).toEqual([["trial-0"], {}]);
});

test.each([
  [0, 2, true],
  [1, 1, false],
  [3, 2, true],
])("with 4 GiB available and a limit of %i GiB, a trial gets %i GiB", (limit, given, isMemoryReduced) => {
  const resources = { ...TASK.resources, limits: { cpus: 2, pids: 9, memoryBytes: limit * GIB } };
  const limits = { cpus: 2, pids: 9, memoryBytes: given * GIB };
  expect(trialOf(inputOf({}, { resources }))).toMatchObject({ task: { resources: { limits } }, isMemoryReduced });
});

test.each([
  ["a job", inputOf({}, { isJob: true })],
  ["without a container", inputOf({ image: PROGRAM_IMAGE })],
  ["privileges", inputOf({ runtime: { privileged: true } })],
  ["privileges", inputOf({ runtime: { capAdd: ["SYS_ADMIN"] } })],
  ["privileges", inputOf({ runtime: { ipcMode: "host" } })],
  ["privileges", inputOf({ runtime: { securityOpt: ["systempaths=unconfined"] } })],
  ["privileges", inputOf({ postStart: [{ argv: ["true"], env: {}, privileged: true }] })],
  ["too little free memory", { ...inputOf({}), availableMemoryBytes: 1.9 * GIB }],
  ["too little free memory", { ...inputOf({}), usedMemoryBytes: 0, availableMemoryBytes: 0.1 * GIB }],
])("a service gets no trial for the reason '%s' (case %#)", (reason, input) => {
  expect(planTrial(input)).toEqual({ kind: "skipped", reason: expect.stringContaining(reason) as unknown });
});
