// Tests when the coordinator and the agent of one host run one file, and when each must keep its own. The commands run
// on that host. Each test builds on the previous one.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY, AGENT_DIR, FALLBACK_BINARY, INSTALLED_BINARY } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { processAndBinaryOf, runsOneFile } from "../harness/running-binary.ts";

const HOST = "n1";
const COMMAND_MS = 180_000;
const lab = testLab();

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.copy(BINARY, HOST, INSTALLED_BINARY);
  await lab.copy(lab.identityPath, HOST, "/root/.ssh/id_ed25519");
});
afterAll(() => lab.down());

async function davit(words: string): Promise<void> {
  const { exitCode, stderr } = await lab.shell(HOST, `davit ${words}`, COMMAND_MS);
  expect(exitCode, stderr).toBe(0);
}

async function giveAgentItsOwnCopy(): Promise<void> {
  await lab.copy(BINARY, HOST, AGENT_BINARY);
  await lab.on(HOST, "systemctl restart davit-agent");
  await waitUntil("the node is ready", 60_000, async () => {
    const [node] = JSON.parse(await lab.on(HOST, "davit node ls --json")) as readonly NodeView[];
    return node?.presence === "ready";
  });
}

test("after davit init on the host itself, coordinator and agent run one file, and davit upgrade restarts neither", async () => {
  await davit(`init root@${lab.ip(HOST)} --yes --accept-host-key`);
  expect(await runsOneFile(lab, HOST)).toBe(true);
  const both = (): Promise<unknown> =>
    Promise.all([processAndBinaryOf(lab, HOST, "davit"), processAndBinaryOf(lab, HOST, "davit-agent")]);
  const before = await both();
  await davit("upgrade --yes");
  expect(await both()).toEqual(before);
});

test("the agent does not get a coordinator's binary that belongs to another user", async () => {
  await giveAgentItsOwnCopy();
  await lab.on(HOST, `chown nobody ${INSTALLED_BINARY}`);
  await davit("upgrade --yes");
  expect(await lab.on(HOST, `stat -c '%U %h' ${AGENT_BINARY} ${INSTALLED_BINARY}`)).toBe("root 1\nnobody 1");
  await lab.on(HOST, `chown root ${INSTALLED_BINARY}`);
});

test("on another file system than the coordinator, the agent works with a copy", async () => {
  await lab.on(
    HOST,
    `cp -a ${AGENT_DIR} /root/agent && mount -t tmpfs none ${AGENT_DIR} && cp -a /root/agent/. ${AGENT_DIR}`,
  );
  await giveAgentItsOwnCopy();
  await davit("upgrade --yes");
  await davit("install");
  expect(await runsOneFile(lab, HOST)).toBe(false);
  await lab.on(HOST, `umount --lazy ${AGENT_DIR}`);
});

test("davit upgrade gives the coordinator's file to an agent that runs a copy of it, and leaves the coordinator alone", async () => {
  await giveAgentItsOwnCopy();
  const before = await processAndBinaryOf(lab, HOST, "davit");
  await davit("upgrade --yes");
  expect([await runsOneFile(lab, HOST), await processAndBinaryOf(lab, HOST, "davit")]).toEqual([true, before]);
});

test("an upgrade that was interrupted after linking the agent's binary restarts the agent, although that file is older", async () => {
  await giveAgentItsOwnCopy();
  await lab.on(HOST, `ln -f ${INSTALLED_BINARY} ${AGENT_BINARY}`);
  await davit("upgrade --yes");
  expect(await runsOneFile(lab, HOST)).toBe(true);
});

test("davit node rm leaves the coordinator's binary, and davit node add shares it again", async () => {
  const before = await processAndBinaryOf(lab, HOST, "davit");
  await davit(`node rm ${HOST} --yes`);
  expect(await lab.on(HOST, `stat -c %h ${INSTALLED_BINARY}`)).toBe("1");
  await davit(`node add root@${lab.ip(HOST)} --accept-host-key`);
  expect([await runsOneFile(lab, HOST), await processAndBinaryOf(lab, HOST, "davit")]).toEqual([true, before]);
});

test("the agent still starts after the coordinator is uninstalled", async () => {
  await lab.on(HOST, `systemctl disable --now davit && rm ${INSTALLED_BINARY}* /etc/systemd/system/davit.service`);
  expect(await lab.on(HOST, "systemctl restart davit-agent && systemctl is-active davit-agent")).toBe("active");
});

test("beside npm's link, the coordinator leaves the agent's path that 0.5.0 gave it, and so outlasts davit node rm", async () => {
  await lab.destroy(HOST);
  await lab.add(HOST, "ready");
  await lab.copy(lab.identityPath, HOST, "/root/.ssh/id_ed25519");
  await lab.copy(await buildOldVersion("0.5.0"), HOST, "/opt/npm/davit");
  await lab.on(HOST, `ln -s /opt/npm/davit ${INSTALLED_BINARY}`);
  await davit("install");
  await davit(`node add root@${lab.ip(HOST)} --accept-host-key`);
  await lab.copy(BINARY, HOST, "/opt/npm/davit");
  await davit("install");
  const versionOf = (path: string): Promise<string> => lab.on(HOST, `${path} --version`);
  expect([await versionOf(AGENT_BINARY), await versionOf(`${FALLBACK_BINARY}.previous`)]).toEqual([
    expect.stringContaining("0.5.0"),
    expect.stringContaining("0.5.0"),
  ]);
  await davit("upgrade --yes");
  expect(await runsOneFile(lab, HOST)).toBe(true);
  await davit(`node rm ${HOST} --yes`);
  await waitUntil(
    "the agent is removed",
    60_000,
    async () => (await lab.shell(HOST, `ls ${AGENT_DIR}`)).exitCode !== 0,
  );
  expect(await lab.on(HOST, "systemctl restart davit && systemctl is-active davit")).toBe("active");
}, 300_000);
