// Provides the two versions of the docker command that `davit docker` is tested with, and a socket for other tools.

import { spawn } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { BINARY, type Cluster, waitUntil } from "./cluster.ts";
import { condaProgram } from "./conda-programs.ts";

export type DockerVersion = "20.10" | "newest";
export type Environment = Readonly<Record<string, string | undefined>>;

/** Returns for each version the variables with which `docker` is that version. Debian's comes from the first node. */
export async function installDockerPrograms(
  { lab, nodes: [node = ""] }: Cluster,
  folder: string,
): Promise<Readonly<Record<DockerVersion, Environment>>> {
  const [older, newest] = [join(folder, "20.10"), join(folder, "newest")];
  for (const path of [older, newest]) mkdirSync(path);
  copyFileSync(lab.pathOf(node, "/usr/bin/docker"), join(older, "docker"));
  symlinkSync(await condaProgram("docker"), join(newest, "docker"));
  // The user's own contexts and logins must not matter.
  const environmentOf = (path: string): Environment => ({
    PATH: `${path}:${process.env["PATH"]}`,
    DOCKER_CONFIG: path,
  });
  return { "20.10": environmentOf(older), newest: environmentOf(newest) };
}

export type DockerSocket = { readonly pid: number; readonly environment: Environment; readonly stop: () => void };

/** Starts `davit docker serve`. */
export async function serveDockerSocket({ coordinator }: Cluster, folder: string): Promise<DockerSocket> {
  const path = join(folder, "docker.sock");
  const env = { ...process.env, ...coordinator.environment };
  const child = spawn(BINARY, ["docker", "serve", "--socket", path], { env, stdio: "ignore" });
  await waitUntil("davit docker serve listens", 60_000, () => existsSync(path));
  const environment = { DOCKER_HOST: `unix://${path}`, DOCKER_CONTEXT: undefined };
  return { pid: child.pid ?? 0, environment, stop: () => void child.kill("SIGINT") };
}
