// Runs the commands of docs/tutorial.md as they are printed, on three hosts, as a user with sudo whose key is only in an
// ssh-agent. Only the first block differs: the reader puts their own addresses there.
// The lab's registry stands in for Docker Hub, with Debian's PostgreSQL and the Bun that runs this test.

import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import type { Lab } from "../harness/lab.ts";
import { openLaptop } from "../harness/laptop.ts";
import { pushBun } from "./bun-image.ts";
import { runBlock } from "./reader-shell.ts";
import { readSteps } from "./steps.ts";

const ROOT = join(import.meta.dirname, "../../..");
export const HOSTS = ["n1", "n2", "n3"];
const [settings, ...steps] = readSteps(readFileSync(join(ROOT, "docs/tutorial.md"), "utf8"));

type Hosts = {
  /** Boots the hosts with the user admin, and returns the addresses at which the reader reaches them. */
  readonly start: () => Promise<readonly string[]>;
  readonly beforeBlock?: (commands: string) => Promise<unknown>;
};

async function startRegistry(lab: Lab): Promise<void> {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  await pushOfficialPostgres(lab);
  await pushBun(lab, "oven/bun:1");
}

/** Returns all that the terminal has shown. */
export async function followTutorial(lab: Lab, hosts: Hosts): Promise<string> {
  onTestFinished(async () => {
    await lab.down();
  });
  await startRegistry(lab);
  const addresses = await hosts.start();
  const mirror = JSON.stringify({ "registry-mirrors": [`https://${lab.registry}`] });
  for (const host of HOSTS) await lab.on(host, `mkdir -p /etc/docker && echo '${mirror}' >/etc/docker/daemon.json`);
  const notifications: string[] = [];
  using ntfy = Bun.serve({
    hostname: lab.gateway,
    port: 0,
    async fetch(request) {
      notifications.push(await request.text());
      return Response.json({});
    },
  });
  const { home, agentSocket, close } = await openLaptop(lab);
  onTestFinished(close);
  mkdirSync(join(home, "bin"));
  symlinkSync(BINARY, join(home, "bin/davit"));
  const ownValues = {
    LOGIN: "admin",
    ...Object.fromEntries(addresses.map((address, at) => [`HOST${at + 1}`, address])),
    NAME2: "n2",
    NAME3: "n3",
    NTFY_URL: `${ntfy.url.href}guestbook`,
  };
  expect(settings?.commands.match(/\w+(?==)/g)).toEqual(Object.keys(ownValues));
  const shell = {
    home,
    cwd: home,
    env: { ...ownValues, SSH_AUTH_SOCK: agentSocket, PATH: `${home}/bin:/usr/sbin:/usr/bin:/sbin:/bin` },
  };

  let shown = "";
  for (const { section, commands, output: shownOutput = "" } of steps) {
    await hosts.beforeBlock?.(commands);
    const { exitCode, output } = await runBlock(shell, commands);
    shown += output;
    console.log(`--- ${section}\n${commands}---\n${output}`);
    expect(exitCode, `${section}:\n${commands}\n${output}`).toBe(0);
    expect(output.slice(output.length - shownOutput.length), section).toBe(shownOutput);
  }

  expect(notifications.join()).toContain("This channel works");
  const { output } = await runBlock(shell, "davit standby ls --json 2>/dev/null");
  expect(JSON.parse(output)).toMatchObject({ primary: "n2", standby: "n1" });
  for (const host of HOSTS) expect(await lab.containers(host, "davit.stack=guestbook")).toEqual([]);
  return shown;
}
