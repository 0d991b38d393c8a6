// Builds and pushes images with this machine's docker command. Other commands may share that Docker and move an image's
// name at any time, so each build also gets a private tag. An image ID would not do: docker writes it to a file, which
// is out of reach if docker runs in a sandbox or on another machine.

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { BuildSpec } from "#compose/spec/build.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { dockerfilePath } from "./dockerfile.ts";
import { tryDocker } from "./local-docker.ts";
import { parsePushedDigest } from "./pushed-digests.ts";

/**
 * Disables BuildKit's default attestations. They contain the build time, so each build of the same sources would get a
 * different digest.
 */
const REPRODUCIBLE_BUILD_ENV = { BUILDX_NO_DEFAULT_ATTESTATIONS: "1" } as const;

/** A push is repeated only if another build took its name just before it began. */
const MAX_PUSH_ATTEMPTS = 3;

export function newPrivateTag(): string {
  return `davit-build:${randomUUID()}`;
}

/** Keeps the layers, which are the cache of the next build. */
export async function removePrivateTags(context: CliContext, tags: readonly string[]): Promise<void> {
  await tryDocker(context, ["rmi", "--no-prune", ...tags]);
}

export async function buildImage(
  context: CliContext,
  spec: BuildSpec,
  nodePlatforms: readonly string[],
): Promise<void> {
  const { service, image } = spec;
  // Build for the nodes' platform. This machine may have a different architecture, and its default image would not run
  // on any node.
  const platform = spec.platform ?? (nodePlatforms.length === 1 ? nodePlatforms[0] : undefined);
  if (platform === undefined && nodePlatforms.length > 1)
    printInfo(
      context,
      `warning: ${service}: the nodes are ${nodePlatforms.join(" and ")}, but the image is built for one platform; choose it with the service's 'platform' key`,
    );
  printInfo(context, `${service}: building ${image}`);
  const argv = renderBuildArguments({ ...spec, ...(platform === undefined ? {} : { platform }) });
  // A non-default builder may leave the result only in its build cache. Without --load, an older local image would be
  // uploaded.
  const loadFlag = (context.env["BUILDX_BUILDER"] ?? "") === "" ? [] : ["--load"];
  const env = { ...context.env, ...buildEnvironment(spec) };
  await runDocker({ ...context, env }, "build", service, argv.toSpliced(1, 0, ...loadFlag), spec.dockerfileInline);
}

/**
 * Returns the environment variables for a build that uses secrets or SSH. Such builds need BuildKit, which is off by
 * default before Docker 23. Secret values are passed explicitly, because they may come from .env instead of the shell.
 */
function buildEnvironment({ secrets, ssh }: BuildSpec): Readonly<Record<string, string>> {
  if (secrets.length + ssh.length === 0) return {};
  const variables = secrets.flatMap((secret) =>
    "file" in secret ? [] : [[secret.variable, secret.value ?? ""] as const],
  );
  return { ...Object.fromEntries(variables), DOCKER_BUILDKIT: "1" };
}

/** Pushes an image and returns its digest. Other programs installed as `docker` may print no digest. */
export async function pushToRegistry(
  context: CliContext,
  service: string,
  privateTag: string,
  name: string,
): Promise<string | undefined> {
  printInfo(context, `${service}: pushing ${name}`);
  return await pushOwnImage(context, service, privateTag, name);
}

/** Docker pushes only by name, so this checks afterwards which image it has pushed. */
async function pushOwnImage(
  context: CliContext,
  service: string,
  privateTag: string,
  name: string,
): Promise<string | undefined> {
  const inspect = (image: string, field: string): Promise<string> =>
    tryDocker(context, ["image", "inspect", "--format", `{{.${field}}}`, image]);
  for (let attempt = 0; attempt < MAX_PUSH_ATTEMPTS; attempt++) {
    await runDocker(context, "push", service, ["tag", privateTag, name]);
    const digest = parsePushedDigest(await runDocker(context, "push", service, ["push", name]));
    if (digest !== undefined && (await inspect(privateTag, "RepoDigests")).includes(digest)) return digest;
    if ((await inspect(privateTag, "Id")) === (await inspect(name, "Id"))) return digest;
  }
  throw new DavitError(
    "conflict",
    `cannot push ${service}: other builds on this Docker keep taking the name ${name}; nothing was deployed`,
    {
      hint: "try again when they have ended, or give each build its own tag",
    },
  );
}

/** Returns the arguments for `docker build`. An inline Dockerfile is passed on standard input. Pure. */
function renderBuildArguments(spec: BuildSpec): readonly string[] {
  const { image, tags, dockerfile, dockerfileInline, args, labels, extraHosts, cacheFrom } = spec;
  const file = dockerfileInline === undefined ? dockerfilePath(spec.context, dockerfile) : "-";
  const flag = (name: string, value: string | number | undefined): readonly string[] =>
    value === undefined ? [] : [`--${name}`, String(value)];
  return [
    "build",
    ...[image, ...tags].flatMap((tag) => ["--tag", tag]),
    ...flag("file", file),
    ...Object.entries(args).flatMap(([name, value]) => ["--build-arg", `${name}=${value}`]),
    ...Object.entries(labels).flatMap(([name, value]) => ["--label", `${name}=${value}`]),
    ...extraHosts.flatMap((host) => ["--add-host", host]),
    ...cacheFrom.flatMap((name) => ["--cache-from", name]),
    ...spec.secrets.flatMap((secret) => [
      "--secret",
      `id=${secret.id},${"file" in secret ? `src=${secret.file}` : `env=${secret.variable}`}`,
    ]),
    ...spec.ssh.flatMap((agent) => ["--ssh", agent]),
    ...flag("target", spec.target),
    ...flag("network", spec.network),
    ...flag("platform", spec.platform),
    ...flag("shm-size", spec.shmSizeBytes),
    ...(spec.noCache ? ["--no-cache"] : []),
    ...(spec.pull ? ["--pull"] : []),
    spec.context,
  ];
}

/**
 * Runs `docker` and sends its output to standard error, because standard output is reserved for the plan. For a push,
 * it resolves with the standard output of `docker`. Rejects with `engine_failed` unless `docker` exits with 0.
 */
function runDocker(
  context: CliContext,
  action: "build" | "push",
  service: string,
  argv: readonly string[],
  input?: string,
): Promise<string> {
  return new Promise((resolve, reject) => {
    const fail = (reason: string, hint: string): void =>
      reject(new DavitError("engine_failed", `cannot ${action} ${service}: ${reason}; nothing was deployed`, { hint }));
    const child = spawn("docker", [...argv], {
      cwd: context.cwd,
      env: { ...REPRODUCIBLE_BUILD_ENV, ...context.env },
      stdio: [input === undefined ? "ignore" : "pipe", action === "push" ? "pipe" : 2, 2],
    });
    let output = "";
    child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      context.process.stderr.write(text);
    });
    child.on("error", (error) => {
      const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
      fail(
        isMissing ? "the docker command is not installed on this machine" : reasonOf(error),
        isMissing ? "install it, or build and push the image elsewhere and leave out --build" : "see the error above",
      );
    });
    child.on("close", (code, signal) => {
      if (code === 0) resolve(output);
      else
        fail(
          `docker ${argv[0] ?? ""} ended with ${code === null ? `signal ${signal}` : `code ${code}`}`,
          "see its output above",
        );
    });
    // Ignore write errors: if docker exits before reading all input, its exit code reports the failure.
    child.stdin?.on("error", () => {});
    child.stdin?.end(input);
  });
}
