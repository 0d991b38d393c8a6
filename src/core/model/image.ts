// Images that the cluster stores itself, without a registry. Users call one by a name, which a later push may take over. Services get its reference,
// which contains the digest of its manifest and so always means the same content. Pure.

/** No such host can exist (RFC 6761), so no engine ever pulls these from somewhere else. */
const PREFIX = "davit.invalid/";
/** 128 bits of the digest: nobody finds other content for them, and the user's tag still fits beside them. */
const DIGEST_CHARS = 32;
const MAX_TAG_CHARS = 128;
const REFERENCE_END = /:[\w.-]+-([0-9a-f]{32})$/;

export const DIGEST = /^sha256:[0-9a-f]{64}$/;
/** Engines take about half as many. */
export const MAX_LAYERS = 256;
/** Uncompressed. Images with large models have some tens of GiB. */
export const MAX_IMAGE_BYTES = 128 * 1024 ** 3;

/** An uncompressed layer, or the configuration of an image. */
export type ImageBlob = { readonly digest: string; readonly sizeBytes: number };

export type ImageContent = {
  readonly config: ImageBlob;
  readonly layers: readonly ImageBlob[];
  /** "linux/amd64" */
  readonly platform: string;
};

export type StoredImage = ImageContent & {
  /** Stack and reference. */
  readonly id: string;
  /** With its tag. */
  readonly name: string;
  /** The name means this image only in this stack; absent: in all. */
  readonly stack?: string;
  readonly reference: string;
  /** Of its manifest. */
  readonly digest: string;
  /** False once the name means another image, or none. */
  readonly isCurrent: boolean;
  readonly pushedAtMs: number;
  /** Absent while a kept version of a service has it. */
  readonly unusedSinceMs?: number;
};

export function isClusterImage(image: string): boolean {
  return image.startsWith(PREFIX);
}

/** What a Compose file means by `build` without `image`: the image that was last built for this service. */
export function builtImageName(serviceName: string): string {
  return `${PREFIX}${pathPart(serviceName)}`;
}

/** One spelling for all that Docker takes as the same name. */
export function normalName(image: string): string {
  const name = isClusterImage(image)
    ? image.slice(PREFIX.length)
    : image.replace(/^(docker\.io\/)?(library\/(?=[^/]+$))?/, "");
  return name.lastIndexOf(":") > name.lastIndexOf("/") ? name : `${name}:latest`;
}

export function referenceOf(name: string, digest: string): string {
  const colon = name.lastIndexOf(":");
  const path = name.slice(0, colon).split("/").map(pathPart).join("/");
  const tag = name.slice(colon + 1, colon + MAX_TAG_CHARS - DIGEST_CHARS);
  return `${PREFIX}${path}:${tag}-${hexOf(digest).slice(0, DIGEST_CHARS)}`;
}

/** Whether a manifest with this digest is the one that a reference names. */
export function isDigestOf(reference: string, digest: string): boolean {
  return REFERENCE_END.exec(reference)?.[1] === hexOf(digest).slice(0, DIGEST_CHARS);
}

/** A reference as people read it: "shop_web:latest@0a1b2c3d4e5f". Other names stay as they are. */
export function shortReference(image: string): string {
  return isClusterImage(image) ? image.slice(PREFIX.length).replace(/-([0-9a-f]{12})[0-9a-f]{20}$/, "@$1") : image;
}

/** Splits "team/app:1@sha256:…" into the name with its tag, and the digest. */
export function splitDigest(image: string): { readonly name: string; readonly digest: string | undefined } {
  const [name = "", digest] = image.split("@");
  return { name, digest };
}

/** Shortens a registry's digest as `shortReference` does for stored images: "team/app:1@0a1b2c3d4e5f". */
export function shortDigest(image: string): string {
  return image.replace(/@sha256:([0-9a-f]{12})[0-9a-f]{52}$/, "@$1");
}

export function hexOf(digest: string): string {
  return digest.slice(digest.indexOf(":") + 1);
}

/** Each blob once: an image may have the same layer twice. */
export function blobsOf({ config, layers }: Omit<ImageContent, "platform">): readonly ImageBlob[] {
  return [...new Map([...layers, config].map((blob) => [blob.digest, blob])).values()];
}

export function totalBytes(blobs: readonly ImageBlob[]): number {
  return blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

export const MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json";

/** The OCI manifest, with uncompressed layers, so that it is the same whichever engine saved the image. References depend on each byte of it. */
export function manifestOf({ config, layers }: ImageContent): string {
  const described = (mediaType: string, { digest, sizeBytes }: ImageBlob): object => ({
    mediaType,
    digest,
    size: sizeBytes,
  });
  return JSON.stringify({
    schemaVersion: 2,
    mediaType: MANIFEST_TYPE,
    config: described("application/vnd.oci.image.config.v1+json", config),
    layers: layers.map((layer) => described("application/vnd.oci.image.layer.v1.tar", layer)),
  });
}

function pathPart(text: string): string {
  const valid = text.toLowerCase().replaceAll(/[^a-z0-9]+/g, (run) => (/^([._]|__|-+)$/.test(run) ? run : "-"));
  return valid.replace(/^[^a-z0-9]/, "x$&").replace(/[^a-z0-9]$/, "$&x");
}
