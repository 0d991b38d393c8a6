// Compares the local sources with the images of a deployment without --build.

import type { BuildSpec } from "#compose/spec/build.ts";
import type { ImageView } from "#contract/services/images.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { normalizeImageName } from "#core/model/services/image.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { findRecordedProject } from "../project/other-project.ts";
import { createSourcesHasher } from "./sources-hash.ts";

/**
 * Returns the names of the images from `davit run --build` that a deployment must not use. It may use one only if --build
 * would give the same result: the image is from today's sources.
 */
export function findOneOffImages(
  builds: readonly BuildSpec[],
  currentImages: readonly ImageView[],
): ReadonlySet<string> {
  const hashSources = createSourcesHasher();
  const buildOf = ({ image }: BuildSpec): ImageView["build"] =>
    currentImages.find(({ name, stack }) => stack !== undefined && name === normalizeImageName(image))?.build;
  const unusable = builds.filter(
    (spec) => buildOf(spec)?.isOneOff === true && buildOf(spec)?.sourcesHash !== hashSources(spec),
  );
  return new Set(unusable.map(({ image }) => normalizeImageName(image)));
}

type SourcesComparison = (spec: BuildSpec, services: readonly ServiceView[]) => "same" | "other" | "unknown";

/** Returns a function that compares the sources of a build with those of the image that its service runs. */
export async function prepareComparison(context: CliContext, stack: string): Promise<SourcesComparison> {
  const client = await context.client();
  const images = await client("GET /v1/images");
  const project = await findRecordedProject(client, stack);
  const hashSources = createSourcesHasher();
  return (spec, services) => {
    const running = services.find(({ name }) => name === `${stack}_${spec.service}`)?.image;
    const known =
      images.find((image) => image.reference === running && image.stack === stack) ??
      project?.inputs?.builds?.find(({ image }) => image === running);
    const builtHash = known?.build?.sourcesHash;
    const localHash = builtHash && hashSources(spec);
    if (localHash === undefined) return "unknown";
    return localHash === builtHash ? "same" : "other";
  };
}

/** Call it before the deployment, and the result with the deployed services. Ignores an image whose sources are unknown. */
export async function createStaleImageWarner(
  context: CliContext,
  stack: StackSpec,
  builds: readonly BuildSpec[],
): Promise<(services: readonly ServiceView[]) => void> {
  if (builds.length === 0) return () => undefined;
  const compare = await prepareComparison(context, stack.name);
  return (services) => {
    const stale = builds.filter((spec) => compare(spec, services) === "other");
    if (stale.length > 0)
      printInfo(
        context,
        `warning: the sources of ${stale.map(({ service }) => service).join(", ")} differ from the running image; to deploy them, add --build`,
      );
  };
}
