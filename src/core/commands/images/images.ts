// Defines the commands for images that the cluster stores: add, remove, resolve a name, and garbage-collect unused
// images. Pure.

import { DavitError } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import { versionsKeptForRollback } from "../../facts/cluster/deployments.ts";
import { missingImages } from "../../facts/cluster/missing-items.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { imagesAfterRemoval, imagesHeldByRejections } from "../../facts/services/rolled-back-images.ts";
import { droppedImagesOf } from "../../facts/stacks/removed-needs.ts";
import type { MissingImage, MissingItem } from "../../model/cluster/restore.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import type { Change, EventDraft, Service, ServiceVersion } from "../../model/records.ts";
import { isImageName } from "../../model/services/image-name.ts";
import {
  type ImageContent,
  isClusterImage,
  referenceHasName,
  manifestOf,
  normalizeImageName,
  referenceOf,
  shortReference,
  type StoredImage,
} from "../../model/services/image.ts";
import { isProgram } from "../../model/services/program.ts";
import { type ServiceSpec, type StackSpec, withImage } from "../../model/services/service-spec.ts";
import { FOLDER_PLATFORM, sentFoldersOf, storedFoldersOf } from "../../model/volumes/stored-folder.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandContext, type CommandOutcome, eventOf } from "../base/command.ts";
import { type ValidationError, validationError, throwIfInvalid } from "../checks/validation-error.ts";
import { withMissingItemsResolved } from "../cluster/restore.ts";

/**
 * How long an unused image is kept while it is tagged. This leaves time to deploy a pushed image, or to redeploy a
 * removed stack.
 */
export const TAGGED_IMAGE_RETENTION_MS = 24 * 3_600_000;
/** How long an unused image is kept after its tag moved to a newer image. A concurrent deployment may still need it. */
export const REPLACED_IMAGE_RETENTION_MS = 10 * 60_000;
/** The maximum length of an image name. Container engines accept 255 characters, including davit's own prefix. */
const MAX_NAME_CHARS = 200;

type ImageSelector = { readonly name: string; readonly stack?: string | undefined };

/** Validates and normalises the name under which an image is stored. Throws `invalid_input`. */
export function parseImageName(text: string): string {
  if (isImageName(text) && !text.includes("@") && text.length <= MAX_NAME_CHARS) return normalizeImageName(text);
  throw new DavitError("invalid_input", `cannot name an image '${text.slice(0, MAX_NAME_CHARS)}'`, {
    hint: `use a name such as app:1.2, in lower case, without a digest, with at most ${MAX_NAME_CHARS} characters`,
  });
}

/**
 * Records an image whose blobs are already stored. The given name refers to this image from now on. An image is tagged
 * (`isTagged`) as long as its name refers to it.
 */
export function addImage(
  { name: rawName, stack, build }: ImageSelector & Pick<StoredImage, "build">,
  content: ImageContent,
): Command<StoredImage> {
  return (state, { hash, nowMs, isConfined }) => {
    const name = parseImageName(rawName);
    // Such an image would replace the code of every function or program that an admin deploys in the stack.
    if (isConfined === true && (isServerlessFunction({ image: name }) || isProgram({ image: name })))
      throw new DavitError("invalid_input", `cannot name an image '${name}': davit uses that name itself`, {
        hint: "choose another name",
      });
    const digest = `sha256:${hash(manifestOf(content))}`;
    const reference = referenceOf(name, digest);
    const id = `${stack ?? ""}/${reference}`;
    const changeSet = new ChangeSet();
    for (const other of imagesNamed(state, { name, stack }))
      if (other.isTagged && other.id !== id) changeSet.addChange(putImage({ ...other, isTagged: false }));
    const image = {
      ...content,
      id,
      name,
      ...(stack === undefined ? {} : { stack }),
      reference,
      digest,
      isTagged: true,
      pushedAtMs: nowMs,
      ...optionalField("build", build ?? earlierBuildOf(state.image.get(id))),
      ...optionalField("rejections", build?.isOneOff && state.image.get(id)?.rejections),
      ...(isConfined === true && { isFromConfinedToken: true as const }),
    };
    changeSet.addChange(putImage(image));
    changeSet.addEvent(imageEvent("image.pushed", image, "pushed"));
    return withMissingItemsResolved(state, (item) => isReplacedBy(state, item, image), changeSet.finish(image));
  };
}

/** An image that is pushed again keeps its commit. The push is meant for deployments, even if the build was not. */
function earlierBuildOf(image: StoredImage | undefined): StoredImage["build"] {
  if (image?.build === undefined) return undefined;
  const { isOneOff: _isOneOff, ...build } = image.build;
  return build;
}

/**
 * Whether a push replaces an image that has been missing since the coordinator was restored from a backup. A push for
 * one stack does not replace an image that all stacks share. If the restored state has no image of that name, davit
 * may not know whose the missing image was, and trusts any push except that of a confined token.
 */
function isReplacedBy(state: State, item: MissingItem, { name, stack, isFromConfinedToken }: StoredImage): boolean {
  if (item.kind !== "image" || !referenceHasName(item.reference, name)) return false;
  if (stack === undefined || stack === item.stack) return true;
  if (isFromConfinedToken === true) return false;
  return item.stack === undefined && imagesNamed(state, { name }).every((image) => image.stack !== undefined);
}

/**
 * Removes the images with a given name. If a stored service version still needs an image, that image is only untagged.
 * Returns the untagged images. Throws `not_found`.
 */
export function removeImage(selector: ImageSelector): Command<readonly StoredImage[]> {
  return (state) => {
    const images = imagesNamed(state, selector);
    if (images.length === 0)
      throw new DavitError("not_found", `there is no image '${selector.name}' in the cluster`, {
        hint: "list the images: `davit image ls`",
      });
    const usersOf = imageUserFinder(state);
    const changeSet = new ChangeSet();
    const retainedImages: StoredImage[] = [];
    for (const image of images) {
      const isNeeded = usersOf(image).length > 0;
      const untaggedImage = { ...image, isTagged: false };
      if (isNeeded) retainedImages.push(untaggedImage);
      changeSet.addChange(isNeeded ? putImage(untaggedImage) : { op: "delete", kind: "image", id: image.id });
      changeSet.addEvent(imageEvent("image.removed", image, isNeeded ? "untagged; services still need it" : "removed"));
    }
    return changeSet.finish(retainedImages);
  };
}

/** Records what the removed services were rolled back from. A confined token may not change an image of all stacks. */
export function recordRejections(
  state: State,
  removed: readonly Service[],
  { isConfined }: CommandContext,
): readonly Change[] {
  return imagesAfterRemoval(state, removed)
    .filter(({ stack }) => stack !== undefined || isConfined !== true)
    .map(putImage);
}

/** Records when images become unused, and deletes those that have been unused for long enough. */
export function pruneUnusedImages(state: State, nowMs: number): CommandOutcome<void> {
  const usersOf = imageUserFinder(state);
  const changeSet = new ChangeSet();
  const uses = imageUses(state);
  const held = imagesHeldByRejections(state);
  for (const { unusedSinceMs, ...image } of state.image.values()) {
    if (usersOf(image).length > 0 || held.has(image.reference)) {
      if (image.wasDeployed !== true && wasDeployedSincePush(image, uses))
        changeSet.addChange(putImage({ ...image, wasDeployed: true }));
      else if (unusedSinceMs !== undefined) changeSet.addChange(putImage(image));
    } else if (unusedSinceMs === undefined || unusedSinceMs > nowMs) {
      changeSet.addChange(putImage({ ...image, unusedSinceMs: nowMs }));
    } else if (nowMs - unusedSinceMs >= retentionMsOf(image)) {
      changeSet.addChange({ op: "delete", kind: "image", id: image.id });
      changeSet.addEvent(imageEvent("image.removed", image, "removed: no stored service version needs it"));
    }
  }
  return changeSet.finish(undefined);
}

/**
 * Returns a function that lists the services that need an image for a stored version, sorted by name. If the same image
 * was pushed several times, a service needs only the one of its own stack, if there is one.
 */
export function imageUserFinder(state: State): (image: StoredImage) => readonly string[] {
  const usesByReference = Map.groupBy(imageUses(state), ({ reference }) => reference);
  const imagesByReference = Map.groupBy(state.image.values(), ({ reference }) => reference);
  return ({ reference, stack }) => {
    const owners = new Set(imagesByReference.get(reference)?.flatMap((image) => image.stack ?? []));
    const specs = (usesByReference.get(reference) ?? []).map(({ spec }) => spec);
    const users = specs.filter((spec) => spec.stack === stack || !owners.has(spec.stack ?? ""));
    return [...new Set(users.map(({ name }) => name))].sort();
  };
}

export function retentionMsOf({ isTagged }: StoredImage): number {
  return isTagged ? TAGGED_IMAGE_RETENTION_MS : REPLACED_IMAGE_RETENTION_MS;
}

export function wasDeployedSincePush(image: StoredImage, uses: readonly ImageUse[]): boolean {
  return (
    image.wasDeployed === true ||
    uses.some(({ reference, version }) => reference === image.reference && version.createdAtMs >= image.pushedAtMs)
  );
}

type ImageUse = { readonly reference: string; readonly spec: ServiceSpec; readonly version: ServiceVersion };

export function imageUses(state: State): readonly ImageUse[] {
  const volumes = [...state.volume.values()].filter(({ folder }) => folder !== undefined);
  const kept = versionsKeptForRollback(state);
  return [...state.serviceVersion.values()].flatMap((version) => {
    const { serviceId, spec } = version;
    // A removed service's versions remain until its last container is gone, but only a rollback starts new tasks.
    if (!state.service.has(serviceId) && !kept.has(version.id)) return [];
    const { container } = spec.template;
    const references = [container.image, ...storedFoldersOf(container), ...sentFoldersOf(volumes, container)].filter(
      isClusterImage,
    );
    return references.map((reference) => ({ reference, spec, version }));
  });
}

/**
 * Returns the image references that nodes should keep. After the coordinator was restored from a backup, services may
 * use images that exist only on nodes.
 */
export function imageReferencesToKeep(state: State): ReadonlySet<string> {
  const images = [...state.image.values(), ...missingImages(state), ...imageUses(state)];
  return new Set(images.map(({ reference }) => reference));
}

function isKnownReference(state: State, reference: string): boolean {
  const isDropped = state.serviceVersion
    .values()
    .some((version) => droppedImagesOf(state, version).includes(reference));
  return !isDropped && imageReferencesToKeep(state).has(reference);
}

/**
 * Replaces the image name with the reference of the matching stored image. Throws `invalid_input` if the spec refers to
 * a cluster image that does not exist, and `conflict` if the name's image was lost in a restore.
 */
export function withStoredImage(state: State, action: string, spec: ServiceSpec): ServiceSpec {
  const { container } = spec.template;
  // A reference means one image, even if somebody has pushed another one under a name that looks the same.
  if (isClusterImage(container.image) && isKnownReference(state, container.image)) return spec;
  const name = normalizeImageName(container.image);
  const visibleImages = [...state.image.values()].filter(
    ({ stack, platform }) => (stack === undefined || stack === spec.stack) && platform !== FOLDER_PLATFORM,
  );
  const matches = visibleImages.filter(
    (image) => (image.isTagged && image.name === name) || shortReference(image.reference) === container.image,
  );
  const missing = missingImages(state).filter(
    ({ reference, stack }) => referenceHasName(reference, name) && (stack ?? spec.stack) === spec.stack,
  );
  // The stack's own image comes before a shared one, even if a restore has lost it.
  const isOwnMissing = missing.some(({ stack }) => stack !== undefined);
  const stored = matches.find(({ stack }) => stack !== undefined) ?? (isOwnMissing ? undefined : matches[0]);
  const image = stored?.reference ?? imageOnlyOnNodes(state, action, spec, missing);
  if (image !== undefined) return withImage(spec, image);
  if (isClusterImage(container.image)) {
    const error = validationError(spec.name, `its image ${shortReference(container.image)} is not in the cluster`);
    throwIfInvalid(action, [{ ...error, hint: "build the image and send it to the cluster: `davit deploy --build`" }]);
  }
  return spec;
}

/**
 * Throws `invalid_input` unless each large folder was uploaded for this stack. So no stack can mount a folder of
 * another stack.
 */
export function checkStoredFolders(
  state: State,
  { name, services, volumes }: Pick<StackSpec, "name" | "services" | "volumes">,
): void {
  const isUploaded = (reference: string): boolean =>
    state.image.get(`${name}/${reference}`)?.platform === FOLDER_PLATFORM;
  const check = (user: string, reference: string | undefined): readonly ValidationError[] =>
    reference === undefined || isUploaded(reference)
      ? []
      : [validationError(user, `its folder ${shortReference(reference)} was not sent for this stack`)];
  const errors = [
    ...services.flatMap((service) =>
      storedFoldersOf(service.template.container).flatMap((image) => check(service.name, image)),
    ),
    ...volumes.flatMap((volume) => check(volume.name, volume.folder?.image)),
  ];
  throwIfInvalid(`deploy ${name}`, errors);
}

/**
 * Resolves an image name after the coordinator was restored from a backup. An image that was pushed after that backup
 * exists only on nodes. A service that already uses such an image keeps it. Other services of the stack get that image
 * only if the nodes have no other image of the same name. Otherwise this function throws: davit does not know which
 * image was pushed last, and the registry's image of that name is a different image.
 */
function imageOnlyOnNodes(
  state: State,
  action: string,
  spec: ServiceSpec,
  lostImages: readonly MissingImage[],
): string | undefined {
  const name = normalizeImageName(spec.template.container.image);
  const missing = lostImages.map(({ reference }) => reference);
  const hasRecord = (image: string): boolean => [...state.image.values()].some(({ reference }) => reference === image);
  const imagesInUse = new Map(
    [...state.service.values()]
      .filter(({ stack }) => stack === spec.stack)
      .map((service) => [service.name, currentVersion(state, service).spec.template.container.image] as const)
      .filter(([, image]) => referenceHasName(image, name) && (missing.includes(image) || !hasRecord(image))),
  );
  const candidates = new Set([...missing, ...imagesInUse.values()]);
  const image = imagesInUse.get(spec.name) ?? (candidates.size === 1 ? [...imagesInUse.values()][0] : undefined);
  const stackFlag = lostImages.some(({ stack }) => stack !== undefined) ? ` --stack ${spec.stack}` : "";
  if (image === undefined && candidates.size > 0)
    throwIfInvalid(action, [
      {
        code: "conflict",
        where: spec.name,
        message: `its image ${name} was pushed after the backup that the coordinator was restored from`,
        hint: `send that image again: \`davit image push ${name}${stackFlag}\`, or \`davit deploy --build\``,
      },
    ]);
  return image;
}

/** Returns the images with this name. Without `stack`, searches all stacks. */
function imagesNamed(state: State, { name, stack }: ImageSelector): readonly StoredImage[] {
  const normalized = normalizeImageName(name);
  return [...state.image.values()].filter(
    (image) =>
      (image.name === normalized || shortReference(image.reference) === name) &&
      (stack === undefined || image.stack === stack),
  );
}

function putImage(record: StoredImage): Change {
  return { op: "put", kind: "image", record };
}

function imageEvent(type: string, { id, name, reference }: StoredImage, text: string): EventDraft {
  return eventOf(type, { id, name }, `image ${shortReference(reference)} ${text}`);
}
