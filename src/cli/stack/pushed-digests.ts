// Adds digests to the images that davit deploy --build pushes to a registry. A tag alone does not change with the code, so the deployment would
// replace no task, and each node would run whatever it pulled first. Pure.

import { normalName, splitDigest } from "../../core/model/image.ts";

type Deployed = { readonly name: string; readonly image: string };

/** The digest in the output of `docker push`, whose last line is "TAG: digest: sha256:… size: 528". */
export function parsePushedDigest(output: string): string | undefined {
  return [...output.matchAll(/: digest: (sha256:[0-9a-f]{64}) size: /g)].at(-1)?.[1];
}

/**
 * The digest that `service` keeps when `image` is not built again. A service that has this tag stays as it is, with or without a digest. Any
 * other gets the digest of a service that has the tag.
 */
export function deployedDigest(deployed: readonly Deployed[], service: string, image: string): string | undefined {
  const users = deployed
    .map((each) => ({ service: each.name, ...splitDigest(each.image) }))
    .filter(({ name }) => normalName(name) === normalName(image));
  return (users.find((user) => user.service === service) ?? users.find(({ digest }) => digest !== undefined))?.digest;
}
