// Follows docs/ci.md as printed, on a cluster of `davit init` with a sudo user. The runner is a host outside the cluster,
// and each job has an empty home folder. n2 has another SSH port, and AllowUsers. Each test builds on the previous one.

import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parse } from "yaml";
import { HTTP_SOCKET, USER_HOME } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { type CommandResult, runCommand } from "../harness/run-command.ts";

type Step = { readonly run?: string; readonly env?: Readonly<Record<string, string>> };
import { matchesScreen, readExamples } from "../tutorial/examples.ts";

const readPage = (name: string): string => readFileSync(join(import.meta.dirname, "../../../docs", name), "utf8");
const MANUAL = readPage("ci.md");
const [SET_UP = "", PREVIEW_SET_UP = ""] = MANUAL.match(/(?<=\n\n)( {4}\S.*\n)+/g) ?? [];
const [WORKFLOW, , [PREVIEW, REMOVAL], GITLAB] = [...MANUAL.matchAll(/```yaml\n(.*?)```/gs)].map(
  ([, text = ""]): unknown => parse(text),
) as [{ jobs: { deploy: { steps: Step[] } } }, unknown, [Step, Step], { deploy: { script: string } }];
const STEPS = WORKFLOW.jobs.deploy.steps;
const COMPOSE = `x-davit: { context: production }
services:
  web:
    build: .
    env_file: .env
    volumes: ["data:/data"]
    deploy: { placement: { constraints: ["node.hostname == n3"] } }
    x-davit:
      ingress: [{ host: "\${COMPOSE_PROJECT_NAME}.example.com", port: 8080, tls: internal }]
volumes: { data: {} }
`;
/** Plays `gh secret set NAME`. */
const GH = '#!/bin/sh\ncat >"$HOME/secrets/$3"\n';
const ARM_UNAME = '#!/bin/sh\n/bin/uname "$@" | sed s/x86_64/aarch64/\n';
const PASSWORD = 'a$b \\n "c"';
const RUNNER = "n4";
const lab = testLab();
let laptop: Laptop;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(4, "ready");
  await lab.registryUp();
  await lab.on("n2", "printf 'Port 2222\\nAllowUsers admin davit\\n' >/etc/ssh/sshd_config.d/own.conf");
  const [n1 = "", n2, n3 = ""] = await Promise.all(["n1", "n2", "n3"].map((host) => allowOnlySudoUser(lab, host)));
  await lab.on(RUNNER, "useradd -d /job/user -G docker runner");
  laptop = await openLaptop(lab);
  for (const name of ["bin", "secrets"]) mkdirSync(join(laptop.home, name));
  symlinkSync(BINARY, join(laptop.home, "bin/davit"));
  writeFileSync(join(laptop.home, "bin/gh"), GH, { mode: 0o755 });
  writeFileSync(join(laptop.home, ".env"), `PASSWORD='${PASSWORD}'\n`);
  await laptop.must(["init", n1, `${n2}:2222`, n3, "--name", "production", "--yes", "--accept-host-key"]);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

function asOwner(script: string): Promise<CommandResult> {
  const { home, agentSocket } = laptop;
  const variables = [`HOME=${home}`, `SSH_AUTH_SOCK=${agentSocket}`, `PATH=${home}/bin:/usr/bin:/bin`];
  return runCommand(["env", "-i", ...variables, "bash", "-eo", "pipefail", "-c", script], {
    cwd: home,
    timeoutMs: 240_000,
  });
}

async function succeed(running: Promise<CommandResult>): Promise<CommandResult> {
  const result = await running;
  expect(result.exitCode, result.stderr + result.stdout).toBe(0);
  return result;
}

function writeProject(folder: string, version: string): void {
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "compose.yaml"), COMPOSE);
  writeFileSync(
    join(folder, "Dockerfile"),
    `FROM ${lab.registry}/web:v1\nCOPY . /source\nRUN echo ${version} >/built\nENV WEB_VERSION=${version}\n`,
  );
}

/** Runs the steps on a new checkout, as GitHub does, until one fails. `uses` is left out. */
async function runJob(version: string, steps = STEPS): Promise<CommandResult> {
  await lab.on(RUNNER, "rm -rf /job && install -d -o runner /job/user /job/checkout '/job/a temp'");
  writeProject(lab.pathOf(RUNNER, "/job/checkout"), version);
  const expand = (text: string): string =>
    text
      .replaceAll("${{ github.event.number }}", "7")
      .replaceAll(/\$\{\{ secrets\.(\w+) \}\}/g, (_, name: string) =>
        readFileSync(join(laptop.home, "secrets", name), "utf8").trim(),
      );
  let result: CommandResult = { exitCode: 0, stdout: "", stderr: "" };
  for (const { run, env = {} } of steps) {
    if (run === undefined || result.exitCode !== 0) continue;
    const variables = Object.entries({ ...env, RUNNER_TEMP: "/job/a temp" }).map(
      ([name, text]) => `${name}=${expand(text)}`,
    );
    const argv = [
      "runuser",
      "-u",
      "runner",
      "--",
      "env",
      "--chdir=/job/checkout",
      ...variables,
      "bash",
      "-ec",
      expand(run),
    ];
    result = await runCommand([...lab.consoleOf(RUNNER), ...argv], { timeoutMs: 240_000 });
  }
  return result;
}

const endingWith = (step: Step): Step[] => [...STEPS.slice(0, -1), step];
const renamed = (text: string, suffix: string): string => text.replaceAll(/DAVIT_ACCESS|APP_ENV/g, `$&_${suffix}`);
const tokenKeysOn = (host: string) => lab.on(host, `grep -c davit-token ${USER_HOME}/.ssh/authorized_keys`);

async function expectSite(stack: string, version: string): Promise<void> {
  const host = `${stack}.example.com`;
  const curl = [
    "curl",
    "-sk",
    "--noproxy",
    "*",
    "--resolve",
    `${host}:443:${lab.ip("n3")}`,
    `https://${host}/`,
  ] as const;
  await waitUntil(`${host} shows ${version}`, 30_000, async () =>
    (await runCommand(curl)).stdout.includes(`version=${version}`),
  );
}

test("if the new key cannot log in on the standby, no secret is printed and the token is revoked", async () => {
  await lab.on(
    "n2",
    `echo 'DenyUsers davit@${lab.gateway}' >/etc/ssh/sshd_config.d/deny.conf && systemctl restart ssh`,
  );
  const { stderr } = await asOwner(SET_UP);
  await lab.on("n2", "rm /etc/ssh/sshd_config.d/deny.conf && systemctl restart ssh");
  expect(stderr).toContain(`cannot use the new token at ssh+token://davit@${lab.ip("n2")}:2222`);
  expect(readFileSync(join(laptop.home, "secrets/DAVIT_ACCESS"), "utf8")).toBe("");
  expect(await laptop.must(["token", "ls"])).toContain("revoked");
});

test("three commands and the workflow deploy a project, with few enough logins for `ufw limit`", async () => {
  expect(SET_UP.trim().split("\n")).toHaveLength(3);
  expect((await succeed(asOwner(SET_UP))).stderr).not.toContain("warning");
  expect([await tokenKeysOn("n1"), await tokenKeysOn("n2")]).toEqual(["1", "1"]);
  const { stderr } = await succeed(runJob("one"));
  expect(matchesScreen(readExamples(MANUAL)[0]?.output ?? [], stderr), stderr).toBe(true);
  await expectSite("shop", "one");
  expect(await laptop.must(["exec", "shop_web", "sh", "-c", 'cat /built; printf %s "$PASSWORD"'])).toBe(
    `one\n${PASSWORD}`,
  );
  const copied = await laptop.must(["exec", "shop_web", "sh", "-c", "cat /source/Dockerfile /source/.env; true"]);
  expect([copied.includes("COPY"), copied.includes("PASSWORD")]).toEqual([true, false]);
  expect(await lab.on("n1", `journalctl | grep -c 'Accepted publickey for davit from ${lab.ip(RUNNER)} '`)).toBe("2");
});

test("a second token of the same name is refused, and changes no key", async () => {
  expect((await asOwner(SET_UP.split("|")[0] ?? "")).stderr).toContain("a token with this name exists");
  expect(await tokenKeysOn("n1")).toBe("1");
});

test("the secret runs no other command on the host, and deploys no other stack", async () => {
  const run = `cd "$RUNNER_TEMP"; ssh -i key -o UserKnownHostsFile=known_hosts davit@${lab.ip("n1")} id`;
  expect((await runJob("none", endingWith({ run }))).stderr).toContain("this SSH key opens only the API");
  expect((await runJob("none", endingWith(PREVIEW))).stderr).toContain("is for the stack shop");
});

test("the secret's key forwards to no port, and to no socket of davit's user", async () => {
  const ssh = `ssh -i key -o UserKnownHostsFile=known_hosts davit@${lab.ip("n1")}`;
  for (const target of ["127.0.0.1:7373", HTTP_SOCKET]) {
    const run = `cd "$RUNNER_TEMP"; ${ssh} -fNMS control -L 7000:${target} -E log
      curl -s 127.0.0.1:7000 || echo closed; ${ssh} -S control -O exit; cat log`;
    expect((await runJob("none", endingWith({ run }))).stdout).toMatch(/^closed\n.*open failed/s);
  }
});

test("staging has its own secrets, and its set-up gives an arm64 coordinator the binary for x86_64", async () => {
  const forStaging = (text: string): string => renamed(text, "STAGING").replaceAll("shop", "staging");
  writeFileSync(lab.pathOf("n2", "/usr/local/bin/uname"), ARM_UNAME, { mode: 0o755 });
  await succeed(asOwner(forStaging(SET_UP)));
  await lab.on("n2", "cd /usr/local/bin && rm uname && runuser -u davit cmp davit davit-linux-x64");
  await succeed(runJob("next", JSON.parse(forStaging(JSON.stringify(STEPS))) as Step[]));
  await expectSite("staging", "next");
  await expectSite("shop", "one");
});

test("a runner of another architecture gets the binary next to a coordinator's own, from the one that has it", async () => {
  writeFileSync(lab.pathOf(RUNNER, "/usr/local/bin/uname"), ARM_UNAME, { mode: 0o755 });
  writeFileSync(lab.pathOf("n2", "/usr/local/bin/davit-linux-arm64"), "#!/bin/sh\necho other\n", { mode: 0o755 });
  const { stdout, stderr } = await runJob("none");
  await lab.on(RUNNER, "rm /usr/local/bin/uname");
  expect(stdout, stderr).toContain("other");
  expect(stderr).toContain("has no binary for Linux aarch64");
});

test("a pull request gets a preview, and closing it succeeds also if the preview is gone", async () => {
  const [secret = ""] = (await succeed(asOwner(PREVIEW_SET_UP))).stdout.split("\n");
  writeFileSync(join(laptop.home, "secrets/DAVIT_ACCESS_PREVIEW"), secret);
  writeFileSync(join(laptop.home, "secrets/APP_ENV_PREVIEW"), "PASSWORD=preview");
  const run = (step: Step) =>
    succeed(runJob("draft", JSON.parse(renamed(JSON.stringify(endingWith(step)), "PREVIEW")) as Step[]));
  await run(PREVIEW);
  await expectSite("shop-pr-7", "draft");
  await run(REMOVAL);
  expect(await laptop.must(["stack", "ls"])).not.toContain("shop-pr-7");
  await run(REMOVAL);
});

test("the job for GitLab deploys with the same secrets", async () => {
  await succeed(runJob("two", [{ ...STEPS.find(({ env }) => env), run: GITLAB.deploy.script }]));
  await expectSite("shop", "two");
});

test("both commands of images.md build on a server", async () => {
  const [remote = "", local = ""] = readPage("images.md").match(/(?<=^ {4})\S+ davit deploy --build$/gm) ?? [];
  await lab.copy(lab.identityPath, "n1", "/root/.ssh/id_ed25519");
  await lab.on("n1", `ssh-keyscan ${lab.ip(RUNNER)} >>/root/.ssh/known_hosts`);
  const commands = { [RUNNER]: remote.replace("builder.example.com", lab.ip(RUNNER)), n1: local };
  for (const [builder, command] of Object.entries(commands)) {
    writeProject(lab.pathOf("n1", "/root/blog"), builder);
    await lab.on("n1", `cd blog && sed -i /context/d compose.yaml && touch .env && ${command}`);
    await expectSite("blog", builder);
    expect(await lab.on(builder, "docker image inspect blog_web")).toContain(`WEB_VERSION=${builder}`);
  }
});

test("the same secrets deploy while the first host is dead and silent", async () => {
  await lab.cut("n1", RUNNER);
  await lab.crash("n1");
  const { stderr } = await succeed(runJob("three"));
  expect(stderr).toContain(`connect to host ${lab.ip("n1")}`);
  await expectSite("shop", "three");
});

test("a revoked token does not even get the binary", async () => {
  await laptop.must(["token", "revoke", "shop"]);
  expect(await runJob("none")).toMatchObject({ exitCode: 1, stderr: expect.stringMatching(/revoked[^]*cannot fetch/) });
});

test("a secret that is made while a coordinator is dead works, with a warning", async () => {
  expect((await succeed(asOwner(SET_UP))).stderr).toContain("the secret lacks the coordinator on n1");
  await succeed(runJob("four"));
  await expectSite("shop", "four");
});

test("the recipe also works for a single host with a root login and another port for the API", async () => {
  await lab.stop("n2", "n3");
  await lab.destroy("n3");
  await lab.add("n3", "ready");
  await succeed(asOwner("rm -r .config .ssh"));
  await laptop.must(["init", `root@${lab.ip("n3")}`, "--name", "production", "--yes", "--accept-host-key"]);
  await lab.on("n3", "davit install --listen 127.0.0.1:7400");
  expect((await succeed(asOwner(SET_UP))).stderr).not.toContain("warning");
  await succeed(runJob("five"));
  await expectSite("shop", "five");
});
