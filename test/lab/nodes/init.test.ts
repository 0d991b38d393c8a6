// Tests that `davit init` gets past each failure on the way to a cluster of three hosts, as a user with sudo whose key
// is only in an ssh-agent. Each test builds on the previous one.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { pairClusterOf } from "../harness/pair-cluster.ts";
import { runsOneFile } from "../harness/running-binary.ts";
import { runBlock } from "../tutorial/reader-shell.ts";

const HOSTS = ["n1", "n2", "n3"];
const AGREED = ["--yes", "--accept-host-key"];
const DENY_FILE = "/etc/ssh/sshd_config.d/deny.conf";
const lab = testLab();
const cluster = pairClusterOf(lab, HOSTS, "");
let laptop: Laptop;
let logins: readonly string[];

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(HOSTS.length, "ready");
  logins = await Promise.all(HOSTS.map((host) => allowOnlySudoUser(lab, host)));
  laptop = await openLaptop(lab);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

async function failingInit(flags = AGREED): Promise<string> {
  const { exitCode, stdout, stderr } = await laptop.davit(["init", ...logins, ...flags]);
  expect(exitCode, stderr).not.toBe(0);
  expect(stdout).not.toContain("The cluster is ready");
  return stderr.slice(stderr.indexOf("davit: "));
}

async function stopInitAt(text: string, how: "interrupt" | "kill" | "disconnect"): Promise<void> {
  const stop = new AbortController();
  if (how === "disconnect")
    stop.signal.addEventListener("abort", () => void lab.shell("n1", "loginctl kill-user admin"));
  const onOutput = (output: string): void => {
    if (output.includes(text)) stop.abort();
  };
  const { exitCode, stderr } = await laptop.davit(["init", ...logins, ...AGREED, "--verbose"], {
    [how]: stop.signal,
    onOutput,
  });
  expect(stop.signal.aborted, stderr).toBe(true);
  expect(exitCode).not.toBe(0);
}

async function read(from: Laptop, noun: string): Promise<unknown> {
  return JSON.parse(await from.must([noun, "ls", "--json"]));
}

function hostsWith(path: string): readonly string[] {
  return HOSTS.filter((host) => existsSync(lab.pathOf(host, path)));
}

test("the problems of all hosts are reported together, and no host is changed", async () => {
  await lab.on("n2", "ip address add 10.210.3.1/24 dev lo");
  await lab.on("n3", "mv /home/admin/.ssh /home/admin/away");
  const error = await failingInit();
  await lab.on("n2", "ip address del 10.210.3.1/24 dev lo");
  await lab.on("n3", "mv /home/admin/away /home/admin/.ssh");
  expect(error).toContain(`${logins[1]}: the cluster's address pool`);
  expect(error).toContain(`${logins[2]}: the server accepted none`);
  expect(hostsWith(AGENT_BINARY)).toEqual([]);
});

test("--yes accepts no host key, and --dry-run changes nothing", async () => {
  expect(await failingInit(["--yes"])).toContain("add --accept-host-key");
  expect(await laptop.must(["init", ...logins, ...AGREED, "--dry-run"])).toMatch(/SHA256:[^]*n2 gets all keys/);
  expect(hostsWith(AGENT_BINARY)).toEqual([]);
  expect([".ssh", ".config"].filter((name) => existsSync(join(laptop.home, name)))).toEqual([]);
});

test("if the coordinator's host cannot reach a host, the error names both ends and the port, and no host is changed", async () => {
  await lab.cut("n1", "n3");
  const error = await failingInit();
  await lab.heal();
  expect(error).toContain(`${logins[2]}: ${logins[0]} cannot reach its SSH server: TCP port 22 is closed`);
  expect(hostsWith(AGENT_BINARY)).toEqual([]);
});

test("runs that are stopped after the upload, after the installation and in the joins leave one coordinator", async () => {
  await lab.on("n3", `echo "DenyUsers admin@${lab.ip("n1")}" >${DENY_FILE} && systemctl reload ssh`);
  for (const host of ["n2", "n3"]) await lab.copy(BINARY, host, AGENT_BINARY);
  // The installation can begin before the kill arrives. A file in the place of its folder keeps it for the next run.
  await lab.on("n1", `touch ${INSTALLED_DATA_DIR}`);
  await stopInitAt("uploaded", "kill");
  await waitUntil(
    "the killed run has left n1",
    60_000,
    async () => !/sshd: admin|davit install/.test(await lab.on("n1", "ps -eo args")),
  );
  await lab.on("n1", `rm ${INSTALLED_DATA_DIR}`);
  await stopInitAt("coordinator: ", "kill");
  await stopInitAt("connect: ", "disconnect");
  await stopInitAt("preflight: ", "interrupt");
  expect(hostsWith(INSTALLED_DATA_DIR)).toEqual(["n1"]);
});

test("if the coordinator cannot log in to a host, the others join and the error names both ends", async () => {
  const error = await failingInit();
  await lab.on("n3", `rm ${DENY_FILE} && systemctl reload ssh`);
  expect(error).toContain(`the coordinator on ${lab.ip("n1")} could not add ${logins[2]}\n`);
  expect(((await read(laptop, "node")) as NodeView[]).map(({ name }) => name)).toEqual(["n1", "n2"]);
});

test("a closed UDP port is a failure that names the hosts and the port, also in the next run", async () => {
  await lab.on(
    "n3",
    "nft 'add table inet closed; add chain inet closed in { type filter hook input priority -10; }; add rule inet closed in udp dport 51820 drop'",
  );
  const errors = [await failingInit(), await failingInit()];
  await lab.on("n3", "nft delete table inet closed");
  for (const error of errors) for (const word of ["n1", "n3", "51820"]) expect(error).toContain(word);
});

test("if the standby cannot be added, the cluster works and the command says that it is not protected", async () => {
  await lab.on("n2", `touch ${INSTALLED_DATA_DIR}`);
  const error = await failingInit();
  await lab.on("n2", `rm ${INSTALLED_DATA_DIR}`);
  expect(error).toContain("not protected");
  expect(await read(laptop, "node")).toMatchObject(HOSTS.map((name) => ({ name, presence: "ready" })));
});

test("after a kill in the standby's installation, the command finishes with one context and leaves no socket", async () => {
  await stopInitAt("checking the network", "interrupt");
  await stopInitAt("install the coordinator's service", "kill");
  const output = await laptop.must(["init", ...logins, ...AGREED]);
  expect(output).toMatch(/protected: any one machine may fail[^]*davit recovery-key/);
  expect(output).not.toContain(await laptop.must(["recovery-key"]));
  expect(await read(laptop, "context")).toMatchObject([
    { name: "default", host: `ssh://${logins[0]},ssh://${logins[1]}`, isCurrent: true },
  ]);
  expect([await runsOneFile(lab, "n1"), await runsOneFile(lab, "n2")]).toEqual([true, true]);
  for (const host of HOSTS)
    await waitUntil(
      `${host} has removed the sockets`,
      60_000,
      async () => !/davit-(keys|sudo)|systemd-socket/.test(await lab.on(host, "ls /tmp /run && ps -eo comm")),
    );
});

test("a second laptop only saves the host keys and the context", async () => {
  const second = await openLaptop(lab);
  onTestFinished(second.close);
  const processes = (): Promise<string[]> =>
    Promise.all(HOSTS.map((host) => lab.on(host, "systemctl show -p MainPID davit davit-agent")));
  const before = await processes();
  const output = await second.must(["init", ...logins, "--accept-host-key"]);
  expect(output.match(/nothing$/gm)).toHaveLength(3);
  expect(await read(second, "context")).toEqual(await read(laptop, "context"));
  expect(readFileSync(join(second.home, ".ssh/known_hosts"), "utf8").trim().split("\n")).toHaveLength(3);
  expect(await processes()).toEqual(before);
});

test("after a crash of the first host, commands work, and a run in another order finds the new primary", async () => {
  await lab.crash("n1");
  await cluster.until("n2 takes over", ({ primary }) => primary === "n2");
  await laptop.must(["node", "label", "n3", "disk=ssd"]);
  await lab.start("n1");
  await cluster.untilSettled();
  expect(await laptop.must(["init", ...logins.toReversed()])).toMatch(/n2 +coordinator, node +nothing/);
  expect(hostsWith(INSTALLED_DATA_DIR)).toEqual(["n1", "n2"]);
  expect(await read(laptop, "context")).toHaveLength(1);
});

test("one node add replaces the reinstalled first host, with a key that is only in the agent", async () => {
  await lab.destroy("n1");
  await lab.add("n1", "ready");
  await lab.copy(BINARY, "n1", AGENT_BINARY);
  const login = await allowOnlySudoUser(lab, "n1");
  await waitUntil(
    "n1 is lost",
    240_000,
    async () => (await cluster.member("n2").get<NodeView>("/v1/nodes/n1")).presence === "lost",
  );
  const shell = {
    home: laptop.home,
    cwd: laptop.home,
    env: { SSH_AUTH_SOCK: laptop.agentSocket, PATH: "/usr/bin:/bin" },
  };
  const { exitCode, output } = await runBlock(shell, `${BINARY} node add --name n1 ${login}`);
  expect(exitCode, output).toBe(0);
  expect(output.match(/\[y\/N\]/g)).toHaveLength(1);
  expect(await read(laptop, "standby")).toMatchObject({ state: "protected", standby: "n1" });
  await runBlock(shell, /ssh-keygen -R [^`]*/.exec(output)?.[0] ?? "");
  await laptop.must(["init", ...logins, "--accept-host-key"]);
  expect(await laptop.must(["--host", `ssh://${login}`, "node", "ls"])).toContain("n3");
});
