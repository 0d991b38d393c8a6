// Reads images with this machine's docker command.

import { execFile, spawn } from "node:child_process";
import { promisify } from "node:util";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { LocalImage, Push } from "#images/receive-push.ts";
import { type ByteStream, inLargeChunks } from "#images/streams.ts";
import type { CliContext } from "../../base/context.ts";

/** An engine in a virtual machine can have the usual socket too, and may try for long to reach this machine. */
const CONTACT_TIMEOUT_MS = 2_000;

/** Returns undefined if `docker` does not tell the digests. */
export async function inspectImage(context: CliContext, tag: string): Promise<LocalImage | undefined> {
  const format = "{{.Id}}{{range .RootFS.Layers}} {{.}}{{end}}";
  const output = await tryDocker(context, ["image", "inspect", "--format", format, tag]);
  // Podman prints the ID without its algorithm.
  const [id, ...layers] = (output.match(/\b[0-9a-f]{64}\b/g) ?? []).map((hex) => `sha256:${hex}`);
  return id === undefined ? undefined : { id, layers };
}

/** Any other engine has a loopback address of its own. */
export async function isEngineLocal(context: CliContext): Promise<boolean> {
  const address = await tryDocker(context, ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"]);
  return /^unix:\/\/(\/var)?\/run\/docker\.sock$/.test(address.trim());
}

export function createLoopbackPush(context: CliContext, tag: string): Push {
  const options = { cwd: context.cwd, env: { ...context.env, DOCKER_CONTENT_TRUST: "0" } };
  return async (name, contacted) => {
    await promisify(execFile)("docker", ["tag", tag, name], options);
    const push = promisify(execFile)("docker", ["push", name], options);
    const cancelTimer = context.setTimer(CONTACT_TIMEOUT_MS, () => push.child.kill());
    try {
      await Promise.race([contacted, push]).finally(cancelTimer);
      await push;
    } finally {
      await tryDocker(context, ["rmi", "--no-prune", name]);
    }
  };
}

export async function* streamDockerSave({ cwd, env }: CliContext, image: string): AsyncGenerator<Uint8Array> {
  const child = spawn("docker", ["save", "--", image], { cwd, env: { ...env }, stdio: ["ignore", "pipe", "pipe"] });
  let stderrTail = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderrTail = (stderrTail + text).slice(-1_000)));
  const failure = new Promise<string | undefined>((done) => {
    child.on("error", (error: NodeJS.ErrnoException) =>
      done(error.code === "ENOENT" ? "the docker command is not installed on this machine" : reasonOf(error)),
    );
    child.on("close", (code) => done(code === 0 ? undefined : `docker save failed: ${stderrTail.trim()}`));
  });
  try {
    if (child.pid !== undefined) yield* inLargeChunks(child.stdout as ByteStream);
    const reason = await failure;
    if (reason !== undefined)
      throw new DavitError("engine_failed", reason, {
        hint: "check the name with `docker image ls`, or push an archive: `davit image push FILE.tar`",
      });
  } finally {
    child.kill();
  }
}

/** Returns the output of `docker`, or "" if it fails. */
export async function tryDocker({ cwd, env }: CliContext, argv: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)("docker", argv, { cwd, env })).stdout;
  } catch {
    return "";
  }
}
