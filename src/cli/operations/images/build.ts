// Implements `davit deploy --build`: builds images with this machine's docker command, and uploads them to the cluster
// or pushes them to their registry. If an image cannot be built or sent, nothing is deployed.

import { existsSync } from "node:fs";
import type { BuildSpec } from "#compose/spec/build.ts";
import type { VersionView } from "#contract/cluster/system.ts";
import type { ImageBuild } from "#contract/services/service-spec.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import { parseImageName } from "#core/commands/images/images.ts";
import {
  isClusterImage,
  referenceHasName,
  normalizeImageName,
  withShortDigest,
  splitDigest,
} from "#core/model/services/image.ts";
import { type StackSpec, withImage } from "#core/model/services/service-spec.ts";
import { matchesStack, otherStackError } from "#core/model/services/stack-name.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { readGitSource, withoutBranch } from "../load/git-source.ts";
import { buildImage, newPrivateTag, pushToRegistry, removePrivateTags } from "./docker-build.ts";
import { deployedDigest } from "./pushed-digests.ts";
import { prepareSourcesHash } from "./sources-hash.ts";
import { findOneOffImages } from "./stale-images.ts";
import type { UploadedImage } from "./upload.ts";

type BuildFlags = {
  readonly build: boolean;
  readonly dryRun: boolean;
  readonly isOneOff?: true;
  readonly pull?: boolean;
};

type BuildResults = {
  /** Maps each normalized image name of the Compose file to the reference that the service's specification should use. */
  readonly referencesByName: ReadonlyMap<string, string>;
  /**
   * The digests of the images pushed to registries, by normalized name. A digest is undefined if docker printed none.
   */
  readonly pushedDigests: ReadonlyMap<string, string | undefined>;
  /** What the images in registries were built from, by digest. */
  readonly buildsByDigest?: ReadonlyMap<string, ImageBuild>;
};

type ClusterImages = {
  readonly deployedServices: readonly ServiceView[];
  readonly isStored: (image: string) => boolean;
  /** The names whose newest image was built only for `davit run`. */
  readonly oneOffNames: ReadonlySet<string> | undefined;
};

/** One run of `docker build`, for all services whose builds differ only in their names. */
type BuiltImage = {
  readonly specs: readonly BuildSpec[];
  readonly privateTag: string;
  readonly build: Promise<ImageBuild>;
};

/** A placeholder digest for dry runs, which build nothing. It makes the plan show the image as changed. */
const UNBUILT_DIGEST = `sha256:${"0".repeat(64)}`;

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
  const storedImages = (await client("GET /v1/images")).filter(
    (image) => image.isCurrent && (image.stack ?? stack.name) === stack.name,
  );
  const isStored = (image: string): boolean => storedImages.some(({ name }) => name === normalizeImageName(image));
  const deployedServices = await client("GET /v1/services", { stack: stack.name });
  const unbuilt: BuildSpec[] = [];
  for (const spec of builds) {
    const currentDigest = deployedDigest(deployedServices, `${stack.name}_${spec.service}`, spec.image);
    if (flags.build) checkBuild(spec, isStored(spec.image));
    else if (!isStored(spec.image) && !runsStoredImage(deployedServices, spec))
      reportUnstoredImage(context, spec, currentDigest);
    else unbuilt.push(spec);
  }
  if (unbuilt.length > 0)
    printInfo(context, `${serviceNamesOf(unbuilt)}: uses an image that the cluster has; use --build to build it again`);
  const noBuilds: BuildResults = { referencesByName: new Map(), pushedDigests: new Map() };
  const results = !flags.build
    ? noBuilds
    : flags.dryRun
      ? dryRunBuilds(context, builds)
      : await buildAndSend(context, stack.name, builds, flags);
  if (flags.pull !== true) checkDigests(stack, results, deployedServices);
  const oneOffNames = flags.build || flags.isOneOff ? undefined : findOneOffImages(builds, storedImages);
  const resolveImage = createImageResolver(builds, results, { deployedServices, isStored, oneOffNames });
  const services = stack.services.map((spec) =>
    withImage(spec, resolveImage(spec.name, spec.template.container.image)),
  );
  return withPushedBuilds({ ...stack, services }, flags.isOneOff ? undefined : results.buildsByDigest);
}

/** Without the digest of its push, a service that has the tag already would keep its older image. */
function checkDigests(
  { services }: StackSpec,
  { pushedDigests }: BuildResults,
  deployed: readonly ServiceView[],
): void {
  for (const { name, template } of services) {
    const { image, pullPolicy } = template.container;
    const tag = normalizeImageName(image);
    const hasTag = deployed.some((one) => one.name === name && normalizeImageName(splitDigest(one.image).name) === tag);
    if (hasTag && pullPolicy !== "always" && pushedDigests.has(tag) && pushedDigests.get(tag) === undefined)
      throw new DavitError(
        "conflict",
        `${name} would keep its older image: docker push printed no digest for ${image}`,
        {
          hint: "run `davit deploy --pull`, or give each build a new tag",
        },
      );
  }
}

/** Returns the function that turns a service's image in the Compose file into the image to deploy. */
function createImageResolver(
  builds: readonly BuildSpec[],
  { referencesByName, pushedDigests }: BuildResults,
  { deployedServices, isStored, oneOffNames }: ClusterImages,
): (service: string, image: string) => string {
  // Images stored in the cluster need no digest here, because the coordinator resolves their names.
  const registryImages = new Set(
    builds
      .flatMap(registryNames)
      .filter((name) => !isStored(name))
      .map(normalizeImageName),
  );
  return (service: string, image: string): string => {
    const name = normalizeImageName(image);
    const deployed = deployedServices.find((candidate) => candidate.name === service)?.image ?? "";
    if (oneOffNames?.has(name) === true && referenceHasName(deployed, name)) return deployed;
    if (!registryImages.has(name) || splitDigest(image).digest !== undefined)
      return referencesByName.get(name) ?? image;
    const digest = pushedDigests.has(name) ? pushedDigests.get(name) : deployedDigest(deployedServices, service, image);
    return digest === undefined ? image : `${image}@${digest}`;
  };
}

function withPushedBuilds(stack: StackSpec, buildsByDigest: BuildResults["buildsByDigest"]): StackSpec {
  const builds = stack.services.flatMap(({ template: { container } }) => {
    const build = buildsByDigest?.get(splitDigest(container.image).digest ?? "");
    return build === undefined ? [] : { image: container.image, build };
  });
  return builds.length === 0 ? stack : { ...stack, inputs: { ...stack.inputs, builds } };
}

/** The coordinator would refuse only after the build, and after a push that has moved the image's tag in its registry. */
function checkMayDeploy({ caller }: VersionView, stack: string): void {
  if (caller?.stack === undefined || matchesStack(caller.stack, stack)) return;
  throw otherStackError({ name: caller.name, stack: caller.stack }, stack, {
    hint: "name the token's stack with --name, or use another token",
  });
}

/** The names under which a build is pushed to registries. */
export function registryNames({ image, tags }: BuildSpec): readonly string[] {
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

function serviceNamesOf(specs: readonly BuildSpec[]): string {
  return specs.map(({ service }) => service).join(", ");
}

function reportUnstoredImage(
  context: CliContext,
  { service, image }: BuildSpec,
  currentDigest: string | undefined,
): void {
  if (isClusterImage(image))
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
      { hint: `run \`davit image rm ${image}\`, then try again` },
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
    referencesByName: new Map(
      builds.map((spec) => [normalizeImageName(spec.image), `${localNameOf(spec)}@${UNBUILT_DIGEST}`]),
    ),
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
async function buildAndSend(
  context: CliContext,
  stack: string,
  builds: readonly BuildSpec[],
  flags: BuildFlags,
): Promise<BuildResults> {
  const { nodesByPlatform } = await import("./push.ts");
  const platforms = [...(await nodesByPlatform(context)).keys()];
  const client = await context.client();
  // Check permissions before building: this empty upload fails if the token may not deploy this stack.
  await client("POST /v1/image-uploads", { body: { digests: [], stack } });
  const groups = Map.groupBy(builds, (spec) => JSON.stringify({ ...spec, service: "", image: "", tags: [] }));
  const built: BuiltImage[] = [];
  try {
    for (const specs of groups.values()) {
      const [first] = specs;
      if (first === undefined) continue;
      const [privateTag, describeBuild] = [newPrivateTag(), await prepareDescription(context, first, flags)];
      const [image = "", ...tags] = new Set(specs.flatMap((spec) => [localNameOf(spec), ...spec.tags]));
      const service = serviceNamesOf(specs);
      await buildImage(context, { ...first, service, image, tags: [...tags, privateTag] }, platforms);
      built.push({ specs, privateTag, build: describeBuild() });
    }
    return await send(context, stack, built);
  } finally {
    if (built.length > 0)
      await removePrivateTags(
        context,
        built.map(({ privateTag }) => privateTag),
      );
  }
}

/** Call it before the build, because the user may go on editing. Call its result while the image is sent. */
async function prepareDescription(
  context: CliContext,
  spec: BuildSpec,
  { isOneOff }: BuildFlags,
): Promise<() => Promise<ImageBuild>> {
  const [source, hashSources] = [await readGitSource(context, spec.context), prepareSourcesHash(spec)];
  return async () => {
    const sourcesHash = await hashSources();
    return {
      ...(source && { source: withoutBranch(source) }),
      ...(sourcesHash && { sourcesHash }),
      ...(isOneOff && { isOneOff }),
    };
  };
}

async function send(context: CliContext, stack: string, built: readonly BuiltImage[]): Promise<BuildResults> {
  const { describePushedImage } = await import("./push.ts");
  const { tagImages } = await import("./upload.ts");
  const uploads: UploadedImage[] = [];
  for (const image of built) uploads.push(...(await upload(context, stack, image)));
  const pushedDigests = new Map<string, string | undefined>();
  const buildsByDigest = new Map<string, ImageBuild>();
  for (const { specs, privateTag, build } of built)
    for (const spec of specs)
      for (const name of registryNames(spec)) {
        const digest = await pushToRegistry(context, spec.service, privateTag, name);
        pushedDigests.set(normalizeImageName(name), digest);
        if (digest !== undefined) buildsByDigest.set(digest, await build);
      }
  const images = await tagImages(context, uploads);
  for (const { specs } of built) {
    const stored = specs.filter(({ image }) => !isRegistryImage(image));
    const [image] = stored.map((spec) => images.findLast(({ name }) => name === localNameOf(spec)));
    if (image !== undefined) printInfo(context, `${serviceNamesOf(stored)}: ${describePushedImage(image)}`);
  }
  const referencesByName = new Map(images.map(({ name, reference }) => [name, reference]));
  return { referencesByName, pushedDigests, buildsByDigest };
}

/** Reads and sends the image once, and returns an entry for each of its names in the cluster. */
async function upload(
  context: CliContext,
  stack: string,
  { specs, privateTag, build }: BuiltImage,
): Promise<readonly UploadedImage[]> {
  const { uploadBuiltImage } = await import("./push.ts");
  const [name, ...otherNames] = new Set(specs.filter(({ image }) => !isRegistryImage(image)).map(localNameOf));
  if (name === undefined) return [];
  const images = await uploadBuiltImage(context, privateTag, { name, stack });
  const record = { build: await build };
  return images
    .map((image) => ({ ...image, ...record }))
    .flatMap((image) => [image, ...otherNames.map((other) => ({ ...image, name: other, sentBytes: 0 }))]);
}
