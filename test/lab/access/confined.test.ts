// Tests a confined token on a real host, through an SSH key that is set up as docs/security.md says.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connectTo, parseHosts } from "#cli/connection/connect.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandResult, runOrThrow, runCommand } from "../harness/run-command.ts";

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

test("a confined stack gets no secret through a name that a rollback has left, and needs its grant for a network that it has created", async () => {
  const image = `${lab.registry}/web:v1`;
  const web = { image, networks: ["common"], volumes: ["data:/data"] };
  const once = { image, entrypoint: ["sleep", "600"], stop_grace_period: "1s", deploy: { mode: "replicated-job" } };
  const file = { name: "shop", services: { web }, networks: { common: { name: "common" } }, volumes: { data: {} } };
  writeFileSync(join(home, "common.yaml"), JSON.stringify(file));
  writeFileSync(join(home, "job.yaml"), JSON.stringify({ ...file, services: { web, once } }));
  await lab.on("n1", "davit grant add shop network=common");
  await must("deploy", "--file", "common.yaml");
  await must("service", "rollback", "shop_web");
  expect((await lab.shell("n1", "echo x | davit secret create shop_key -")).stderr).toContain("shop_web refers to");
  await must("deploy", "--file", "common.yaml");
  await must("deploy", "--detach", "--file", "job.yaml");
  await waitUntil("the job runs", 60_000, async () => (await must("job", "history", "shop_once")).includes("running"));
  await lab.on("n1", "davit grant rm shop network=common");
  expect((await davit(["exec", "web", "true"])).stderr).toContain("network=common");
  await must("job", "cancel", "shop_once");
  const networks = { n: { name: "common", external: true } };
  const blog = { name: "blog", services: { web: { image, networks: ["n"] } }, networks };
  writeFileSync(`${lab.rootOf("n1")}/root/blog.yaml`, JSON.stringify(blog));
  expect((await lab.shell("n1", "davit deploy --file /root/blog.yaml")).stderr).toContain("the confined stack shop");
  await lab.on("n1", "davit grant add shop network=common");
});

test("another stack's volume does not get the data that a confined token has left under its name", async () => {
  const fileOf = (name: string, volume: string): string => {
    const services = { kept: { image: `${lab.registry}/web:v1`, volumes: [`${volume}:/d`] } };
    return JSON.stringify({ name, services, volumes: { [volume]: {} } });
  };
  writeFileSync(join(home, "kept.yaml"), fileOf("shop", "e_data"));
  writeFileSync(`${lab.rootOf("n1")}/root/kept.yaml`, fileOf("shop_e", "data"));
  await must("deploy", "--file", "kept.yaml", "kept");
  await must("service", "rm", "shop_kept");
  await waitUntil(
    "the volume is removed",
    60_000,
    async () => (await davit(["volume", "rm", "--keep-data", "shop_e_data"])).exitCode === 0,
  );
  expect((await lab.shell("n1", "davit deploy --file /root/kept.yaml")).stderr).toContain("has left its data");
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

test("a confined token reads no later contents of a shared config, also after a rollback to an admin's version", async () => {
  const services = { site: { image: `${lab.registry}/web:v1`, configs: ["site"] } };
  const fileOf = (name: string, content: string) => JSON.stringify({ name, services, configs: { site: { content } } });
  const putShared = (content: string, header: string) =>
    lab.on(
      "n1",
      `curl -fsS --unix-socket /var/lib/davit-coordinator/davit.sock -X PUT ${header} --json '{"data":"${btoa(content)}"}' http://davit/v1/configs/site`,
    );
  await putShared("first", "");
  for (const name of ["shop", "docs"]) {
    writeFileSync(`${lab.rootOf("n1")}/root/site.yaml`, fileOf(name, "first"));
    await lab.on("n1", "davit deploy --file /root/site.yaml site --yes");
  }
  writeFileSync(join(home, "site.yaml"), fileOf("shop", "own"));
  await must("deploy", "--file", "site.yaml", "site");
  await must("service", "rollback", "shop_site");
  expect(JSON.parse(await putShared("later", "-H 'If-Match: \"1\"'"))).toMatchObject({ services: ["docs_site"] });
  await must("service", "restart", "shop_site");
  expect(await must("service", "exec", "shop_site", "cat", "/site")).toBe("first");
  await lab.on("n1", "davit stack rm docs");
  await must("service", "rm", "shop_site");
});

test("a confined stack's program reads its own limits, but not the usage of other tasks", async () => {
  const deploy = { resources: { limits: { memory: "64M" } } };
  const services = { tool: { "x-davit": { program: true }, command: ["sleep", "600"], deploy } };
  writeFileSync(join(home, "tool.yaml"), JSON.stringify({ name: "shop", services }));
  await lab.on("n1", "davit grant add shop program");
  await must("deploy", "--file", "tool.yaml", "tool");
  const inProgram = (script: string) => must("service", "exec", "shop_tool", "--", "sh", "-c", script);
  const files = (await inProgram("find /sys -name cgroup.procs -o -name rx_bytes 2>/dev/null; true"))
    .trim()
    .split("\n");
  expect(files.filter((path) => !path.includes("/system-davitprogram_"))).toEqual([]);
  const limits = "find /sys/fs/cgroup -path '*.slice/memory.max' -o -path '*.slice/memory.limit_in_bytes' | xargs cat";
  expect(await inProgram(limits)).toBe(`${64 * 2 ** 20}\n`);
  await must("service", "rm", "shop_tool");
});

test("more requests at once than sshd allows sessions wait their turn", async () => {
  const env = { HOME: home, DAVIT_TOKEN: token };
  const client = await connectTo(parseHosts(`ssh+token://deploy@${lab.ip("n1")}`, env), env);
  const answers = await Promise.all(Array.from({ length: 14 }, () => client("GET /v1/stacks")));
  expect(answers).toMatchObject(Array.from({ length: 14 }, () => [{ name: "shop" }]));
});

test("what a confined token has deployed after a backup gets no bind mount after the restore", async () => {
  await lab.on("n1", `davit backup /root/b.tgz && docker pull ${lab.registry}/web:v1`);
  await lab.on("n1", `docker tag ${lab.registry}/web:v1 own:1 && docker save -o /root/own.tar own:1`);
  await must("image", "push", "--stack", "shop", `${lab.rootOf("n1")}/root/own.tar`);
  const fileWith = (keys: object) => JSON.stringify({ name: "shop", services: { own: { image: "own:1", ...keys } } });
  writeFileSync(join(home, "own.yaml"), fileWith({}));
  writeFileSync(`${lab.rootOf("n1")}/root/own.yaml`, fileWith({ volumes: ["/srv:/h"] }));
  await must("deploy", "--file", "own.yaml", "own");
  await lab.on("n1", "davit restore /root/b.tgz --force --yes");
  const update = await lab.shell("n1", "davit docker service update -d --mount-add type=bind,src=/srv,dst=/h shop_own");
  expect(update.stderr).toContain("a confined token may have deployed");
  const deployment = await lab.shell("n1", "davit deploy --file /root/own.yaml own");
  expect(deployment.stderr).toContain("a confined token may have pushed its image");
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
