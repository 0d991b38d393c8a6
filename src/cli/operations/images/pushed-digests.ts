// Finds the digests for images that `davit deploy --build` pushes to a registry. A tag stays the same when the code
// changes. Without a digest, the deployment would therefore replace no task, and each node would keep the image that
// it pulled first. Pure.

import { normalizeImageName, splitDigest } from "#core/model/services/image.ts";

type DeployedService = { readonly name: string; readonly image: string };

/** Extracts the digest from the output of `docker push`, whose last line is "TAG: digest: sha256:… size: 528". */
export function parsePushedDigest(output: string): string | undefined {
  return [...output.matchAll(/: digest: (sha256:[0-9a-f]{64}) size: /g)].at(-1)?.[1];
}

/**
 * Returns the digest that `service` should use when `image` is not rebuilt. If the service already uses this tag, the
 * result is its current digest, which may be undefined. Otherwise the result is the digest of another deployed service
 * with this tag.
 */
export function deployedDigest(
  deployedServices: readonly DeployedService[],
  service: string,
  image: string,
): string | undefined {
  const servicesWithTag = deployedServices
    .map((deployedService) => ({ service: deployedService.name, ...splitDigest(deployedService.image) }))
    .filter(({ name }) => normalizeImageName(name) === normalizeImageName(image));
  return (
    servicesWithTag.find((candidate) => candidate.service === service) ??
    servicesWithTag.find(({ digest }) => digest !== undefined)
  )?.digest;
}
