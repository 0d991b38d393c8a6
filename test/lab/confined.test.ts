// Tests a confined token on a real host, through an SSH key that is set up as docs/security.md says.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, cleanLab, waitUntil } from "./cluster.ts";
import { testLab } from "./lab.ts";
import { type CommandResult, runOrThrow, runCommand } from "./run-command.ts";

const lab = testLab();
const home = mkdtempSync(join(tmpdir(), "davit-home-"));
const key = join(home, ".ssh", "id_ed25519");
let token = "";

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await lab.copy(BINARY, "n1", "/root/davit");
  await lab.copy(lab.identityPath, "n1", "/root/.ssh/id_ed25519");
  await lab.on("n1", "/root/davit install");
  await waitUntil("it answers", 60_000, async () => (await lab.shell("n1", "davit ps")).exitCode === 0);
  await lab.on("n1", `davit node add root@${lab.ip("n1")} --accept-host-key`);
  const hostKey = (await lab.on("n1", "cat /etc/ssh/ssh_host_ed25519_key.pub")).split(" ").slice(0, 2).join(" ");
  mkdirSync(join(home, ".ssh"), { mode: 0o700 });
  writeFileSync(join(home, ".ssh", "known_hosts"), `${lab.ip("n1")} ${hostKey}\n`);
  await runOrThrow(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key]);
  await lab.on("n1", "useradd --create-home deploy && install -d -o deploy -m 700 /home/deploy/.ssh");
  const line = `restrict,command="davit relay" ${readFileSync(`${key}.pub`, "utf8")}`;
  writeFileSync(`${lab.rootOf("n1")}/home/deploy/.ssh/authorized_keys`, line, { mode: 0o644 });
  token = await lab.on("n1", "davit token create ci --stack shop --confined");
});
afterAll(async () => {
  rmSync(home, { recursive: true, force: true });
  await lab.down();
});

function davit(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<CommandResult> {
  const connection = { DAVIT_HOST: `ssh+token://deploy@${lab.ip("n1")}`, DAVIT_TOKEN: token, SSH_AUTH_SOCK: undefined };
  return runCommand([BINARY, ...argv], { cwd: home, env: { HOME: home, ...connection, ...env } });
}

async function must(...argv: readonly string[]): Promise<string> {
  const result = await davit(argv);
  if (result.exitCode !== 0) throw new Error(`davit ${argv.join(" ")}: exit code ${result.exitCode}: ${result.stderr}`);
  return result.stdout;
}

test("a confined token deploys and operates its stack over SSH, once its port is granted", async () => {
  writeFileSync(join(home, "key.txt"), "the secret");
  const web = { image: `${lab.registry}/web:v1`, ports: ["8080:8080"], secrets: ["key"], volumes: ["data:/data"] };
  const file = { name: "shop", services: { web }, secrets: { key: { file: "key.txt" } }, volumes: { data: {} } };
  writeFileSync(join(home, "compose.yaml"), JSON.stringify(file));
  await lab.on("n1", `davit grant add shop image=${lab.registry}/web`);
  expect((await davit(["deploy"])).stderr).toContain("davit grant add shop port=8080");
  await lab.on("n1", "davit grant add shop port=8080");
  await must("deploy");
  expect((await fetch(`http://${lab.ip("n1")}:8080/`)).status).toBe(200);
  expect(await must("exec", "web", "cat", "/run/secrets/key")).toBe("the secret");
  expect(await must("ps")).toContain("shop");
  expect(await must("events", "--since", "1h")).toContain("shop_web");
  expect(await must("volume", "export", "shop_data")).toContain("ustar");
  await must("logs");
  await must("status");
});

test("a task is refused if a Docker volume with its volume's name already exists and points to a host folder", async () => {
  await lab.on("n1", "docker volume create --opt type=none --opt o=bind --opt device=/etc shop_left");
  const services = { left: { image: `${lab.registry}/web:v1`, volumes: ["left:/left"] } };
  writeFileSync(join(home, "left.yaml"), JSON.stringify({ name: "shop", services, volumes: { left: {} } }));
  await must("deploy", "--detach", "--file", "left.yaml", "left");
  await waitUntil("the agent refuses the volume", 60_000, async () =>
    (await must("service", "ps", "shop_left")).includes("a Docker volume shop_left already exists"),
  );
  expect(await lab.on("n1", "docker ps --all --quiet --filter volume=shop_left")).toBe("");
});

test("an SSH key that is restricted to the API allows no shell, forwarding or socket access, and the API still requires a valid token", async () => {
  const options = ["-F", "none", "-i", key, "-o", `UserKnownHostsFile=${join(home, ".ssh", "known_hosts")}`];
  const ssh = (...argv: readonly string[]): Promise<CommandResult> =>
    runCommand(["ssh", ...options, "-o", "BatchMode=yes", `deploy@${lab.ip("n1")}`, ...argv]);
  expect(await ssh("id")).toMatchObject({ stdout: "", stderr: expect.stringContaining("opens only the API") });
  expect((await ssh("-W", "127.0.0.1:22")).stderr).toContain("administratively prohibited");
  expect((await davit(["ps"], { DAVIT_HOST: `ssh://deploy@${lab.ip("n1")}` })).stderr).toContain("ssh+token://");
  await lab.on("n1", "mv /usr/local/bin/davit /usr/local/bin/davit.away");
  expect((await davit(["ps"])).stderr).toContain("put davit into the PATH");
  await lab.on("n1", "mv /usr/local/bin/davit.away /usr/local/bin/davit");
  await lab.on("n1", "davit token revoke ci");
  expect((await davit(["ps"])).stderr).toContain("a valid token is required");
});
