// Keeps a confined token from running the copy of another stack's image that a build has left in a node's Docker. The
// name alone cannot be refused, or a token could block `postgres:17` for all others by pushing an image of that name.
// So the name is allowed if the service is pinned to a digest, which Docker Hub has confirmed or the user knows. Pure.

import { hubNameOf } from "../grants/image-scope.ts";
import { currentVersions, findMissingGrants, type Violation } from "../grants/missing-grants.ts";
import type { StackScope } from "../grants/stack-scope.ts";
import { grantOf } from "../model/access/grants.ts";
import { registryOf } from "../model/access/registry-key.ts";
import { splitDigest } from "../model/services/image.ts";
import type { State } from "../model/world.ts";

/** Leaves out the names that the stack already runs without a digest, so that a later push cannot block the stack. */
export function builtImageViolations(before: State, after: State, scope: StackScope): readonly Violation[] {
  const deployed = new Set(unpinnedImages(before, scope.stack).map(({ name }) => name));
  const ofOthers = new Set(
    [...before.image.values()]
      .filter(({ stack, name }) => stack !== scope.stack && registryOf(name) === "docker.io")
      .map(({ name }) => hubNameOf(name)),
  );
  return unpinnedImages(after, scope.stack)
    .filter(({ name }) => ofOthers.has(name) && !deployed.has(name))
    .flatMap(({ service, name }) =>
      findMissingGrants(scope, service, [
        {
          what: `uses the image ${name}, which was not pushed for it, and has no digest from Docker Hub`,
          grant: grantOf("image", name.replace(/:[^:/]*$/, "")),
          remedy: `push your own image with \`davit image push --stack ${scope.stack} IMAGE\`. For one of Docker Hub, write NAME@sha256:DIGEST`,
        },
      ]),
    );
}

/** Returns the services that run whatever a node has under a name of Docker Hub. */
function unpinnedImages(state: State, stack: string): readonly { readonly service: string; readonly name: string }[] {
  return currentVersions(state, stack).flatMap(({ spec, imageDigest }) => {
    const { image } = spec.template.container;
    const isPinned = (imageDigest ?? splitDigest(image).digest) !== undefined;
    return isPinned || registryOf(image) !== "docker.io" ? [] : [{ service: spec.name, name: hubNameOf(image) }];
  });
}
