// Tests a cluster of three real hosts under failures of power, network links, agents, Docker and the coordinator. The
// tests ask Docker, not davit, whether containers were restarted. Each test leaves the cluster healthy for the next.

import { Database } from "bun:sqlite";
import { cpSync, rmSync } from "node:fs";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { type Cluster, CoordinatorProcess, joinNodes, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
/** Has one task on each node, for tests in which running tasks must not be affected. */
let steady: LabStack;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  steady = new LabStack(cluster, "steady");
  await steady.mustDeploy({ web: steadyService("v1") });
});
afterAll(async () => {
  await lab.heal();
  await cluster.down();
});
afterEach(async () => {
  await lab.heal();
  await allReady();
});

const REPLICAS = 4;

async function nodes(): Promise<ReadonlyMap<string, NodeView>> {
  return new Map((await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes")).map((node) => [node.name, node]));
}

function allReady(): Promise<number> {
  return cluster.coordinator.untilConnected();
}

function steadyService(tag: string): ServiceText {
  return { image: steady.image(tag), stop_grace_period: "1s", deploy: { mode: "global" } };
}

/** Waits until the steady service has a container on each node, and returns them by node. */
async function steadyContainers(): Promise<ReadonlyMap<string, readonly string[]>> {
  await steady.untilHealthy("web", cluster.nodes.length);
  return await steady.containers("web");
}

function without(containers: ReadonlyMap<string, readonly string[]>, node: string): readonly string[] {
  return [...containers].flatMap(([name, ids]) => (name === node ? [] : ids));
}

/** Returns the ID, node and attempt number of each task of the steady service. */
async function attempts(): Promise<readonly string[]> {
  return (await steady.tasks("web")).map(({ id, node, attempt }) => `${id} ${node} ${attempt}`).sort();
}

async function deployed(name: string, more: Readonly<Record<string, unknown>> = {}): Promise<LabStack> {
  const stack = new LabStack(cluster, name);
  await stack.mustDeploy({
    web: { image: stack.image("v1"), stop_grace_period: "1s", deploy: { replicas: REPLICAS }, ...more },
  });
  return stack;
}

/**
 * Drops packets inside a host. The rules are set from this machine, so this also works while the host is unreachable.
 */
async function drop(host: string, ...rules: readonly string[]): Promise<void> {
  const chains = rules.map((rule, at) => `chain c${at} { type filter hook ${rule} }`);
  await inNetwork(host, `table ip testdrop {\n${chains.join("\n")}\n}\n`);
}

async function undrop(host: string): Promise<void> {
  await inNetwork(host, "delete table ip testdrop");
}

async function inNetwork(host: string, rules: string): Promise<void> {
  const pid = (await lab.run("pid", host)).trim();
  await runOrThrow(["nsenter", "-t", pid, "-n", "nft", "-f", "-"], { stdin: rules });
}

/** Rules that drop all packets from this machine and all packets to it. */
const fromHere = () => `input priority 0; ip saddr ${lab.gateway} drop;`;
const toHere = () => `output priority 0; ip daddr ${lab.gateway} drop;`;

describe("loss of a host", () => {
  test.each([
    ["its power is pulled", () => lab.run("crash", "n2"), () => lab.start("n2")],
    ["its link is cut", () => lab.cut("n2", "all"), () => lab.heal()],
  ] as const)(
    "when a host is lost because %s, its tasks are replaced within 8 s, and containers on other hosts keep running, even after it returns",
    async (_what, lose, bringBack) => {
      const stack = await deployed("lost");
      const before = await stack.containers("web");
      await lose();
      const remade = await waitUntil("its tasks are made elsewhere", 60_000, async () => {
        const tasks = await stack.tasks("web");
        return tasks.filter(({ node }) => node === "n1" || node === "n3").length === REPLICAS;
      });
      expect(remade).toBeLessThan(8_000);
      // the limit excludes the container start, whose speed depends on the machine
      await stack.untilRunning("web", REPLICAS, 60_000, ["n1", "n3"]);
      const during = await stack.containers("web", ["n1", "n3"]);
      for (const node of ["n1", "n3"])
        expect(during.get(node)).toEqual(expect.arrayContaining([...(before.get(node) ?? [])]));
      expect((await nodes()).get("n2")?.presence).toBe("lost");
      // The lease can expire a moment before the connection notices the silence.
      await waitUntil("the node has a reason", 60_000, async () => Boolean((await nodes()).get("n2")?.message));
      await bringBack();
      await allReady();
      await waitUntil("the extras have ended", 60_000, async () => (await stack.tasks("web")).length === REPLICAS);
      await stack.untilRunning("web", REPLICAS, 60_000);
      const after = await stack.containers("web");
      for (const node of ["n1", "n3"])
        expect(after.get(node)).toEqual(expect.arrayContaining([...(before.get(node) ?? [])]));
      await stack.remove();
    },
  );

  test("when the host with a task's volume is lost, the task waits with a reason, starts nowhere else, and has its data once the host returns", async () => {
    const stack = new LabStack(cluster, "keep");
    await stack.mustDeploy({ store: { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" } }, [
      "data",
    ]);
    const [task] = await stack.tasks("store");
    const home = task?.node ?? "";
    await cluster.coordinator.must(["service", "exec", "keep_store", "--", "sh", "-c", "echo precious > /data/file"]);
    await lab.run("crash", home);
    await waitUntil("the wait is explained", 60_000, async () =>
      (await stack.tasks("store")).some((one) => one.reason.includes(`its data is on ${home}, which is down`)),
    );
    for (const other of cluster.nodes.filter((node) => node !== home))
      expect(await lab.containers(other, "davit.service=keep_store", true)).toEqual([]);
    await lab.start(home);
    await allReady();
    await stack.untilHealthy("store", 1, [home]);
    expect(await cluster.coordinator.must(["service", "exec", "keep_store", "--", "cat", "/data/file"])).toBe(
      "precious",
    );
    await stack.remove();
  });

  test("when most hosts become unreachable at once, no task is replaced; running confirm-dead on one host then replaces that host's tasks", async () => {
    const stack = await deployed("valve");
    const before = await stack.containers("web", ["n1"]);
    await lab.cut("n2", "all");
    await lab.cut("n3", "all");
    await new Promise((resolve) => setTimeout(resolve, 10_000));
    expect(await stack.containers("web", ["n1"])).toEqual(before);
    expect([...(await nodes()).values()].map((node) => node.presence)).not.toContain("lost");
    await cluster.coordinator.must(["node", "confirm-dead", "n2"]);
    await waitUntil(
      "the dead one's tasks run on the one that is left",
      60_000,
      async () => ((await stack.containers("web", ["n1"])).get("n1")?.length ?? 0) > (before.get("n1")?.length ?? 0),
    );
    await lab.heal();
    await cluster.coordinator.must(["node", "activate", "n2"]);
    await allReady();
    await stack.untilRunning("web", REPLICAS, 60_000);
    await stack.remove();
  });
});

describe("network faults", () => {
  test("when the coordinator cannot reach a node directly, it connects through another node, so the node is not marked as lost and keeps its tasks", async () => {
    const before = await steadyContainers();
    await drop("n2", fromHere(), toHere());
    for (let second = 0; second < 14; second++) {
      expect((await nodes()).get("n2")?.presence).not.toBe("lost");
      await new Promise((resolve) => setTimeout(resolve, 1_000));
    }
    expect((await nodes()).get("n2")?.presence).toBe("ready");
    await undrop("n2");
    await allReady();
    expect(await steady.containers("web")).toEqual(before);
  });

  test("when a node can receive packets from the coordinator but cannot send any, it is marked as lost and its tasks are replaced", async () => {
    const stack = await deployed("oneway");
    await lab.cut("n2");
    await drop("n2", toHere());
    await waitUntil("n2 is lost", 60_000, async () => (await nodes()).get("n2")?.presence === "lost");
    await stack.untilRunning("web", REPLICAS, 60_000, ["n1", "n3"]);
    await undrop("n2");
    await lab.heal();
    await allReady();
    expect((await stack.tasks("web")).length).toBeGreaterThanOrEqual(REPLICAS);
    await stack.remove();
  });

  test("a node with 5 percent packet loss is not marked as lost and keeps its containers", async () => {
    const before = await steadyContainers();
    await lab.loss("n3", 5);
    for (let second = 0; second < 15; second++) {
      expect((await nodes()).get("n3")?.presence).not.toBe("lost");
      await new Promise((resolve) => setTimeout(resolve, 1_000));
    }
    await lab.heal();
    expect(await steady.containers("web")).toEqual(before);
  });
});

describe("process failures on a host", () => {
  test("a killed agent restarts and adopts its containers without restarting any", async () => {
    const before = await steadyContainers();
    const attemptsBefore = await attempts();
    await lab.on("n2", "systemctl kill -s KILL davit-agent");
    await waitUntil(
      "the agent is back",
      60_000,
      async () => (await lab.shell("n2", "systemctl is-active davit-agent")).stdout.trim() === "active",
    );
    await allReady();
    expect(await steady.containers("web")).toEqual(before);
    expect(await attempts()).toEqual(attemptsBefore);
  });

  test("after Docker restarts, its tasks run again on the same node", async () => {
    await steadyContainers();
    const homes = (await steady.tasks("web")).map((task) => `${task.id} ${task.node}`).sort();
    await lab.on("n2", "systemctl restart docker");
    await steadyContainers();
    await waitUntil("all are running", 60_000, async () =>
      (await steady.tasks("web")).every((task) => task.state === "running"),
    );
    expect((await steady.tasks("web")).map((task) => `${task.id} ${task.node}`).sort()).toEqual(homes);
  });

  test("when Docker hangs on a node, the outage is reported, a task whose process died is replaced elsewhere, and the other tasks keep running", async () => {
    const before = await steadyContainers();
    const stack = await deployed("hang", { deploy: { replicas: 1 } });
    const [task] = await stack.tasks("web");
    const home = task?.node ?? "";
    const others = cluster.nodes.filter((node) => node !== home);
    const pid = (await lab.on(home, `docker inspect -f '{{.State.Pid}}' ${task?.containerId}`)).trim();
    const isReported = async (): Promise<boolean> => (await nodes()).get(home)?.engineTrouble !== undefined;
    await lab.on(home, "systemctl kill --kill-who=main -s STOP docker");
    try {
      expect(await waitUntil("the node reports its engine", 60_000, isReported)).toBeLessThan(10_000);
      await lab.on(home, `systemctl restart davit-agent && kill -KILL ${pid}`);
      await stack.untilRunning("web", 1, 30_000, others);
      expect((await nodes()).get(home)).toMatchObject({ presence: "ready", engineTrouble: expect.any(String) });
      expect((await stack.tasks("web")).find(({ id }) => id === task?.id)?.state).toBe("failed");
      expect((await steady.tasks("web")).every(({ healthy }) => healthy === true)).toBe(true);
    } finally {
      await lab.on(home, "systemctl kill --kill-who=main -s CONT docker");
    }
    await waitUntil("the engine answers", 60_000, async () => !(await isReported()));
    await waitUntil("one task is left", 90_000, async () => (await stack.tasks("web")).length === 1);
    await stack.untilRunning("web", 1, 60_000);
    expect(await steadyContainers()).toEqual(before);
    await stack.remove();
  });

  test("a task whose container is killed with docker kill gets a new attempt on the same node", async () => {
    await steadyContainers();
    const [task] = await steady.tasks("web");
    await lab.on(task?.node ?? "", `docker kill ${task?.containerId}`);
    await waitUntil("another attempt runs", 60_000, async () =>
      (await steady.tasks("web")).some(
        (one) => one.id === task?.id && one.attempt === (task?.attempt ?? 0) + 1 && one.state === "running",
      ),
    );
    expect((await steady.tasks("web")).length).toBe(cluster.nodes.length);
  });

  test("a host that reboots while the coordinator is down starts its tasks without the coordinator", async () => {
    const others = without(await steadyContainers(), "n2");
    await cluster.coordinator.stop();
    await lab.run("reboot", "n2");
    await lab.wait("n2");
    await steady.untilRunning("web", 1, 60_000, ["n2"]);
    await cluster.coordinator.start();
    await allReady();
    expect(without(await steadyContainers(), "n2")).toEqual(others);
  });
});

describe("coordinator failures", () => {
  test("no container is restarted or replaced when the coordinator is killed and restarted", async () => {
    const before = await steadyContainers();
    await cluster.coordinator.kill();
    await cluster.coordinator.start();
    await allReady();
    await new Promise((resolve) => setTimeout(resolve, 8_000));
    expect(await steady.containers("web")).toEqual(before);
  });

  test("a rollout continues and completes after the coordinator is killed and restarted", async () => {
    const stack = await deployed("half", { environment: { WEB_START_DELAY: "1" } });
    const next = await stack.deploy(
      {
        web: {
          image: stack.image("v2"),
          stop_grace_period: "1s",
          environment: { WEB_START_DELAY: "1" },
          deploy: { replicas: REPLICAS },
        },
      },
      ["--detach"],
    );
    expect(next.exitCode).toBe(0);
    await waitUntil("the rollout has begun", 60_000, async () =>
      (await stack.tasks("web")).some((task) => task.specVersion === 2 && task.state === "running"),
    );
    await cluster.coordinator.kill();
    await new Promise((resolve) => setTimeout(resolve, 2_000));
    await cluster.coordinator.start();
    await waitUntil("all tasks are of the new version", 60_000, async () => {
      const tasks = await stack.tasks("web");
      return tasks.length === REPLICAS && tasks.every((task) => task.specVersion === 2 && task.state === "running");
    });
    await waitUntil(
      "the rollout is completed",
      60_000,
      async () =>
        (await cluster.coordinator.get<ServiceDetailView>("/v1/services/half_web")).updateStatus?.state === "completed",
    );
    await stack.remove();
  });

  test("a second coordinator started from an old copy of the data directory is refused by the nodes and exits with an error", async () => {
    const before = await steadyContainers();
    const copy = `${cluster.coordinator.dataDir}-copy`;
    await cluster.coordinator.stop();
    cpSync(cluster.coordinator.dataDir, copy, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    await cluster.coordinator.start();
    await allReady();
    const impostor = new CoordinatorProcess(copy);
    impostor.spawn();
    expect(await impostor.ended(20_000)).not.toBe(0);
    expect(impostor.log).toMatch(/refuses this coordinator/);
    rmSync(copy, { recursive: true, force: true });
    await allReady();
    expect(await steady.containers("web")).toEqual(before);
  });

  test("a coordinator restored from a backup adopts its nodes without restarting a container", async () => {
    const before = await steadyContainers();
    const { dataDir } = cluster.coordinator;
    const file = `${dataDir}.tar.gz`;
    await cluster.coordinator.must(["backup", file]);
    // restart, so that the nodes have accepted an epoch that is newer than the backup
    await cluster.coordinator.stop();
    await cluster.coordinator.start();
    await allReady();
    await cluster.coordinator.kill();
    rmSync(dataDir, { recursive: true });
    const said = await cluster.coordinator.must(["restore", file, "--data-dir", dataDir, "--yes"]);
    expect(said).toContain(`start the coordinator: davit up --data-dir ${dataDir}`);
    rmSync(file);
    await cluster.coordinator.start();
    await allReady();
    expect(await cluster.coordinator.must(["service", "exec", "steady_web", "--", "echo", "reached"])).toBe("reached");
    expect(await steady.containers("web")).toEqual(before);
    await steady.mustDeploy({ web: steadyService("v2") });
  });
});

describe("key rotation", () => {
  test("a month-old signing key is rotated while tasks run: nodes stay connected, exec works, and no container restarts", async () => {
    const before = await steadyContainers();
    await cluster.coordinator.stop();
    const database = new Database(`${cluster.coordinator.dataDir}/davit.db`);
    database.exec("UPDATE issuer_key SET record = json_set(record, '$.createdAtMs', 1)");
    database.close();
    await cluster.coordinator.start();
    await waitUntil("the keys are rotated", 60_000, () => cluster.coordinator.log.includes("rotated the signing keys"));
    await allReady();
    expect(await cluster.coordinator.must(["service", "exec", "steady_web", "--", "echo", "signed"])).toBe("signed");
    expect(await steady.containers("web")).toEqual(before);
  });
});

describe("node removal", () => {
  test("removing a node during a rollout moves its tasks, cleans the host but keeps Docker, and the host can join again", async () => {
    const stack = await deployed("leave");
    await stack.deploy({ web: { image: stack.image("v2"), stop_grace_period: "1s", deploy: { replicas: REPLICAS } } }, [
      "--detach",
    ]);
    await cluster.coordinator.must(["node", "rm", "n3", "--force"]);
    await waitUntil("all run on the others", 60_000, async () => {
      const tasks = await stack.tasks("web");
      return (
        tasks.length === REPLICAS &&
        tasks.every((task) => task.specVersion === 2 && task.state === "running" && task.node !== "n3")
      );
    });
    expect(await lab.containers("n3", "davit.service", true)).toEqual([]);
    expect(
      await lab.on(
        "n3",
        "systemctl is-active docker; test ! -e /etc/davit && test ! -e /usr/local/lib/davit && echo clean",
      ),
    ).toBe("active\nclean");
    await stack.remove();
    await joinNodes(lab, cluster.coordinator, ["n3"]);
  });
});
