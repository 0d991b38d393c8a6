// Defines images that the cluster stores itself, without a registry. Users refer to an image by name, and a later push
// may give that name to another image. Services use the image's reference instead: a longer name that contains the
// manifest's digest, and so always means the same content. Pure.

import type { ImageBuild } from "#contract/services/service-spec.ts";

/**
 * The prefix of references to stored images. This host cannot exist (RFC 6761), so no engine ever pulls these images
 * from a registry.
 */
const CLUSTER_IMAGE_PREFIX = "davit.invalid/";
/**
 * The number of hex digits of the digest in a reference (128 bits). That is enough to prevent forged content, and
 * leaves room for the user's tag.
 */
const DIGEST_CHARS = 32;
const MAX_TAG_CHARS = 128;
const REFERENCE_DIGEST_SUFFIX = /:[\w.-]+-([0-9a-f]{32})$/;

export const DIGEST_PATTERN = /^sha256:[0-9a-f]{64}$/;
/** The maximum number of layers in an image. Container engines accept only about half as many. */
export const MAX_LAYERS = 256;
/** Limit for the uncompressed size. Images with large models are tens of GiB. */
export const MAX_IMAGE_BYTES = 128 * 1024 ** 3;

/** The disk space that uploads leave free for the database, which is on the same disk. */
export const UPLOAD_RESERVE_BYTES = 512 * 1024 ** 2;

/** An uncompressed layer, or the configuration of an image. */
export type ImageBlob = { readonly digest: string; readonly sizeBytes: number };

export type ImageContent = {
  readonly config: ImageBlob;
  readonly layers: readonly ImageBlob[];
  /** For example "linux/amd64". */
  readonly platform: string;
};

/** `keptImage` is the reference that the service ran instead, and gets again when it returns. */
export type ImageRejection = { readonly service: string; readonly stack?: string; readonly keptImage: string };

export type StoredImage = ImageContent & {
  /** The record's key, built from the stack and the reference. */
  readonly id: string;
  /** The name, including its tag. */
  readonly name: string;
  /** The only stack in which the name refers to this image. If absent, the name applies in all stacks. */
  readonly stack?: string;
  readonly reference: string;
  /** The digest of the manifest. */
  readonly digest: string;
  /** False once the name has been reassigned or removed. */
  readonly isTagged: boolean;
  readonly pushedAtMs: number;
  /** Set once a deployment has used the image since its last push. */
  readonly wasDeployed?: true;
  /** The services that were rolled back from this image and then removed. A new push ends this. */
  readonly rejections?: readonly ImageRejection[];
  /** Set if davit has built the image. */
  readonly build?: ImageBuild;
  /** Set if a confined token has pushed the image. */
  readonly isFromConfinedToken?: true;
  /**
   * The time at which the image became unused, meaning that no stored service version uses it. Absent while it is in
   * use.
   */
  readonly unusedSinceMs?: number;
};

/** Says for which stack an image was pushed. Nodes keep this, because a backup of the coordinator may be older. */
export type ImagePush = Pick<StoredImage, "reference" | "name" | "stack" | "pushedAtMs">;

export function pushOf({ reference, name, stack, pushedAtMs }: StoredImage): ImagePush {
  return { reference, name, ...(stack === undefined ? {} : { stack }), pushedAtMs };
}

export function isClusterImage(image: string): boolean {
  return image.startsWith(CLUSTER_IMAGE_PREFIX);
}

/**
 * Returns the image name for a Compose service that has `build` but no `image`. The name refers to the last image built
 * for that service.
 */
export function builtImageName(serviceName: string): string {
  return `${CLUSTER_IMAGE_PREFIX}${toPathComponent(serviceName)}`;
}

/** Normalises an image name, so that names that Docker treats as equal have one spelling. */
export function normalizeImageName(image: string): string {
  const name = isClusterImage(image)
    ? image.slice(CLUSTER_IMAGE_PREFIX.length)
    : image.replace(/^(docker\.io\/)?(library\/(?=[^/]+$))?/, "");
  return withTag(name);
}

/** Adds the default tag to a name that has none. */
export function withTag(name: string): string {
  return name.lastIndexOf(":") > name.lastIndexOf("/") ? name : `${name}:latest`;
}

/** Builds the reference of a stored image from its name and manifest digest: "davit.invalid/<path>:<tag>-<digest>". */
export function referenceOf(name: string, digest: string): string {
  const colon = name.lastIndexOf(":");
  const path = name.slice(0, colon).split("/").map(toPathComponent).join("/");
  const tag = name.slice(colon + 1, colon + MAX_TAG_CHARS - DIGEST_CHARS);
  return `${CLUSTER_IMAGE_PREFIX}${path}:${tag}-${digestHex(digest).slice(0, DIGEST_CHARS)}`;
}

/**
 * Returns the name under which a node keeps a registry's image that it has got from another node, because Docker cannot
 * load an image under a digest. Undefined for a name without a digest, which may mean another image on each node.
 */
export function copyNameOf(image: string): string | undefined {
  const { name, digest } = splitDigest(image);
  return digest === undefined ? undefined : `copy.${referenceOf(withTag(name), digest)}`;
}

/** Whether the reference belongs to an image that was stored under this normalised name. */
export function referenceHasName(reference: string, name: string): boolean {
  const digest = REFERENCE_DIGEST_SUFFIX.exec(reference)?.[1];
  return digest !== undefined && referenceOf(name, digest) === reference;
}

/** Whether the reference refers to the manifest with this digest. */
export function referenceHasDigest(reference: string, digest: string): boolean {
  return REFERENCE_DIGEST_SUFFIX.exec(reference)?.[1] === digestHex(digest).slice(0, DIGEST_CHARS);
}

/**
 * Shortens a stored image's reference for display: "shop_web:latest@0a1b2c3d4e5f". Other names are returned unchanged.
 */
export function shortReference(image: string): string {
  return isClusterImage(image)
    ? image.slice(CLUSTER_IMAGE_PREFIX.length).replace(/-([0-9a-f]{12})[0-9a-f]{20}$/, "@$1")
    : image;
}

/** Shortens all references of stored images in a text, such as a message from Docker. */
export function withShortReferences(text: string): string {
  return text.replaceAll(/davit\.invalid\/[\w./-]+:[\w.-]+-[0-9a-f]{32}\b/g, shortReference);
}

/** Splits "team/app:1@sha256:…" into the name with its tag, and the digest. */
export function splitDigest(image: string): { readonly name: string; readonly digest: string | undefined } {
  const [name = "", digest] = image.split("@");
  return { name, digest };
}

/** Shortens a registry's digest as `shortReference` does for stored images: "team/app:1@0a1b2c3d4e5f". */
export function withShortDigest(image: string): string {
  return image.replace(/@sha256:([0-9a-f]{12})[0-9a-f]{52}$/, "@$1");
}

export function digestHex(digest: string): string {
  return digest.slice(digest.indexOf(":") + 1);
}

/** Returns the image's blobs without duplicates. An image may contain the same layer twice. */
export function blobsOf({ config, layers }: Omit<ImageContent, "platform">): readonly ImageBlob[] {
  return [...new Map([...layers, config].map((blob) => [blob.digest, blob])).values()];
}

export function totalBytes(blobs: readonly ImageBlob[]): number {
  return blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

export const MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json";

/**
 * Builds the OCI manifest. Layers are uncompressed, so the manifest does not depend on which engine saved the image. Do
 * not change its format: that would change all image references.
 */
export function manifestOf({ config, layers }: ImageContent): string {
  const descriptor = (mediaType: string, { digest, sizeBytes }: ImageBlob): object => ({
    mediaType,
    digest,
    size: sizeBytes,
  });
  return JSON.stringify({
    schemaVersion: 2,
    mediaType: MANIFEST_TYPE,
    config: descriptor("application/vnd.oci.image.config.v1+json", config),
    layers: layers.map((layer) => descriptor("application/vnd.oci.image.layer.v1.tar", layer)),
  });
}

function toPathComponent(text: string): string {
  const sanitized = text.toLowerCase().replaceAll(/[^a-z0-9]+/g, (run) => (/^([._]|__|-+)$/.test(run) ? run : "-"));
  return sanitized.replace(/^[^a-z0-9]/, "x$&").replace(/[^a-z0-9]$/, "$&x");
}
