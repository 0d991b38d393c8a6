// Tests what happens to volume data on real hosts when their nodes are removed and join again, and hosts that are
// cloned or get a new host key.

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { argumentsOf, commandsIn } from "#test/remedies/commands.ts";
import { type Cluster, CoordinatorProcess, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3 });
});
afterAll(() => cluster.down());

function addCommand(host: string): readonly string[] {
  return ["node", "add", `root@${lab.ip(host)}`, "--identity", lab.identityPath, "--accept-host-key"];
}

/** Returns the hosts on which Docker lists the volume. */
async function hostsWith(volume: string): Promise<readonly string[]> {
  const lists = await Promise.all(cluster.nodes.map((host) => lab.on(host, "docker volume ls -q")));
  return cluster.nodes.filter((_, at) => lists[at]?.split("\n").includes(volume));
}

test("when a powered-off node with a service's data is force-removed, the host is cleaned up at boot, and the service waits until the host rejoins", async () => {
  const stack = new LabStack(cluster, "bound");
  await stack.mustDeploy({ db: { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" } }, [
    "data",
  ]);
  const home = (await stack.tasks("db"))[0]?.node ?? "";
  await cluster.coordinator.must(["service", "exec", "bound_db", "--", "sh", "-c", "echo precious > /data/file"]);
  await lab.run("crash", home);
  const removed = await cluster.coordinator.cli(["node", "rm", "--force", "--yes", home]);
  expect(removed.stderr).toContain("the host keeps the data of bound_data (bound_db waits for it)");
  await waitUntil("the wait names the volume", 60_000, async () =>
    (await stack.tasks("db")).some(({ reason }) =>
      reason.startsWith(`volume bound_data: its data is on ${home}, which was removed`),
    ),
  );
  await lab.start(home);
  await waitUntil(
    "the host is clean",
    120_000,
    async () => (await lab.shell(home, "test ! -e /etc/davit && test ! -e /usr/local/lib/davit")).exitCode === 0,
  );
  for (const node of cluster.nodes) expect(await lab.containers(node, "davit.service=bound_db", true)).toEqual([]);
  const findProblem = async (): Promise<ClusterProblem | undefined> =>
    (await cluster.coordinator.get<StatusView>("/v1/status")).problems.find(
      ({ kind }) => kind === "volume_node_removed",
    );
  const [command = ""] = commandsIn((await findProblem())?.remedy ?? "");
  await cluster.coordinator.must([...argumentsOf(command), "--identity", lab.identityPath, "--accept-host-key"], {
    timeoutMs: 240_000,
  });
  expect(await findProblem()).toBeUndefined();
  await stack.untilHealthy("db", 1, [home]);
  expect(await cluster.coordinator.must(["service", "exec", "bound_db", "--", "cat", "/data/file"])).toBe("precious");
  expect(await hostsWith("bound_data")).toEqual([home]);
  await stack.remove();
  expect(await hostsWith("bound_data")).toEqual([]);
});

test("removing a stack with --volumes deletes its data on every host, including an offline host once it returns", async () => {
  const stack = new LabStack(cluster, "each");
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s", deploy: { mode: "global" } };
  await stack.mustDeploy({ db }, ["data"]);
  expect(await hostsWith("each_data")).toEqual(cluster.nodes);
  await lab.run("crash", "n3");
  await waitUntil("n3 is lost", 30_000, async () =>
    (await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes")).some(({ presence }) => presence === "lost"),
  );
  const removed = await cluster.coordinator.cli(["stack", "rm", "each", "--volumes"]);
  expect(removed.stderr).toContain("removed volume each_data still has data on n3: the node is down");
  for (const host of ["n1", "n2"]) expect(await lab.on(host, "docker volume ls -q")).not.toContain("each_data");
  await stack.deploy({ db }, ["--detach"], ["data"]);
  await lab.start("n3");
  // the old container may run on n3 until the coordinator has reached that host
  await waitUntil("the old data is deleted on n3", 120_000, async () =>
    (await cluster.coordinator.must(["events"])).includes("old data of volume each_data deleted on n3"),
  );
  await stack.untilHealthy("db", 3);
  expect(await hostsWith("each_data")).toEqual(cluster.nodes);
  await stack.remove();
});

test("when a removed host rejoins before davit has cleaned it up, the join does the cleanup and keeps the volume data", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "early");
  await stack.mustDeploy({ db: { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" } }, [
    "data",
  ]);
  const home = (await stack.tasks("db"))[0]?.node ?? "";
  await coordinator.must(["service", "exec", "early_db", "--", "sh", "-c", "echo precious > /data/file"]);
  await lab.run("crash", home);
  await coordinator.must(["node", "rm", "--force", "--yes", home]);
  await coordinator.stop();
  await lab.start(home);
  await lab.run("wait", home);
  const before = await lab.containers(home, "davit.service=early_db", true);
  // The agent may have created the container of the next attempt already.
  expect(before).not.toEqual([]);
  await coordinator.start();
  expect(await joinNodes(lab, coordinator, [home])).toContain(home);
  await stack.untilHealthy("db", 1, [home]);
  const after = await lab.containers(home, "davit.service=early_db", true);
  expect(after.filter(({ Id }) => before.some((old) => old.Id === Id))).toEqual([]);
  expect(await coordinator.must(["service", "exec", "early_db", "--", "cat", "/data/file"])).toBe("precious");
  await stack.remove();
});

test("a clone of a node stays out of the mesh, and `node add` gives it a new identity", async () => {
  const { coordinator } = cluster;
  await coordinator.must(["node", "rm", "n3", "--yes"]);
  await lab.destroy("n3");
  await lab.run("clone", "n2", "n3");
  await lab.start("n3");
  await lab.wait("n3");
  await waitUntil("the clone's agent refuses the mesh", 60_000, async () =>
    (await lab.on("n3", "journalctl -u davit-agent -o cat")).includes("stays out of the mesh"),
  );
  expect(await lab.on("n1", "wg show davit-wg endpoints")).not.toContain(lab.ip("n3"));
  const { stderr } = await coordinator.cli([...addCommand("n3"), "--name", "n3"], { timeoutMs: 240_000 });
  expect(stderr).toContain("the host is a clone of node n2");
  const nodes = await coordinator.get<readonly NodeView[]>("/v1/nodes");
  expect(nodes.map(({ presence }) => presence)).toEqual(["ready", "ready", "ready"]);
  const meshKeys = await Promise.all(["n2", "n3"].map((host) => lab.on(host, "cksum < /etc/davit/mesh.key")));
  expect(meshKeys[0]).not.toBe(meshKeys[1]);
});

test("a node with a new host key reconnects once the user runs `node update --host-key` or `node add --accept-host-key`", async () => {
  const { coordinator } = cluster;
  const node = (): Promise<NodeView> => coordinator.get<NodeView>("/v1/nodes/n2");
  async function renewHostKey(): Promise<readonly string[]> {
    await lab.on("n2", "rm /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key");
    await lab.crash("n2");
    await lab.start("n2");
    await waitUntil("n2 has another host key", 60_000, async () => {
      const { presence, message } = await node();
      return presence !== "ready" && message.includes("got SHA256:");
    });
    return ["node", "update", "n2", "--host-key", /got (SHA256:[\w+/]+)/.exec((await node()).message)?.[1] ?? ""];
  }
  await coordinator.must(await renewHostKey());
  await waitUntil("n2 is ready", 60_000, async () => (await node()).presence === "ready");
  await renewHostKey();
  expect(await coordinator.must(addCommand("n2"))).toContain("is ready");
});

test("`node rm --volumes` keeps an external volume that davit has moved to the node", async () => {
  const { coordinator } = cluster;
  const file = "/var/lib/docker/volumes/by_hand/_data/file";
  await lab.on("n1", `docker volume create by_hand && echo mine > ${file}`);
  const stack = new LabStack(cluster, "hand");
  const deployOn = (constraint: string) => {
    const db = { image: stack.image("v1"), volumes: ["by_hand:/data"], stop_grace_period: "0s" };
    return stack.mustDeploy(
      { db: { ...db, deploy: { placement: { constraints: [constraint] } } } },
      { by_hand: { external: true } },
    );
  };
  await deployOn("node.hostname == n1");
  await deployOn("node.hostname != none");
  await coordinator.must(["volume", "move", "by_hand", "n3"]);
  await coordinator.must(["stack", "rm", "hand", "--volumes"]);
  await coordinator.must(["node", "rm", "n3", "--volumes", "--yes"], { timeoutMs: 240_000 });
  expect(await lab.on("n3", `cat ${file}`)).toBe("mine");
});

test("a host whose cluster no longer exists joins another cluster with --take-over, and keeps its volumes", async () => {
  const stack = new LabStack(cluster, "late");
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s", deploy: { mode: "global" } };
  await stack.mustDeploy({ db }, ["data"]);
  await waitUntil(
    "n1 has a copy of the state",
    150_000,
    async () => (await lab.shell("n1", "ls /var/lib/davit/coordinator/state-*.davit")).exitCode === 0,
  );
  await cluster.coordinator.stop();
  const heir = new CoordinatorProcess(mkdtempSync(join(lab.directory, "data-")));
  await heir.start();
  try {
    const argv = addCommand("n1");
    await waitUntil("the host says that nobody drives it", 60_000, async () => {
      const { stderr } = await heir.cli(argv, { timeoutMs: 60_000 });
      expect(stderr).toContain("of another davit cluster");
      return stderr.includes("has 1 container of that cluster; no coordinator is connected to it now");
    });
    await heir.must([...argv, "--take-over"], { timeoutMs: 240_000 });
    expect(await lab.containers("n1", "davit.service", true)).toEqual([]);
    expect(await lab.on("n1", "docker volume ls -q")).toContain("late_data");
    expect(await lab.on("n1", "ls /var/lib/davit-earlier-clusters/*")).toMatch(/^state-.*\.davit$/m);
  } finally {
    await heir.stop();
  }
});
