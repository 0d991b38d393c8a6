// Tests the loss of hosts in a cluster with a standby, by following `davit status`. Each test builds on the previous one.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { StandbyView } from "#contract/cluster/standby.ts";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { onlyCommandIn } from "#test/remedies/commands.ts";
import { BINARY, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type InstalledCoordinator, type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const TIMEOUT_MS = 240_000;
const lab = testLab();
const sshConfig = join(lab.directory, "ssh-config");
let cluster: PairCluster;
/** The coordinator on n2, which outlives the other hosts. */
let survivor: InstalledCoordinator;

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 3 });
  survivor = cluster.member("n2");
  await survivor.must(["node", "label", "n1", "disk=ssd"]);
  const shop = new LabStack(cluster, "shop");
  const deploy = { placement: { constraints: ["node.labels.disk == ssd"] } };
  await shop.mustDeploy({ db: { image: shop.image("v1"), volumes: ["data:/data"], deploy } }, { data: {} });
  const knownHosts = join(lab.directory, "known-hosts");
  writeFileSync(knownHosts, `${lab.ip("n1")} ${await lab.on("n1", "cat /etc/ssh/ssh_host_ed25519_key.pub")}\n`);
  writeFileSync(sshConfig, `IdentityFile ${lab.identityPath}\nUserKnownHostsFile ${knownHosts}\n`);
});
afterAll(() => cluster.down());

async function problems(): Promise<readonly ClusterProblem[]> {
  return (await survivor.get<StatusView>("/v1/status")).problems;
}

/** Waits for a problem with this reason, and returns the arguments of its remedy. */
async function remedyFor(kind: ClusterProblem["kind"], reason: string): Promise<readonly string[]> {
  let problem: ClusterProblem | undefined;
  await waitUntil(`davit status says: ${reason}`, TIMEOUT_MS, async () => {
    problem = (await problems()).find((one) => one.kind === kind && one.reason.includes(reason));
    return problem !== undefined;
  });
  return onlyCommandIn(problem?.remedy ?? "");
}

async function addFreshHost(host: string): Promise<void> {
  await lab.add(host, "ready");
  await lab.copy(BINARY, host, AGENT_BINARY);
}

/** Runs `davit node add` in a terminal, and answers one question with yes. */
async function addAndAgree(argv: readonly string[]): Promise<string> {
  const command = [BINARY, ...argv, "--ssh-config", sshConfig].join(" ");
  const options = { env: survivor.environment, timeoutMs: TIMEOUT_MS };
  const screen = await runOrThrow(["sh", "-c", 'echo y | script -qec "$0" /dev/null', command], options);
  return screen.replaceAll(/\s+/g, " ");
}

test("the command from davit status replaces the primary's reinstalled host, and its database waits for data", async () => {
  await lab.destroy("n1");
  await addFreshHost("n1");
  await cluster.until("n2 takes over", ({ primary }) => primary === "n2");
  const remedy = await remedyFor("node_down", "the host key changed");
  expect(await addAndAgree(remedy)).toMatch(/the data of shop_data[^]*protected: any one machine may fail/);
  expect(await survivor.view()).toMatchObject({ state: "protected", standby: "n1" });
  expect(await survivor.must([...remedy, "--ssh-config", sshConfig])).toContain("is ready");
  expect(await survivor.get<NodeView>("/v1/nodes/n1")).toMatchObject({ labels: { disk: "ssd" }, tasks: 0 });
  expect(await lab.on("n1", "docker volume ls -q")).toBe("");
});

test("the command from davit status starts a stopped standby", async () => {
  await cluster.member("n1").stop();
  const remedy = await remedyFor("coordinator_unprotected", "n1 does not answer");
  expect(await survivor.must(remedy, { timeoutMs: TIMEOUT_MS })).toContain("protected: any one machine may fail");
});

test("the command from davit status keeps a node whose host only has a new key", async () => {
  const { id } = await survivor.get<NodeView>("/v1/nodes/n3");
  await lab.on("n3", "rm /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key");
  await lab.crash("n3");
  await lab.start("n3");
  await addAndAgree(await remedyFor("node_down", "the host key changed"));
  expect(await survivor.get<NodeView>("/v1/nodes/n3")).toMatchObject({ id, presence: "ready" });
});

test("a host at another address replaces the witness, but not while the old host answers", async () => {
  await lab.on("n3", "systemctl stop davit-agent");
  await addFreshHost("n4");
  await waitUntil(
    "n3 is lost",
    TIMEOUT_MS,
    async () => (await survivor.get<NodeView>("/v1/nodes/n3")).presence === "lost",
  );
  const add = ["node", "add", "--name", "n3", `root@${lab.ip("n4")}`];
  const { stderr } = await survivor.cli([...add, "--ssh-config", sshConfig, "--yes", "--accept-host-key"]);
  expect(stderr).toContain("its host still answers");
  await lab.destroy("n3");
  expect(await addAndAgree(add)).toContain("protected: any one machine may fail");
});

test("after the removal of the witness, davit status has a problem until the owner accepts it", async () => {
  await lab.destroy("n4");
  await survivor.must(["node", "rm", "--force", "n3"], { timeoutMs: TIMEOUT_MS });
  await survivor.must(await remedyFor("coordinator_unprotected", "there is no third node"));
  expect((await problems()).map(({ kind }) => kind)).not.toContain("coordinator_unprotected");
});

test("node rm --force removes a reinstalled standby without advising itself, and leaves a problem", async () => {
  await lab.destroy("n1");
  await lab.add("n1", "ready");
  await remedyFor("node_down", "the host key changed");
  const isAlone = async (): Promise<boolean> => !(await survivor.get<StandbyView>("/v1/standby")).isPaired;
  await waitUntil("the primary has noticed that its standby is gone", TIMEOUT_MS, isAlone);
  const { stdout, stderr } = await survivor.cli(["node", "rm", "--force", "n1"], { timeoutMs: TIMEOUT_MS });
  expect(stdout, stderr).toContain("removed n1");
  expect(stderr).not.toMatch(/davit node (rm|update)/);
  expect(await remedyFor("coordinator_unprotected", "was removed")).toEqual(["standby", "accept"]);
});
