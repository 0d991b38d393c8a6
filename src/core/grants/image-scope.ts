// Decides which pushed images are a stack's own, and which image names could give it an image that is not. Pure.

import { missingImages } from "../facts/cluster/missing-items.ts";
import { normalizeImageName, splitDigest } from "../model/services/image.ts";
import type { State } from "../model/world.ts";
import { deployedByOwner } from "./deployed-by-owner.ts";

export class ImageScope {
  readonly #state: State;
  readonly #stack: string;

  constructor(state: State, stack: string) {
    this.#state = state;
    this.#stack = stack;
  }

  /** Whether the image was pushed for this stack. After a restore, only the nodes may still have it. */
  owns(reference: string): boolean {
    return [...this.#state.image.values(), ...missingImages(this.#state)].some(
      (image) => image.reference === reference && image.stack === this.#stack,
    );
  }

  isOwnerUnknownAfterRestore(reference: string): boolean {
    return missingImages(this.#state).some((image) => image.reference === reference && image.stack === undefined);
  }

  /**
   * A node that has built an admin's image keeps it under its name, and could run it in place of Docker Hub's image of
   * that name. built-images.ts protects the images of confined tokens.
   */
  collidesWithAdminImage(hubImage: string): boolean {
    const name = hubNameOf(hubImage);
    const sameName = [...this.#state.image.values()].filter((one) => one.name === name);
    const resolvesToOwnImage =
      sameName.some((one) => one.stack === this.#stack && one.isTagged) && name === normalizeImageName(hubImage);
    const isPushedByAdminForOthers = sameName.some(
      (one) => one.stack !== this.#stack && one.isFromConfinedToken !== true,
    );
    return isPushedByAdminForOthers && !resolvesToOwnImage && !this.#isAlreadyDeployed(hubImage);
  }

  hasLoginFor(registry: string): boolean {
    return this.#state.registryLogin.has(registry);
  }

  #isAlreadyDeployed(image: string): boolean {
    return deployedByOwner(this.#state, this.#stack, ({ template }) => [template.container.image]).own.includes(image);
  }
}

/** Returns the name and tag of an image of Docker Hub, without any spelling of the host. */
export function hubNameOf(image: string): string {
  return normalizeImageName(splitDigest(image).name.replace(/^[^/]+\.[^/]+\//, ""));
}
