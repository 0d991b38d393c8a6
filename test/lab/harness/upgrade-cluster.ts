// Sets up a cluster with a released version, and runs old or new command lines against it. The coordinator is a systemd
// unit on n1, which is also a node. This machine controls it over SSH, as a user does.

import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { VersionView } from "#contract/cluster/system.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { BINARY, waitUntil } from "./cluster.ts";
import { testLab } from "./lab.ts";
import { buildOldVersion, LAST_RELEASE } from "./old-version.ts";
import { type CommandOptions, type CommandResult, runCommand } from "./run-command.ts";

export const NODES = ["n1", "n2"] as const;
export const PORT = 8_100;
export const HOST = "shop.test";

export const lab = testLab();
const home = join(lab.directory, "upgrade-home");

export async function takeDown(): Promise<void> {
  rmSync(home, { recursive: true, force: true });
  await lab.down();
}

/** Deploys two replicas of an image with the given CLI binary. */
export function deployShop(binary: string, image: string): Promise<string> {
  const web = {
    image,
    ports: [`${PORT}:8080`],
    environment: { TALKER_VERSION: "v1" },
    deploy: { replicas: 2 },
    "x-davit": {
      health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" },
      ingress: [{ host: HOST, port: 8080, tls: "off" }],
    },
  };
  return must(binary, ["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services: { web } }) });
}

/** Sets up a cluster with a released version, as its users did. */
export async function startOld(old: string, nodes: readonly string[]): Promise<void> {
  mkdirSync(join(home, ".ssh"), { mode: 0o700, recursive: true });
  writeFileSync(join(home, ".ssh", "id_ed25519"), readFileSync(lab.identityPath), { mode: 0o600 });
  const hostKey = (await lab.on("n1", "cat /etc/ssh/ssh_host_ed25519_key.pub")).split(" ").slice(0, 2).join(" ");
  writeFileSync(join(home, ".ssh", "known_hosts"), `${lab.ip("n1")} ${hostKey}\n`);
  await lab.copy(old, "n1", "/root/davit");
  await lab.on("n1", "/root/davit install --listen off && rm /root/davit");
  await must(old, ["node", "add", ...nodes.map((node) => `root@${lab.ip(node)}`), "--accept-host-key"]);
}

/** Runs the given CLI binary, old or new, as a user of this machine. */
export function davit(binary: string, argv: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const host = `ssh://root@${lab.ip("n1")}`;
  const env = { HOME: home, DAVIT_HOST: host, SSH_AUTH_SOCK: undefined, DAVIT_DATA_DIR: undefined };
  return runCommand([binary, ...argv], { timeoutMs: 300_000, ...options, env });
}

export async function must(binary: string, argv: readonly string[], options: CommandOptions = {}): Promise<string> {
  const result = await davit(binary, argv, options);
  if (result.exitCode !== 0) throw new Error(`davit ${argv.join(" ")}: exit code ${result.exitCode}: ${result.stderr}`);
  return result.stdout;
}

/** Versions of the coordinator and of each node. */
export async function versions(): Promise<readonly string[]> {
  // the last kill may happen just after the command has exited
  let nodes: readonly NodeView[] = [];
  await waitUntil("all nodes are connected", 60_000, async () => {
    const { exitCode, stdout } = await davit(BINARY, ["node", "ls", "--json"]);
    nodes = exitCode === 0 ? (JSON.parse(stdout) as readonly NodeView[]) : [];
    return nodes.length > 0 && nodes.every(({ presence }) => presence === "ready");
  });
  const { coordinator } = JSON.parse(await must(BINARY, ["version", "--json"])) as {
    readonly coordinator: VersionView;
  };
  return [coordinator.version, ...nodes.map(({ agentVersion }) => agentVersion)];
}

/** Lists all davit containers with their start times from Docker, so that a restart is detected. */
export async function containers(nodes: readonly string[] = NODES, namePattern = "."): Promise<readonly string[]> {
  const script = `docker ps -q --no-trunc --filter label=davit.cluster --filter 'name=${namePattern}' | xargs docker inspect -f '{{.Id}} {{.State.StartedAt}} {{.RestartCount}}' | sort`;
  const lists = await Promise.all(nodes.map((node) => lab.on(node, script)));
  return lists.flatMap((list) => list.split("\n"));
}

/** Upgrades a cluster from before the last release: first to that release, then to this version. */
export async function upgradeInSteps(): Promise<void> {
  for (const binary of [await buildOldVersion(LAST_RELEASE), BINARY]) await must(binary, ["upgrade", "--yes"]);
}
