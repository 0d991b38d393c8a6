// davit deploy --build: builds images with this machine's docker command, and sends them to the cluster or pushes them to their registry. If an image
// cannot be built or sent, nothing is deployed.

import { spawn } from "node:child_process";
import { listIfKnown } from "../../client/client.ts";
import type { BuildSpec } from "../../compose/spec/build.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { isClusterImage, normalName } from "../../core/model/image.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { type CliContext, note } from "../context.ts";

type BuildFlags = { readonly build: boolean; readonly dryRun: boolean };

/** The stack with exactly the images that were built. Without `build` it only says which images are used instead. */
export async function buildImages(
  context: CliContext,
  stack: StackSpec,
  builds: readonly BuildSpec[],
  flags: BuildFlags,
): Promise<StackSpec> {
  if (builds.length === 0) return stack;
  const client = await context.client();
  const stored = (await listIfKnown(client("GET /v1/images"))).filter(
    (image) => image.isCurrent && (image.stack ?? stack.name) === stack.name,
  );
  const images = new Map<string, string>();
  for (const spec of builds) {
    const isStored = stored.some(({ name }) => name === normalName(spec.image));
    const image = flags.build
      ? await build(context, stack.name, spec, { ...flags, isStored })
      : notBuilt(context, spec, isStored);
    images.set(spec.image, image);
  }
  const services = stack.services.map((service) => {
    const { container } = service.template;
    const image = images.get(container.image) ?? container.image;
    return { ...service, template: { ...service.template, container: { ...container, image } } };
  });
  return { ...stack, services };
}

/** "team/app" is on Docker Hub. Nobody can push a name without a slash anywhere. */
function namesRegistry(image: string): boolean {
  return image.includes("/") && !isClusterImage(image);
}

function notBuilt(context: CliContext, { service, image }: BuildSpec, isStored: boolean): string {
  if (isStored) note(context, `${service}: uses the image that was sent last; use --build to build it again`);
  else if (isClusterImage(image))
    throw new DavitError("invalid_input", `cannot deploy ${service}: its image has not been built yet`, {
      wayOut: "run the same command with --build",
    });
  else
    note(context, `warning: ${service}: nodes pull ${image} from its registry; use --build to build and push it first`);
  return image;
}

/** Resolves with what the services' specifications call the image. */
async function build(
  context: CliContext,
  stack: string,
  spec: BuildSpec,
  { dryRun, isStored }: { readonly dryRun: boolean; readonly isStored: boolean },
): Promise<string> {
  const { service } = spec;
  const hasRegistry = namesRegistry(spec.image);
  const image = hasRegistry ? spec.image : normalName(spec.image);
  if (hasRegistry && isStored)
    throw new DavitError(
      "conflict",
      `cannot build ${service}: the cluster stores ${image}, and would use that instead of the registry's`,
      {
        wayOut: `run davit image rm ${image}, then try again`,
      },
    );
  if (dryRun) {
    note(
      context,
      `${service}: would build ${image} from ${spec.context} and ${hasRegistry ? "push it" : "send it to the cluster"}`,
    );
    return image;
  }
  const { clusterPlatforms, describePushed, pushLocalImage } = await import("../image/push.ts");
  // on a laptop of another architecture, the default would not run on any node
  const [platform, ...others] = hasRegistry ? [] : (await clusterPlatforms(context)).keys();
  const forNodes = platform === undefined || others.length > 0 ? {} : { platform };
  note(context, `${service}: building ${image}`);
  await docker(context, "build", service, renderBuildArguments({ ...forNodes, ...spec, image }), spec.dockerfileInline);
  for (const name of [image, ...spec.tags].filter(namesRegistry)) {
    note(context, `${service}: pushing ${name}`);
    await docker(context, "push", service, ["push", name]);
  }
  const [pushed] = hasRegistry ? [] : await pushLocalImage(context, image, { stack });
  if (pushed !== undefined) note(context, `${service}: ${describePushed(pushed)}`);
  return pushed?.reference ?? image;
}

/** The arguments for `docker`. An inline Dockerfile is passed on standard input. Pure. */
export function renderBuildArguments(spec: BuildSpec): readonly string[] {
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
    ...flag("target", spec.target),
    ...flag("network", spec.network),
    ...flag("platform", spec.platform),
    ...flag("shm-size", spec.shmSizeBytes),
    ...(spec.noCache ? ["--no-cache"] : []),
    ...(spec.pull ? ["--pull"] : []),
    spec.context,
  ];
}

/** In Compose, the path of a Dockerfile is relative to the context. For the docker command, it is relative to the current directory. */
function dockerfilePath(context: string, dockerfile: string | undefined): string | undefined {
  if (dockerfile === undefined || dockerfile.startsWith("/") || !context.startsWith("/")) return dockerfile;
  return `${context}/${dockerfile}`;
}

/** Runs docker with its output on standard error, because standard output is for the plan. Rejects with `engine_failed` unless it exits with 0. */
function docker(
  context: CliContext,
  what: string,
  service: string,
  argv: readonly string[],
  input?: string,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (reason: string, wayOut: string): void =>
      reject(new DavitError("engine_failed", `cannot ${what} ${service}: ${reason}; nothing was deployed`, { wayOut }));
    const child = spawn("docker", [...argv], {
      cwd: context.cwd,
      env: Object.fromEntries(Object.entries(context.env)),
      stdio: [input === undefined ? "ignore" : "pipe", 2, 2],
    });
    child.on("error", (error) => {
      const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
      fail(
        isMissing ? "the docker command is not installed on this machine" : reasonOf(error),
        isMissing ? "install it, or build and push the image elsewhere and leave out --build" : "see the error above",
      );
    });
    child.on("close", (code, signal) => {
      if (code === 0) resolve();
      else
        fail(
          `docker ${argv[0] ?? ""} ended with ${code === null ? `signal ${signal}` : `code ${code}`}`,
          "see its output above",
        );
    });
    // if docker exits before it reads everything, its exit code says why
    child.stdin?.on("error", () => {});
    child.stdin?.end(input);
  });
}
