// Implements `davit deploy --build`: builds images with this machine's docker command, and uploads them to the cluster
// or pushes them to their registry. If an image cannot be built or sent, nothing is deployed.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { listIfSupported } from "../../client/client.ts";
import type { BuildSpec } from "../../compose/spec/build.ts";
import type { ImageView } from "../../contract/images.ts";
import type { ServiceView } from "../../contract/services.ts";
import type { VersionView } from "../../contract/system.ts";
import { parseImageName } from "../../core/commands/images.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import {
  isClusterImage,
  referenceHasName,
  normalizeImageName,
  withShortDigest,
  splitDigest,
} from "../../core/model/image.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { matchesStack, otherStackError } from "../../core/model/stack-name.ts";
import { type CliContext, printInfo } from "../context.ts";
import { deployedDigest, parsePushedDigest } from "./pushed-digests.ts";

type BuildFlags = { readonly build: boolean; readonly dryRun: boolean };

type BuildResults = {
  /** Maps each image name in the Compose file to the reference that the service's specification should use. */
  readonly referencesByName: ReadonlyMap<string, string>;
  /**
   * The digests of the images pushed to registries, by normalized name. A digest is undefined if docker printed none.
   */
  readonly pushedDigests: ReadonlyMap<string, string | undefined>;
};

/** A placeholder digest for dry runs, which build nothing. It makes the plan show the image as changed. */
const UNBUILT_DIGEST = `sha256:${"0".repeat(64)}`;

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
  checkMayDeploy(await client("GET /v1/version"), stack.name);
  const storedImages = (await listIfSupported(client("GET /v1/images"))).filter(
    (image) => image.isCurrent && (image.stack ?? stack.name) === stack.name,
  );
  const isStored = (image: string): boolean => storedImages.some(({ name }) => name === normalizeImageName(image));
  const deployedServices = await client("GET /v1/services", { stack: stack.name });
  for (const spec of builds) {
    const currentDigest = deployedDigest(deployedServices, `${stack.name}_${spec.service}`, spec.image);
    if (flags.build) checkBuild(spec, isStored(spec.image));
    else if (wouldUndoRollback(deployedServices, storedImages, `${stack.name}_${spec.service}`, spec))
      printInfo(
        context,
        `warning: ${spec.service} was rolled back, but this uses the image that was last uploaded to the cluster; use --build to build it again`,
      );
    else
      reportExistingImage(
        context,
        spec,
        isStored(spec.image) || runsStoredImage(deployedServices, spec),
        currentDigest,
      );
  }
  const noBuilds: BuildResults = { referencesByName: new Map(), pushedDigests: new Map() };
  const { referencesByName, pushedDigests } = !flags.build
    ? noBuilds
    : flags.dryRun
      ? dryRunBuilds(context, builds)
      : await buildAndSend(context, stack.name, builds);
  // Images stored in the cluster need no digest here, because the coordinator resolves their names.
  const registryImages = new Set(
    builds
      .flatMap(registryNames)
      .filter((name) => !isStored(name))
      .map(normalizeImageName),
  );
  const resolveImage = (service: string, image: string): string => {
    const name = normalizeImageName(image);
    if (!registryImages.has(name) || splitDigest(image).digest !== undefined)
      return referencesByName.get(image) ?? image;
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

/** The coordinator would refuse only after the build, and after a push that has moved the image's tag in its registry. */
function checkMayDeploy({ caller }: VersionView, stack: string): void {
  if (caller?.stack === undefined || matchesStack(caller.stack, stack)) return;
  throw otherStackError({ name: caller.name, stack: caller.stack }, stack, {
    hint: "name the token's stack with --name, or use another token",
  });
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

/**
 * Returns true if a service already runs an image that was uploaded to the cluster under this name. After the
 * coordinator is restored from a backup, that image may exist only on the nodes.
 */
function runsStoredImage(services: readonly { readonly image: string }[], { image }: BuildSpec): boolean {
  return services.some((service) => referenceHasName(service.image, normalizeImageName(image)));
}

/**
 * Whether deploying without --build would undo a rollback of the service. A rollback does not change which stored image
 * a name refers to. So the name may still refer to the image that the service was rolled back from.
 */
function wouldUndoRollback(
  services: readonly ServiceView[],
  storedImages: readonly ImageView[],
  serviceName: string,
  { image }: BuildSpec,
): boolean {
  const service = services.find(({ name }) => name === serviceName);
  const stored = storedImages.find(({ name }) => name === normalizeImageName(image));
  return (
    service?.updateStatus?.state.startsWith("rollback") === true &&
    stored !== undefined &&
    stored.reference !== service.image
  );
}

function reportExistingImage(
  context: CliContext,
  { service, image }: BuildSpec,
  isStored: boolean,
  currentDigest: string | undefined,
): void {
  if (isStored)
    printInfo(
      context,
      `${service}: uses the image that was last uploaded to the cluster; use --build to build it again`,
    );
  else if (isClusterImage(image))
    throw new DavitError("invalid_input", `cannot deploy ${service}: its image has not been built yet`, {
      hint: "run the same command with --build",
    });
  else if (currentDigest !== undefined && isRegistryImage(image) && splitDigest(image).digest === undefined)
    printInfo(
      context,
      `${service}: keeps the image that is deployed, ${withShortDigest(`${image}@${currentDigest}`)}; use --build to build it again`,
    );
  else
    printInfo(
      context,
      `warning: ${service}: nodes pull ${image} from its registry; use --build to build and push it first`,
    );
}

/** Validates a build before any image is built, so that mistakes are reported early. */
function checkBuild(spec: BuildSpec, isStored: boolean): void {
  const { service, image } = spec;
  for (const name of [image, ...spec.tags]) parseImageName(name);
  if (isRegistryImage(image) && isStored)
    throw new DavitError(
      "conflict",
      `cannot build ${service}: the cluster stores ${image}, and would use that instead of the registry's`,
      { hint: `run davit image rm ${image}, then try again` },
    );
  for (const secret of spec.secrets) {
    if ("file" in secret ? existsSync(secret.file) : secret.value !== undefined) continue;
    const problem = "file" in secret ? `${secret.file} does not exist` : `variable ${secret.variable} is not set`;
    throw new DavitError("invalid_input", `cannot build ${service}: it needs the secret ${secret.id}, but ${problem}`);
  }
}

/** Returns the name that `docker build` gives the image. */
function localNameOf({ image }: BuildSpec): string {
  return isRegistryImage(image) ? image : normalizeImageName(image);
}

function dryRunBuilds(context: CliContext, builds: readonly BuildSpec[]): BuildResults {
  for (const spec of builds) {
    const action = isRegistryImage(spec.image) ? "push it" : "send it to the cluster";
    printInfo(
      context,
      `${spec.service}: would build ${localNameOf(spec)} from ${spec.context} and ${action}; the plan assumes that the image changes`,
    );
  }
  return {
    referencesByName: new Map(builds.map((spec) => [spec.image, `${localNameOf(spec)}@${UNBUILT_DIGEST}`])),
    pushedDigests: new Map(builds.flatMap(registryNames).map((name) => [normalizeImageName(name), UNBUILT_DIGEST])),
  };
}

/** Replaces the placeholder digest with "(new build)" in the description of a plan step. */
export function describeUnbuiltImages(description: string): string {
  return description.replaceAll(/@(sha256:0{64}|0{12})/g, " (new build)");
}

/**
 * Builds and uploads all images. The image names in the cluster move to the new images only after every build and
 * upload has succeeded. So a failure leaves no mix of old and new images.
 */
async function buildAndSend(context: CliContext, stack: string, builds: readonly BuildSpec[]): Promise<BuildResults> {
  const { nodesByPlatformForPush, describePushedImage, nodesByPlatform, uploadLocalImage } =
    await import("../image/push.ts");
  const { tagImages } = await import("../image/upload.ts");
  const clusterBuilds = builds.filter(({ image }) => !isRegistryImage(image));
  const platforms = [...(await (clusterBuilds.length > 0 ? nodesByPlatformForPush : nodesByPlatform)(context)).keys()];
  const client = await context.client();
  // Check permissions before building: this empty upload fails if the token may not deploy this stack.
  await listIfSupported(client("POST /v1/image-uploads", { body: { digests: [], stack } }));
  for (const spec of builds) await build(context, spec, platforms);
  const uploads = [];
  for (const spec of clusterBuilds) uploads.push(...(await uploadLocalImage(context, localNameOf(spec), { stack })));
  const pushedDigests = new Map<string, string | undefined>();
  for (const spec of builds)
    for (const name of registryNames(spec))
      pushedDigests.set(normalizeImageName(name), await pushToRegistry(context, spec.service, name));
  const uploadedImages = await tagImages(context, uploads);
  const referencesByName = new Map<string, string>();
  for (const spec of clusterBuilds) {
    const uploadedImage = uploadedImages.findLast(({ name }) => name === localNameOf(spec));
    if (uploadedImage === undefined) continue;
    printInfo(context, `${spec.service}: ${describePushedImage(uploadedImage)}`);
    referencesByName.set(spec.image, uploadedImage.reference);
  }
  return { referencesByName, pushedDigests };
}

async function build(context: CliContext, spec: BuildSpec, nodePlatforms: readonly string[]): Promise<void> {
  const { service } = spec;
  const image = localNameOf(spec);
  // Build for the nodes' platform. This machine may have a different architecture, and its default image would not run
  // on any node.
  const platform = spec.platform ?? (nodePlatforms.length === 1 ? nodePlatforms[0] : undefined);
  if (platform === undefined && nodePlatforms.length > 1)
    printInfo(
      context,
      `warning: ${service}: the nodes are ${nodePlatforms.join(" and ")}, but the image is built for one platform; choose it with the service's 'platform' key`,
    );
  printInfo(context, `${service}: building ${image}`);
  const argv = renderBuildArguments({ ...spec, image, ...(platform === undefined ? {} : { platform }) });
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
 * Returns the Dockerfile's path for `docker build`. In Compose, the path is relative to the build context. For
 * `docker build`, it is relative to the current directory.
 */
function dockerfilePath(buildContext: string, dockerfile: string | undefined): string | undefined {
  if (dockerfile === undefined || dockerfile.startsWith("/") || !buildContext.startsWith("/")) return dockerfile;
  return `${buildContext}/${dockerfile}`;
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
