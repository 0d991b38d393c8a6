// Runs the examples of the README and of the pages on updates, volumes, backups and moving, and compares their
// output. The lab's registry stands in for Docker Hub, with Debian's nginx and PostgreSQL.

import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { pushVersions } from "../apps/images.ts";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { type Example, matchesScreen, readComposeFile, readExamples } from "./examples.ts";
import { runBlock } from "./reader-shell.ts";
import { startSftpServer } from "./sftp-server.ts";

const ROOT = join(import.meta.dirname, "../../..");
const HOSTS = ["n1", "n2", "n3"];
const lab = testLab();
let laptop: Laptop;
let recoveryKey = "";

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  await pushVersions(lab, "welcome", "library/nginx", ["1.27-alpine", "1.28-alpine"]);
  await pushOfficialPostgres(lab);
  await lab.up(HOSTS.length, "ready");
  laptop = await openLaptop(lab);
  mkdirSync(join(laptop.home, "bin"));
  symlinkSync(BINARY, join(laptop.home, "bin/davit"));
  writeFileSync(join(laptop.home, "backup_key"), `${await startSftpServer(lab)}\n`);
  for (const host of HOSTS) await prepareHost(host);
  const { command } = readExamples(pageOf("README.md")).find(isInit) ?? expect.fail();
  const { exitCode, screen } = await runCommand(laptop.home, command);
  if (exitCode !== 0 || !screen.includes("recovery key")) throw new Error(screen);
  recoveryKey = /\b[0-9A-Z]{5}(-[0-9A-Z]{5})+\b/.exec(screen)?.[0] ?? expect.fail(screen);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

test("the README's first command installs a davit that reaches the cluster", async () => {
  const prefix = join(laptop.home, "installed");
  const [line = expect.fail()] = readmeLinesWith("install.sh");
  // The test is root already, and must not install into the machine's own folder.
  await runOrThrow(["bash", "-ec", `sudo() { PREFIX=${prefix} "$@"; }; ${line}`], { cwd: ROOT, timeoutMs: 600_000 });
  expect((await runCommand(laptop.home, `${prefix}/bin/davit node ls`)).screen).toMatch(/^n3 .*ready/m);
}, 900_000);

// The backups of the whole cluster come last, because they stay on.
test.each([
  "README.md",
  "docs/rollouts.md",
  "docs/volumes.md",
  "docs/volume-backups.md",
  "docs/coordinator-backups.md",
  "docs/backup.md",
])("the examples of %s print what the page shows", (path) => expectAsPrinted(pageOf(path)));

test("an application of Docker Compose comes over in place with its data, as docs/moving.md shows", async () => {
  const page = pageOf("docs/moving.md");
  await lab.add("n4", "ready");
  await prepareHost("n4");
  await lab.on("n4", "mkdir -p /srv/shop /root/.docker/cli-plugins");
  await lab.copy(await condaProgram("docker-compose"), "n4", "/root/.docker/cli-plugins/docker-compose");
  writeFileSync(lab.pathOf("n4", "/srv/shop/compose.yaml"), readComposeFile(page) ?? expect.fail());
  const write = "echo an upload >/uploads/a; echo a film >/media/b; echo an invoice >/invoices/c";
  await lab.on("n4", "cd /srv/shop && docker volume create media && docker compose up -d");
  await lab.on("n4", `cd /srv/shop && docker compose exec -T web sh -c '${write}'`);
  await expectAsPrinted(page);
});

test("the README's two commands back up the cluster, and rebuild it on a new host with its data", async () => {
  const [backUp = expect.fail(), rebuild = expect.fail()] = readmeLinesWith("nas.example");
  const cwd = newProject(pageOf("README.md"));
  const must = async (command: string): Promise<string> => {
    const { exitCode, screen } = await runCommand(cwd, command);
    expect(exitCode, screen).toBe(0);
    return screen;
  };
  await must("davit deploy && davit exec -T web sh -c 'echo a photo >/uploads/a'");
  await must(backUp);
  await lab.destroy(...HOSTS, "n4");
  await lab.add("n5", "ready");
  await prepareHost("n5");
  await must(rebuild);
  expect(await must("davit --context rebuilt exec -T web cat /uploads/a")).toContain("a photo");
});

async function prepareHost(host: string): Promise<void> {
  const mirror = JSON.stringify({ "registry-mirrors": [`https://${lab.registry}`] });
  await lab.on(host, `mkdir -p /etc/docker && echo '${mirror}' >/etc/docker/daemon.json && systemctl restart docker`);
  await lab.on(host, `echo '${lab.ip("nas")} nas.example' >>/etc/hosts`);
  await allowOnlySudoUser(lab, host);
}

function pageOf(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

function readmeLinesWith(word: string): readonly string[] {
  return pageOf("README.md")
    .split("\n")
    .filter((line) => line.startsWith("    ") && line.includes(word));
}

function isInit({ command }: Example): boolean {
  return command.startsWith("davit init ");
}

/** Makes a new folder with the page's Compose file, and starts a new shell. */
function newProject(page: string): string {
  const { home } = laptop;
  const cwd = join(home, "shop");
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd);
  rmSync(join(home, ".shell-state"), { force: true });
  const composeFile = readComposeFile(page);
  if (composeFile !== undefined) writeFileSync(join(cwd, "compose.yaml"), composeFile);
  return cwd;
}

async function expectAsPrinted(page: string): Promise<void> {
  const cwd = newProject(page);
  if (readComposeFile(page) !== undefined)
    onTestFinished(async () => {
      await laptop.must(["stack", "rm", "shop", "--volumes"]);
    });
  const examples = readExamples(page).filter((example) => !isInit(example));
  expect(examples).not.toEqual([]);
  for (const { command, output } of examples) {
    const { exitCode, screen } = await runCommand(cwd, command);
    expect.soft(exitCode === 0, `${command}\n${screen}`).toBe(!output.some((line) => line.includes("✗")));
    expect.soft(matchesScreen(output, screen), `${command} has printed:\n${screen}`).toBe(true);
  }
}

/** The manual's address 10.0.0.11 stands for n1, and so on. */
async function runCommand(cwd: string, command: string) {
  const { home, agentSocket } = laptop;
  const env = { SSH_AUTH_SOCK: agentSocket, PATH: `${home}/bin:/usr/bin:/bin`, DB_PASSWORD: "for-the-database" };
  const typed = command.replaceAll(/10\.0\.0\.1(\d)/g, (_, number: string) => lab.ip(`n${number}`));
  const result = await runBlock({ home, cwd, env, answers: { "Recovery key: ": recoveryKey }, columns: 110 }, typed);
  console.log(`$ ${typed}\n${result.screen}`);
  return result;
}
