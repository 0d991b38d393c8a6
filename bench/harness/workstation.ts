// Sets up what a developer has: a machine with Docker and Compose, and a cluster that `davit init` made from it. That
// cluster has a standby, and its hosts admit only a user with sudo.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { BINARY, cleanLab } from "#test/lab/harness/cluster.ts";
import { condaProgram } from "#test/lab/harness/conda-programs.ts";
import type { HostKind, Lab } from "#test/lab/harness/lab.ts";
import { allowOnlySudoUser } from "#test/lab/harness/laptop.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";

const NODES = ["n1", "n2", "n3"] as const;
const HOST = "n4";
const PLUGINS = "/root/.docker/cli-plugins";
/** A first deployment sends the whole image to each node. */
const TIMEOUT_MS = 900_000;
const PROJECT = "/root/notes";

export type Workstation = AsyncDisposable & {
  readonly host: string;
  /** Writes a file of the project. */
  readonly write: (path: string, content: string | Uint8Array) => void;
  /** Runs a command in the project's folder, and returns how many milliseconds it took. */
  readonly time: (command: string) => Promise<number>;
};

export async function openWorkstation(lab: Lab): Promise<Workstation> {
  await cleanLab(lab);
  await lab.upWith([...NODES, HOST].map((): HostKind => "docker28"));
  await lab.registryUp();
  const logins = await Promise.all(NODES.map((node) => allowOnlySudoUser(lab, node)));
  await lab.copy(BINARY, HOST, "/usr/local/bin/davit");
  await lab.copy(lab.identityPath, HOST, "/root/.ssh/id_ed25519");
  await lab.on(HOST, "chmod 600 /root/.ssh/id_ed25519");
  await lab.copy(await condaProgram("docker-compose"), HOST, `${PLUGINS}/docker-compose`);
  await lab.copy(await condaProgram("docker-buildx"), HOST, "/usr/local/bin/docker-buildx");
  await lab.copy(join(import.meta.dirname, "docker-buildx.sh"), HOST, `${PLUGINS}/docker-buildx`);
  await lab.on(HOST, `davit init ${logins.join(" ")} --yes --accept-host-key`);
  return {
    host: HOST,
    write: (path, content) => {
      const file = lab.pathOf(HOST, `${PROJECT}/${path}`);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, content);
    },
    time: async (command) => {
      const startMs = performance.now();
      await runOrThrow([...lab.consoleOf(HOST), "env", `--chdir=${PROJECT}`, "sh", "-c", command], {
        timeoutMs: TIMEOUT_MS,
      });
      return performance.now() - startMs;
    },
    [Symbol.asyncDispose]: async () => {
      await lab.down();
    },
  };
}
