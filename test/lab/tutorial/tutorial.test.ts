// Runs the commands of docs/tutorial.md as they are printed, on three hosts. Only the first block differs: the
// reader puts their own addresses there. The lab's registry stands in for Docker Hub, with Debian's PostgreSQL.

import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, cleanLab } from "../cluster.ts";
import { testLab } from "../lab.ts";
import { pushPostgres } from "../postgres-image.ts";
import { runBlock } from "./reader-shell.ts";
import { readSteps } from "./steps.ts";

const ROOT = join(import.meta.dirname, "../../..");
const HOSTS = ["n1", "n2", "n3"];
const [settings, ...steps] = readSteps(readFileSync(join(ROOT, "docs/tutorial.md"), "utf8"));

const lab = testLab();
const home = mkdtempSync(join(tmpdir(), "davit-reader-"));
const notifications: string[] = [];
let ntfy: Bun.Server<undefined> | undefined;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  // This image requires a password, but does not give it to the database's user.
  const variables = ["POSTGRES_HOST_AUTH_METHOD=trust"];
  await pushPostgres(lab, { repository: "library/postgres", tag: "17", port: 5432, variables });
  await lab.up(HOSTS.length, "ready");
  const mirror = JSON.stringify({ "registry-mirrors": [`https://${lab.registry}`] });
  for (const host of HOSTS) {
    await lab.on(host, `echo '${mirror}' >/etc/docker/daemon.json`);
    await lab.on(host, "systemctl start docker && systemctl reload docker");
  }
  ntfy = Bun.serve({
    hostname: lab.gateway,
    port: 0,
    async fetch(request) {
      notifications.push(await request.text());
      return Response.json({});
    },
  });
  for (const folder of [".ssh", "bin"]) mkdirSync(join(home, folder), { mode: 0o700 });
  copyFileSync(lab.identityPath, join(home, ".ssh/id_ed25519"));
  symlinkSync(BINARY, join(home, "bin/davit"));
});
afterAll(async () => {
  await ntfy?.stop(true);
  rmSync(home, { recursive: true, force: true });
  await lab.down();
});

test("every command of the tutorial succeeds on three hosts, and prints what the tutorial shows", async () => {
  const ownValues = {
    ...Object.fromEntries(HOSTS.map((host, at) => [`HOST${at + 1}`, lab.ip(host)])),
    NTFY_URL: `${ntfy?.url.href}guestbook`,
  };
  expect(settings?.commands.match(/\w+(?==)/g)).toEqual(Object.keys(ownValues));
  const shell = { home, cwd: ROOT, env: { ...ownValues, PATH: `${home}/bin:/usr/sbin:/usr/bin:/sbin:/bin` } };

  for (const { section, commands, output: shownOutput = "" } of steps) {
    const { exitCode, output } = await runBlock(shell, commands);
    console.log(`--- ${section}\n${commands}---\n${output}`);
    expect(exitCode, `${section}:\n${commands}\n${output}`).toBe(0);
    expect(output.slice(output.length - shownOutput.length), section).toBe(shownOutput);
  }

  expect(notifications.join()).toContain("This channel works");
  const { output } = await runBlock(shell, "davit standby ls --json");
  expect(JSON.parse(output)).toMatchObject({ primary: "n2", standby: "n1" });
  for (const host of HOSTS) expect(await lab.containers(host, "davit.stack=guestbook")).toEqual([]);
});
