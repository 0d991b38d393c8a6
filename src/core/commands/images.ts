// Commands for images that the cluster stores: add one, remove one, find the one that a name means, and let go of those that nothing needs. Pure.

import { DavitError } from "../model/errors.ts";
import { isImageName } from "../model/image-name.ts";
import {
  type ImageContent,
  isClusterImage,
  manifestOf,
  normalName,
  referenceOf,
  shortReference,
  type StoredImage,
} from "../model/image.ts";
import type { Change, EventDraft } from "../model/records.ts";
import type { ServiceSpec } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import type { Command, CommandOutcome } from "./command.ts";
import { Draft } from "./draft.ts";
import { invalid, refuse } from "./fault.ts";

/** Time to deploy what was pushed, or to deploy a removed stack again. */
export const KEEP_CURRENT_MS = 24 * 3_600_000;
/** Time for a deployment whose image lost its name to a push at the same moment. */
export const KEEP_REPLACED_MS = 10 * 60_000;
/** Engines take 255 characters, with davit's own prefix. */
const MAX_NAME_CHARS = 200;

type Named = { readonly name: string; readonly stack?: string | undefined };

/** The name under which an image is stored. Throws `invalid_input`. */
export function pushedName(text: string): string {
  if (isImageName(text) && !text.includes("@") && text.length <= MAX_NAME_CHARS) return normalName(text);
  throw new DavitError("invalid_input", `cannot call an image '${text.slice(0, MAX_NAME_CHARS)}'`, {
    wayOut: `use a name such as app:1.2, in lower case, without a digest, with at most ${MAX_NAME_CHARS} characters`,
  });
}

/** Records an image whose blobs are stored. From now on its name means this one. */
export function addImage({ name: given, stack }: Named, content: ImageContent): Command<StoredImage> {
  return (state, { hash, nowMs }) => {
    const name = pushedName(given);
    const digest = `sha256:${hash(manifestOf(content))}`;
    const reference = referenceOf(name, digest);
    const id = `${stack ?? ""}/${reference}`;
    const draft = new Draft();
    for (const other of imagesNamed(state, { name, stack }))
      if (other.isCurrent && other.id !== id) draft.change(put({ ...other, isCurrent: false }));
    const image = {
      ...content,
      id,
      name,
      ...(stack === undefined ? {} : { stack }),
      reference,
      digest,
      isCurrent: true,
      pushedAtMs: nowMs,
    };
    draft.change(put(image));
    draft.event(imageEvent("image.pushed", image, "pushed"));
    return draft.finish(image);
  };
}

/** Takes a name away, and removes its images. Those that kept versions need stay, and are the result. Throws `not_found`. */
export function removeImage(named: Named): Command<readonly StoredImage[]> {
  return (state) => {
    const images = imagesNamed(state, named);
    if (images.length === 0)
      throw new DavitError("not_found", `there is no image '${named.name}' in the cluster`, {
        wayOut: "list the images: davit image ls",
      });
    const users = imageUsers(state);
    const draft = new Draft();
    const staying: StoredImage[] = [];
    for (const image of images) {
      const isNeeded = users.has(image.reference);
      const unnamed = { ...image, isCurrent: false };
      if (isNeeded) staying.push(unnamed);
      draft.change(isNeeded ? put(unnamed) : { op: "delete", kind: "image", id: image.id });
      draft.event(imageEvent("image.removed", image, isNeeded ? "lost its name; services still need it" : "removed"));
    }
    return draft.finish(staying);
  };
}

/** Notes since when images are unused, and removes those that have been for long enough. */
export function collectImages(state: State, nowMs: number): CommandOutcome<void> {
  const users = imageUsers(state);
  const draft = new Draft();
  for (const { unusedSinceMs, ...image } of state.image.values()) {
    if (users.has(image.reference)) {
      if (unusedSinceMs !== undefined) draft.change(put(image));
    } else if (unusedSinceMs === undefined || unusedSinceMs > nowMs) {
      draft.change(put({ ...image, unusedSinceMs: nowMs }));
    } else if (nowMs - unusedSinceMs >= (image.isCurrent ? KEEP_CURRENT_MS : KEEP_REPLACED_MS)) {
      draft.change({ op: "delete", kind: "image", id: image.id });
      draft.event(imageEvent("image.removed", image, "removed: no kept version of a service needs it"));
    }
  }
  return draft.finish(undefined);
}

/** By reference, the names of the services that have it in a kept version. */
export function imageUsers(state: State): ReadonlyMap<string, ReadonlySet<string>> {
  const users = new Map<string, Set<string>>();
  for (const { serviceId, spec } of state.serviceVersion.values()) {
    // the versions of a removed service stay until its last container is gone, but start no task
    if (!state.service.has(serviceId)) continue;
    const { image } = spec.template.container;
    if (isClusterImage(image)) users.set(image, (users.get(image) ?? new Set<string>()).add(spec.name));
  }
  return users;
}

/** What nodes may keep. After a restore, services can have images of which only nodes know. */
export function keptReferences(state: State): ReadonlySet<string> {
  return new Set([...[...state.image.values()].map(({ reference }) => reference), ...imageUsers(state).keys()]);
}

/** Puts the reference of a stored image in place of its name. Throws `invalid_input` for an image that can only be the cluster's, and is not there. */
export function withStoredImage(state: State, what: string, spec: ServiceSpec): ServiceSpec {
  const { container } = spec.template;
  const name = normalName(container.image);
  const visible = [...state.image.values()].filter(({ stack }) => stack === undefined || stack === spec.stack);
  const meant = visible.filter(
    (image) => (image.isCurrent && image.name === name) || shortReference(image.reference) === container.image,
  );
  const image = (meant.find(({ stack }) => stack !== undefined) ?? meant[0])?.reference;
  if (image !== undefined) return { ...spec, template: { ...spec.template, container: { ...container, image } } };
  if (isClusterImage(container.image) && !keptReferences(state).has(container.image)) {
    const fault = invalid(spec.name, `its image ${shortReference(container.image)} is not in the cluster`);
    refuse(what, [{ ...fault, wayOut: "build and send it: davit deploy --build" }]);
  }
  return spec;
}

/** Without a stack: those of all stacks. */
function imagesNamed(state: State, { name, stack }: Named): readonly StoredImage[] {
  const wanted = normalName(name);
  return [...state.image.values()].filter(
    (image) =>
      (image.name === wanted || shortReference(image.reference) === name) &&
      (stack === undefined || image.stack === stack),
  );
}

function put(record: StoredImage): Change {
  return { op: "put", kind: "image", record };
}

function imageEvent(type: string, { id, name, reference }: StoredImage, what: string): EventDraft {
  return { type, subject: { kind: "image", id, name }, message: `image ${shortReference(reference)} ${what}` };
}
