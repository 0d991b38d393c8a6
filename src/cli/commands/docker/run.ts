// Implements `davit docker`: serves the Docker API on a socket, either for one docker command or until Ctrl-C.

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { constants, homedir, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type DockerServer, serveDockerApi } from "#docker-api/server.ts";
import { type CliContext, printInfo, printVerbatim } from "../../base/context.ts";

/** With these variables, docker would use another server, or TLS on the socket. */
const CONNECTION_VARIABLES = new Set(["DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"]);
/** Matches docker's global flags that select a server or configure TLS. */
const CONNECTION_FLAG = /^(-D?[Hc]|--host|--context|--tls)/;
/** docker's other global flags that take a value. */
const FLAGS_WITH_VALUE = new Set(["--config", "-l", "--log-level"]);
/** If a signal ends a program, shells report this number plus the signal's number as the exit code. */
const SIGNAL_EXIT_BASE = 128;

/** Returns the exit code of docker. */
export async function runDocker(context: CliContext, argv: readonly string[]): Promise<number> {
  refuseConnectionFlags(argv);
  const folder = mkdtempSync(join(tmpdir(), "davit-docker-"));
  try {
    const path = join(folder, "docker.sock");
    const server = await serve(context, path);
    try {
      return await spawnDocker(context, argv, path);
    } finally {
      await server.stop();
    }
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export async function serveUntilInterrupted(context: CliContext, socket: string | undefined): Promise<void> {
  const { XDG_RUNTIME_DIR, HOME } = context.env;
  const path = resolve(context.cwd, socket ?? join(XDG_RUNTIME_DIR || HOME || homedir(), "davit-docker.sock"));
  const server = await serve(context, path);
  printInfo(context, "the Docker API runs until you press Ctrl-C. Set this variable in another terminal:");
  printVerbatim(context, `DOCKER_HOST=unix://${path}`);
  await new Promise<void>((interrupted) => void context.onInterrupt(interrupted));
  await server.stop();
}

async function serve(context: CliContext, path: string): Promise<DockerServer> {
  const client = await context.client();
  // Make one request first, so that a wrong address or token is reported here, with davit's exit code.
  await client("GET /v1/version");
  const { nowMs, setTimer } = context;
  return await serveDockerApi(path, { client, nowMs, setTimer, randomName: () => randomBytes(4).toString("hex") });
}

/**
 * Throws if a flag of docker selects a server. With such a flag, a command that is meant for the cluster would change
 * another server.
 */
function refuseConnectionFlags(argv: readonly string[]): void {
  for (let index = 0; argv[index]?.startsWith("-") === true; index += FLAGS_WITH_VALUE.has(argv[index] ?? "") ? 2 : 1)
    if (CONNECTION_FLAG.test(argv[index] ?? ""))
      throw new DavitError("invalid_input", `cannot pass ${argv[index]} to docker: davit chooses the server`, {
        hint: "to choose a cluster, write davit's flag first: `davit --context NAME docker service ls`",
      });
}

function spawnDocker(context: CliContext, argv: readonly string[], socketPath: string): Promise<number> {
  const inherited = Object.entries(context.env).filter(([name]) => !CONNECTION_VARIABLES.has(name));
  const env = { ...Object.fromEntries(inherited), DOCKER_HOST: `unix://${socketPath}` };
  const child = spawn("docker", [...argv], { cwd: context.cwd, env, stdio: "inherit" });
  // On Ctrl-C, forward the signal instead of exiting, because docker needs the socket until it has ended.
  const stopListening = context.onInterrupt(() => void child.kill("SIGINT"));
  return new Promise<number>((ended, fail) => {
    child.on("error", (error: NodeJS.ErrnoException) => {
      const reason = error.code === "ENOENT" ? "it is not installed on this machine" : reasonOf(error);
      const hint = "install the docker command; it needs no Docker engine here";
      fail(new DavitError("engine_failed", `cannot run docker: ${reason}`, { hint }));
    });
    child.on("close", (code, signal) => ended(code ?? SIGNAL_EXIT_BASE + constants.signals[signal ?? "SIGTERM"]));
  }).finally(stopListening);
}
