// Implements `davit deploy --build`: builds images with this machine's docker command, and uploads them to the cluster
// or pushes them to their registry. If an image cannot be built or sent, nothing is deployed.

import { spawn } from "node:child_process";
import { listIfSupported } from "../../client/client.ts";
import type { BuildSpec } from "../../compose/spec/build.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { isClusterImage, normalizeImageName, shortDigest, splitDigest } from "../../core/model/image.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { type CliContext, printInfo } from "../context.ts";
import { deployedDigest, parsePushedDigest } from "./pushed-digests.ts";

type BuildFlags = { readonly build: boolean; readonly dryRun: boolean };

type BuildResult = {
  /** The image reference to use in the services' specifications. */
  readonly image: string;
  /**
   * The digests of the images pushed to registries, by normalized name. A digest is undefined if docker printed none.
   */
  readonly digests?: ReadonlyMap<string, string | undefined>;
};

/**
 * Disables BuildKit's default attestations. They contain the build time, so each build of the same sources would get a
 * different digest.
 */
const REPRODUCIBLE_BUILD_ENV = { BUILDX_NO_DEFAULT_ATTESTATIONS: "1" } as const;

/**
 * Builds the images, and returns the stack with references to exactly those builds. Without --build it builds nothing,
 * and reports which existing images are used.
 */
export async function buildImages(
  context: CliContext,
  stack: StackSpec,
  builds: readonly BuildSpec[],
  flags: BuildFlags,
): Promise<StackSpec> {
  if (builds.length === 0) return stack;
  const client = await context.client();
  const storedImages = (await listIfSupported(client("GET /v1/images"))).filter(
    (image) => image.isCurrent && (image.stack ?? stack.name) === stack.name,
  );
  const isStored = (image: string): boolean => storedImages.some(({ name }) => name === normalizeImageName(image));
  const deployedServices = await client("GET /v1/services", { stack: stack.name });
  const images = new Map<string, string>();
  const pushedDigests = new Map<string, string | undefined>();
  for (const spec of builds) {
    const currentDigest = deployedDigest(deployedServices, `${stack.name}_${spec.service}`, spec.image);
    const { image, digests } = flags.build
      ? await build(context, stack.name, spec, { ...flags, isStored: isStored(spec.image) })
      : useExistingImage(context, spec, isStored(spec.image), currentDigest);
    images.set(spec.image, image);
    for (const [name, digest] of digests ?? []) pushedDigests.set(name, digest);
  }
  // Images stored in the cluster need no digest here, because the coordinator resolves their names.
  const registryImages = new Set(
    builds
      .flatMap(registryNames)
      .filter((name) => !isStored(name))
      .map(normalizeImageName),
  );
  const resolveImage = (service: string, image: string): string => {
    const name = normalizeImageName(image);
    if (!registryImages.has(name) || splitDigest(image).digest !== undefined) return images.get(image) ?? image;
    const digest = pushedDigests.has(name) ? pushedDigests.get(name) : deployedDigest(deployedServices, service, image);
    return digest === undefined ? image : `${image}@${digest}`;
  };
  const services = stack.services.map((service) => {
    const { container } = service.template;
    const image = resolveImage(service.name, container.image);
    return { ...service, template: { ...service.template, container: { ...container, image } } };
  });
  return { ...stack, services };
}

/** The names under which a build is pushed to registries. */
function registryNames({ image, tags }: BuildSpec): readonly string[] {
  return [image, ...tags].filter(isRegistryImage);
}

/**
 * Returns true if the name refers to a registry. "team/app" is on Docker Hub; a name without a slash cannot be pushed
 * anywhere.
 */
function isRegistryImage(image: string): boolean {
  return image.includes("/") && !isClusterImage(image);
}

function useExistingImage(
  context: CliContext,
  { service, image }: BuildSpec,
  isStored: boolean,
  currentDigest: string | undefined,
): BuildResult {
  if (isStored) printInfo(context, `${service}: uses the image that was sent last; use --build to build it again`);
  else if (isClusterImage(image))
    throw new DavitError("invalid_input", `cannot deploy ${service}: its image has not been built yet`, {
      hint: "run the same command with --build",
    });
  else if (currentDigest !== undefined && isRegistryImage(image) && splitDigest(image).digest === undefined)
    printInfo(
      context,
      `${service}: keeps the image that is deployed, ${shortDigest(`${image}@${currentDigest}`)}; use --build to build it again`,
    );
  else
    printInfo(
      context,
      `warning: ${service}: nodes pull ${image} from its registry; use --build to build and push it first`,
    );
  return { image };
}

async function build(
  context: CliContext,
  stack: string,
  spec: BuildSpec,
  { dryRun, isStored }: { readonly dryRun: boolean; readonly isStored: boolean },
): Promise<BuildResult> {
  const { service } = spec;
  const hasRegistry = isRegistryImage(spec.image);
  const image = hasRegistry ? spec.image : normalizeImageName(spec.image);
  if (hasRegistry && isStored)
    throw new DavitError(
      "conflict",
      `cannot build ${service}: the cluster stores ${image}, and would use that instead of the registry's`,
      {
        hint: `run davit image rm ${image}, then try again`,
      },
    );
  if (dryRun) {
    printInfo(
      context,
      `${service}: would build ${image} from ${spec.context} and ${hasRegistry ? "push it" : "send it to the cluster"}; a changed image would replace tasks, which the plan does not show`,
    );
    return { image };
  }
  const {
    clusterPlatforms,
    describePushedImage: describePushed,
    nodePlatforms,
    pushLocalImage,
  } = await import("../image/push.ts");
  // Build for the nodes' platform if all nodes share it. On a laptop with another architecture, an image for docker's
  // default platform would run on no node.
  const [platform, ...otherPlatforms] = (await (hasRegistry ? nodePlatforms : clusterPlatforms)(context)).keys();
  const platformOption = platform === undefined || otherPlatforms.length > 0 ? {} : { platform };
  printInfo(context, `${service}: building ${image}`);
  await runDocker(
    context,
    "build",
    service,
    renderBuildArguments({ ...platformOption, ...spec, image }),
    spec.dockerfileInline,
  );
  const digests = new Map<string, string | undefined>();
  for (const name of registryNames(spec))
    digests.set(normalizeImageName(name), await pushToRegistry(context, service, name));
  const [pushedImage] = hasRegistry ? [] : await pushLocalImage(context, image, { stack });
  if (pushedImage !== undefined) printInfo(context, `${service}: ${describePushed(pushedImage)}`);
  return { image: pushedImage?.reference ?? image, digests };
}

/** Pushes an image and returns its digest. Other programs installed as `docker` may print no digest. */
async function pushToRegistry(context: CliContext, service: string, name: string): Promise<string | undefined> {
  printInfo(context, `${service}: pushing ${name}`);
  const digest = parsePushedDigest(await runDocker(context, "push", service, ["push", name]));
  if (digest === undefined)
    printInfo(
      context,
      `warning: ${service}: docker push printed no digest for ${name}, so davit deploys the tag, and nodes may keep running an older image; give each build a new tag`,
    );
  return digest;
}

/** Returns the arguments for `docker build`. An inline Dockerfile is passed on standard input. Pure. */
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

/**
 * Runs docker and sends its output to standard error, because standard output is reserved for the plan. For a push,
 * resolves with docker's standard output. Rejects with `engine_failed` unless docker exits with 0.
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
