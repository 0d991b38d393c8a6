// Runs the examples with which the README and the pages on updates, volumes and backups begin, and compares their
// output. The lab's registry stands in for Docker Hub, with Debian's nginx and PostgreSQL.

import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { pushVersions } from "../apps/images.ts";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { matchesScreen, readComposeFile, readExamples } from "./examples.ts";
import { runBlock } from "./reader-shell.ts";
import { startSftpServer } from "./sftp-server.ts";

const ROOT = join(import.meta.dirname, "../../..");
const HOSTS = ["n1", "n2", "n3"];
const lab = testLab();
let laptop: Laptop;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  await pushVersions(lab, "nginx", "library/nginx", ["1.27-alpine", "1.28-alpine"]);
  await pushOfficialPostgres(lab);
  await lab.up(HOSTS.length, "ready");
  laptop = await openLaptop(lab);
  mkdirSync(join(laptop.home, "bin"));
  symlinkSync(BINARY, join(laptop.home, "bin/davit"));
  writeFileSync(join(laptop.home, "backup_key"), `${await startSftpServer(lab)}\n`);
  const mirror = JSON.stringify({ "registry-mirrors": [`https://${lab.registry}`] });
  for (const host of HOSTS) {
    await lab.on(host, `mkdir -p /etc/docker && echo '${mirror}' >/etc/docker/daemon.json && systemctl reload docker`);
    await lab.on(host, `echo '${lab.ip("nas")} nas.example' >>/etc/hosts`);
  }
  const logins = await Promise.all(HOSTS.map((host) => allowOnlySudoUser(lab, host)));
  await laptop.must(["init", ...logins, "--yes", "--accept-host-key"]);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

// The backups of the whole cluster come last, because they stay on.
test.each([
  "README.md",
  "docs/rollouts.md",
  "docs/volumes.md",
  "docs/volume-backups.md",
  "docs/coordinator-backups.md",
  "docs/backup.md",
])("the examples of %s print what the page shows", async (path) => {
  const page = readFileSync(join(ROOT, path), "utf8");
  const { home, agentSocket } = laptop;
  const cwd = join(home, "shop");
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd);
  rmSync(join(home, ".shell-state"), { force: true });
  const composeFile = readComposeFile(page);
  if (composeFile !== undefined) {
    writeFileSync(join(cwd, "compose.yaml"), composeFile);
    onTestFinished(async () => {
      await laptop.must(["stack", "rm", "shop", "--volumes"]);
    });
  }
  const env = { SSH_AUTH_SOCK: agentSocket, PATH: `${home}/bin:/usr/bin:/bin`, DB_PASSWORD: "for-the-database" };
  const examples = readExamples(page);
  expect(examples).not.toEqual([]);
  for (const { command, output } of examples) {
    const { exitCode, screen } = await runBlock({ home, cwd, env, columns: 110 }, command);
    console.log(`$ ${command}\n${screen}`);
    expect.soft(exitCode === 0, `${command}\n${screen}`).toBe(!output.some((line) => line.includes("✗")));
    expect.soft(matchesScreen(output, screen), `${command} has printed:\n${screen}`).toBe(true);
  }
});
