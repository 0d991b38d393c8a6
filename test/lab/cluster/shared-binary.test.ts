// Tests when the coordinator and the agent of one host run one file, and when each must keep its own. The commands run
// on that host. Each test builds on the previous one.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY, AGENT_DIR, INSTALLED_BINARY } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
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
