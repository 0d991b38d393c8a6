// Tests on real hosts what is left of a volume's backups after the loss of their host, and after the loss of all hosts.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import { onlyCommandIn } from "#test/remedies/commands.ts";
import {
  cleanLab,
  type Cluster,
  CoordinatorProcess,
  joinNodes,
  startCluster,
  startCoordinator,
  waitUntil,
} from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const FILE = "/var/lib/docker/volumes/shop_data/_data/order";
const REPOSITORY = "n2:/srv/kept";
let cluster: Cluster;

const davit = (...argv: readonly string[]): Promise<string> => cluster.coordinator.must(argv);

async function volumeProblems(): Promise<readonly ClusterProblem[]> {
  const { problems } = await cluster.coordinator.json<StatusView>(["status"]);
  return problems.filter(({ subject }) => subject.kind === "volume");
}

async function deployShop(): Promise<void> {
  const stack = new LabStack(cluster, "shop");
  const deploy = { placement: { constraints: ["node.hostname==n1"] } };
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s", deploy };
  await stack.mustDeploy({ db }, { data: { "x-davit": { backup: { repository: REPOSITORY } } } });
}

beforeAll(async () => {
  await cleanLab(lab);
  const nodes = await lab.up(2, "ready");
  await lab.registryUp();
  cluster = await startCoordinator(lab, nodes, [], await buildOldVersion("0.3.0"));
  await deployShop();
  await lab.on("n1", `echo paid > ${FILE}`);
});
afterAll(() => cleanLab(lab));

test("the backups of davit 0.3.0 are a problem until the remedy has added the recovery key", async () => {
  await davit("volume", "backup", "shop_data");
  await cluster.coordinator.stop();
  const coordinator = new CoordinatorProcess(cluster.coordinator.dataDir);
  cluster = { ...cluster, coordinator };
  await coordinator.start();
  await coordinator.untilConnected();
  await coordinator.must(["upgrade", "--yes"], { timeoutMs: 240_000 });
  const problems = await volumeProblems();
  expect(problems).toMatchObject([{ kind: "volume_backup_lacks_key" }]);
  await davit(...onlyCommandIn(problems[0]?.remedy ?? ""));
  expect(await volumeProblems()).toEqual([]);
  await coordinator.must(["secret", "create", "key", "-"], { stdin: await davit("recovery-key") });
  expect(await coordinator.json(["volume", "snapshots", "shop_data", "--password-secret", "key"])).toHaveLength(2);
}, 900_000);

test("backups count again when their host rejoins with its disk", async () => {
  await davit("node", "rm", "--force", "--yes", "n2");
  expect(await davit("volume", "ls")).toContain("that node was removed");
  await joinNodes(lab, cluster.coordinator, ["n2"]);
  await waitUntil("the backup is found", 180_000, async () => (await volumeProblems()).length === 0);
  expect(await davit("volume", "ls")).toContain(" ago");
}, 900_000);

test("after their host is reinstalled, no backup is shown, and the remedy starts again", async () => {
  await lab.destroy("n2");
  await lab.add("n2", "ready");
  await waitUntil("n2 is lost", 120_000, async () => (await davit("node", "ls")).includes("lost"));
  const flags = ["--name", "n2", "--yes", "--accept-host-key", "--identity", lab.identityPath];
  await cluster.coordinator.must(["node", "add", `root@${lab.ip("n2")}`, ...flags], { timeoutMs: 240_000 });
  expect(await davit("volume", "ls")).not.toContain(" ago");
  await waitUntil("the loss is known", 180_000, async () => (await davit("volume", "ls")).includes("are gone"));
  const problems = await volumeProblems();
  expect(problems).toMatchObject([{ kind: "volume_backup_missing", summary: "has no backup left" }]);
  await davit(...onlyCommandIn(problems[0]?.remedy ?? ""));
  expect(await volumeProblems()).toEqual([]);
}, 900_000);

test("after the loss of all hosts, the recovery key opens the backups, and they continue", async () => {
  const key = await davit("recovery-key");
  const archive = await lab.on("n2", "tar -C /srv -cz kept | base64 -w0");
  cluster = await startCluster({ lab, nodes: 2 });
  await lab.on("n2", `echo ${archive} | base64 -d | tar -C /srv -xz`);
  const from = ["shop_data", "--from", REPOSITORY];
  await cluster.coordinator.must(["secret", "create", "old_key", "-"], { stdin: key });
  expect(await davit("volume", "snapshots", ...from, "--password-secret", "old_key", "--node", "n2")).toContain(" ago");
  const password = `$(printf 'davit backup shop_data %s' ${key} | sha256sum | cut -c1-64)`;
  expect(await lab.on("n2", `RESTIC_PASSWORD=${password} restic -r /srv/kept/shop_data dump latest /_data/order`)).toBe(
    "paid",
  );
  await cluster.coordinator.must(["secret", "create", "volume_backup_password", "-"], { stdin: key });
  await davit("volume", "restore", ...from, "--node", "n1", "--yes");
  expect(await davit("volume", "ls")).toMatch(/shop_data .* ago/);
  await deployShop();
  expect(await lab.on("n1", `cat ${FILE}`)).toBe("paid");
  await davit("volume", "backup", "shop_data");
  expect(await volumeProblems()).toEqual([]);
}, 900_000);
