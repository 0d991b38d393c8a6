// Tests restoring a lost coordinator from a backup file or from a node's state backup. Runs every command of
// docs/coordinator-backups.md on real hosts and checks that no container restarts.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { RecoveryView } from "#contract/cluster/system.ts";
import type { StatusView } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, CoordinatorProcess, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { noteTime } from "../harness/run-command.ts";

const lab = testLab();
const NODES = ["n2", "n3"] as const;
const DATA = "/var/lib/davit-coordinator";
const START = "{ systemctl reset-failed davit; systemctl restart davit; }";
let recoveryKey = "";

/** Runs a command as root on the coordinator's host. */
const onFirst = (command: string): Promise<string> => lab.on("n1", command);

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(3, "ready");
  await lab.registryUp();
  await lab.copy(BINARY, "n1", "/root/davit");
  for (const node of NODES) await lab.copy(BINARY, node, AGENT_BINARY);
  await lab.copy(lab.identityPath, "n1", "/root/.ssh/id_ed25519");
  await onFirst("chmod 600 /root/.ssh/id_ed25519");
  const said = await onFirst("/root/davit install --acme-email ops@example.com");
  recoveryKey = /recovery key: (\S+)/.exec(said)?.[1] ?? "";
  const targets = NODES.map((node) => `root@${lab.ip(node)}`).join(" ");
  await onFirst(`davit node add ${targets} --accept-host-key`);
});
afterAll(() => lab.down());

async function deploy(stack: string, replicas: number): Promise<void> {
  const compose = { services: { web: { image: `${lab.registry}/web:v1`, deploy: { replicas } } } };
  await onFirst(`echo '${JSON.stringify(compose)}' | davit deploy -f - --name ${stack}`);
}

/** Returns the ID and start time of every service container. */
async function containers(): Promise<readonly string[]> {
  const lists = await Promise.all(
    NODES.map((node) =>
      lab.on(
        node,
        "docker ps -q --filter label=davit.service | xargs docker inspect -f '{{.Id}} {{.State.StartedAt}}'",
      ),
    ),
  );
  return lists.flatMap((list) => list.split("\n")).sort();
}

async function nodesOfFirst(): Promise<readonly NodeView[]> {
  return JSON.parse(await onFirst("davit node ls --json")) as readonly NodeView[];
}

async function untilReady(nodes = nodesOfFirst): Promise<void> {
  await waitUntil(
    "all nodes are connected",
    60_000,
    async () => (await nodes().catch(() => [])).filter(({ presence }) => presence === "ready").length === NODES.length,
  );
}

test("a coordinator restored from a backup file on a fresh installation adopts the services that were deployed after the backup", async () => {
  expect(recoveryKey).toMatch(/^(\w{5}-){4}\w{5}$/);
  await deploy("shop", 2);
  await onFirst("davit backup /root/davit.tar.gz");
  await deploy("shop", 3);
  await deploy("late", 1);
  await onFirst(START);
  await untilReady();
  const before = await containers();
  expect(before).toHaveLength(4);
  // recreate the state of a fresh installation on a new machine
  await onFirst("systemctl stop davit && rm -r /var/lib/davit-coordinator /etc/default/davit && /root/davit install");
  const startedMs = performance.now();
  const said = await onFirst("davit restore /root/davit.tar.gz --yes");
  expect(said).toContain("late_web is not in the backup");
  expect(said).toContain("it has 3 replicas, as on the nodes, and not 2");
  await onFirst("davit service scale shop_web=4 --detach");
  await waitUntil("a new task has a node", 30_000, async () => {
    const tasks = JSON.parse(await onFirst("davit stack ps shop --json")) as readonly { node?: string }[];
    return tasks.filter(({ node }) => node !== undefined).length === 4;
  });
  noteTime("from davit restore to the first assignment", performance.now() - startedMs);
  await waitUntil("it runs", 60_000, async () => (await containers()).length === 5);
  expect(await containers()).toEqual(expect.arrayContaining([...before]));
  expect(await onFirst("cat /etc/default/davit")).toContain("--acme-email ops@example.com");
  await deploy("late", 1);
  expect(await containers()).toEqual(expect.arrayContaining([...before]));
});

test("when a coordinator restore is killed at any point, the next restore finishes it, and no container restarts", async () => {
  const before = await containers();
  const restore = "davit restore /root/davit.tar.gz --yes --force";
  for (const seconds of [0.3, 0.6, 0.9, 1.2, 1.6, 2])
    await lab.shell("n1", `timeout -s KILL ${seconds} ${restore} 2>&1`);
  await onFirst(restore);
  await untilReady();
  await deploy("late", 1);
  expect(await containers()).toEqual(before);
});

/** Starts the coordinator with data from before its last start, so that the nodes refuse it. */
async function revertToSnapshot(): Promise<void> {
  await onFirst(`systemctl stop davit && cp -a ${DATA} /root/snapshot && ${START}`);
  await untilReady();
  await onFirst(`systemctl stop davit && rm -r ${DATA} && mv /root/snapshot ${DATA}`);
  await startRefused();
}

async function startRefused(): Promise<void> {
  const refusals = async () => (await onFirst("journalctl -u davit")).split("refuses this coordinator").length;
  const before = await refusals();
  await onFirst(START);
  await waitUntil("it is refused", 30_000, async () => (await refusals()) > before);
}

test("when the coordinator is reverted to a disk snapshot, nodes reject it until davit restore is run", async () => {
  const before = await containers();
  await revertToSnapshot();
  await onFirst("davit restore --yes");
  await untilReady();
  expect(await containers()).toEqual(before);
});

test("after epoch.json is deleted from the nodes by hand, they accept a coordinator that was reverted to a snapshot and run the tasks it assigns", async () => {
  const before = await containers();
  await revertToSnapshot();
  await onFirst("systemctl stop davit");
  for (const node of NODES) await lab.on(node, "rm /var/lib/davit/epoch.json && systemctl restart davit-agent");
  await onFirst(START);
  await untilReady();
  expect(await containers()).toEqual(before);
  await deploy("more", 2);
  await onFirst("davit stack rm more");
  expect(await containers()).toEqual(before);
});

test("when one of two nodes rejects the coordinator, the coordinator shows the command to repair that node", async () => {
  const before = await containers();
  await lab.on("n3", `echo '{"epoch":900,"nonce":"other"}' >/var/lib/davit/epoch.json; systemctl restart davit-agent`);
  const refusal = async () => (await nodesOfFirst()).find(({ name }) => name === "n3")?.refusal;
  await waitUntil("n3 refuses", 30_000, async () => (await refusal()) !== undefined);
  await lab.on("n3", /as root on n3: `(.+)`/.exec((await refusal()) ?? "")?.[1] ?? "false");
  await untilReady();
  expect(await refusal()).toBeUndefined();
  expect(await containers()).toEqual(before);
});

test("a coordinator whose write-ahead log is lost starts only with --accept-lost-changes", async () => {
  const before = await containers();
  await onFirst("davit node pause n2 && davit node activate n2");
  await onFirst(`systemctl kill -s KILL davit; systemctl stop davit; rm ${DATA}/davit.db-wal`);
  const up = `davit up --data-dir ${DATA}`;
  expect((await lab.shell("n1", up)).stderr).toContain("start once with --accept-lost-changes");
  await onFirst(`systemd-run --unit once ${up} --accept-lost-changes`);
  await untilReady();
  await onFirst(`systemctl stop once && ${START}`);
  await untilReady();
  expect(await containers()).toEqual(before);
});

test("after a restore, the status names a missing job and newer pushed images, and no deployment brings back an older image", async () => {
  const push = (version: string, names: readonly string[]) =>
    onFirst(
      names.map((name) => `docker tag ${lab.registry}/web:${version} ${name} && davit image push ${name}`).join(" && "),
    );
  const deployment = (stack: string, services: object): string =>
    `echo '${JSON.stringify({ services })}' | davit deploy -f - --name ${stack}`;
  const service = (image: string) => ({ image, deploy: { update_config: { monitor: "0s" } } });
  const app = (tool: string) => deployment("app", { same: service("own.test/same"), tool: service(tool) });
  const jobs = deployment("jobs", { report: { image: "own.test/same", "x-davit": { schedule: "0 0 29 2 *" } } });
  const lacking = async (): Promise<string> =>
    (JSON.parse(await onFirst("davit status --json")) as StatusView).problems
      .filter(({ kind }) => kind === "coordinator_lacks_changes")
      .map(({ summary, reason }) => `${summary}: ${reason}`)
      .join("\n");
  await onFirst(`docker pull ${lab.registry}/web:v1 && docker pull ${lab.registry}/web:v2`);
  await push("v1", ["own.test/same", "tool:1"]);
  await onFirst(`${app("tool:1")} && davit backup /root/older.tar.gz`);
  await push("v2", ["own.test/same", "tool:2"]);
  await onFirst(`${jobs} && ${app("tool:2")}`);
  const before = await containers();
  await onFirst("systemctl kill -s KILL davit; systemctl stop davit");
  expect(await onFirst("davit restore /root/older.tar.gz --yes --force")).toContain("jobs_report is missing");
  await untilReady();
  await onFirst(app("tool:2"));
  expect(await containers()).toEqual(before);
  expect((await lab.shell("n1", jobs)).stderr).toContain("davit image push own.test/same:latest");
  expect(await lacking()).toMatch(/stack jobs: .*jobs_report is missing/);
  expect(await lacking()).toContain("the newest image tool:2");
  expect(await onFirst("davit status")).not.toContain("did not list their images");
  await push("v2", ["own.test/same", "tool:2"]);
  await onFirst(`${jobs} && ${app("tool:2")}`);
  expect(await lacking()).not.toMatch(/image|jobs|stack app/);
  await onFirst("davit restore --dismiss");
  expect(await onFirst("davit status")).not.toContain("was restored to");
  expect(await containers()).toEqual(before);
});

test("a fresh installation restores a lost coordinator from the backup of its state that a node keeps", async () => {
  const before = await containers();
  const node = `root@${lab.ip("n2")}`;
  expect(await onFirst("davit backup - | tar -tz")).toContain("secret.key");
  await onFirst("systemctl reset-failed davit; systemctl stop davit && rm -r /var/lib/davit-coordinator");
  await onFirst(`/root/davit install && ssh -o StrictHostKeyChecking=accept-new ${node} true`);
  await onFirst(`DAVIT_RECOVERY_KEY=${recoveryKey} davit restore --from ${node} --yes`);
  await untilReady();
  expect(await containers()).toEqual(before);
});

test("a coordinator started with --restore-from recovers its state from a backup kept on a node, and the nodes then refuse the old coordinator", async () => {
  const home = mkdtempSync(join(lab.directory, "home-"));
  const coordinator = new CoordinatorProcess(mkdtempSync(join(lab.directory, "data-")), [
    "--listen",
    "off",
    "--restore-from",
    `root@${lab.ip("n2")}`,
  ]);
  const before = await containers();
  // stop gracefully, so that the state backups contain the newest changes
  await onFirst("systemctl stop davit");
  const hostKey = (await lab.on("n2", "cat /etc/ssh/ssh_host_ed25519_key.pub")).split(" ").slice(0, 2).join(" ");
  mkdirSync(join(home, ".ssh"), { mode: 0o700 });
  writeFileSync(join(home, ".ssh", "id_ed25519"), readFileSync(lab.identityPath), { mode: 0o600 });
  writeFileSync(join(home, ".ssh", "known_hosts"), `${lab.ip("n2")} ${hostKey}\n`);
  const { HOME, SSH_AUTH_SOCK } = process.env;
  Object.assign(process.env, { HOME: home, DAVIT_RECOVERY_KEY: recoveryKey });
  delete process.env["SSH_AUTH_SOCK"];
  try {
    await coordinator.start();
  } finally {
    Object.assign(process.env, { HOME, ...(SSH_AUTH_SOCK === undefined ? {} : { SSH_AUTH_SOCK }) });
    delete process.env["DAVIT_RECOVERY_KEY"];
  }
  try {
    await untilReady(() => coordinator.get<readonly NodeView[]>("/v1/nodes"));
    expect(coordinator.log).not.toContain("after the backup was made");
    expect(await containers()).toEqual(before);
    expect(await coordinator.must(["recovery-key"])).toBe(recoveryKey);
    await waitUntil("both nodes have a copy of the new coordinator", 60_000, async () =>
      (await coordinator.get<RecoveryView>("/v1/recovery")).copies.every(({ at }) => at !== undefined),
    );
    await startRefused();
    await onFirst("systemctl stop davit");
    await untilReady(() => coordinator.get<readonly NodeView[]>("/v1/nodes"));
    expect(await containers()).toEqual(before);
  } finally {
    await coordinator.stop();
    rmSync(home, { recursive: true });
  }
});
