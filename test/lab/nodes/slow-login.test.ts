// Tests commands against a coordinator whose host is slow to admit SSH logins.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { cleanLab } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { runOrThrow } from "../harness/run-command.ts";

const lab = testLab();
let laptop: Laptop;

const onConsole = (script: string) => runOrThrow([...lab.consoleOf("n1"), "sh", "-c", script]);
const delay = (stage: string, seconds: number) =>
  onConsole(`echo '${stage} required pam_exec.so /bin/sleep ${seconds}' >>/etc/pam.d/sshd`);

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(1, "ready");
  laptop = await openLaptop(lab);
  await laptop.must(["init", `root@${lab.ip("n1")}`, "--yes", "--accept-host-key"]);
});
afterEach(() => onConsole("sed -i /pam_exec/d /etc/pam.d/sshd"));
afterAll(async () => {
  laptop.close();
  await lab.down();
});

test.each([
  ["account", 25],
  ["session", 40],
])("a command waits for a login whose %s takes %d s, and says so", async (stage, seconds) => {
  await delay(stage, seconds);
  expect(await laptop.davit(["node", "ls"])).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining("waiting for the SSH login at"),
  });
});

test("a login that never ends is reported as that, and only a stopped coordinator as stopped", async () => {
  await delay("account", 300);
  const { exitCode, stderr } = await laptop.davit(["node", "ls"]);
  expect([exitCode, stderr]).toEqual([5, expect.stringContaining("the SSH login did not finish")]);
  expect(stderr).not.toContain("coordinator");
  await onConsole("sed -i /pam_exec/d /etc/pam.d/sshd; systemctl stop davit");
  expect((await laptop.davit(["node", "ls"])).stderr).toContain("systemctl start davit");
});
