// Defines the messages that deliver images stored in the cluster to a node. The coordinator names an image, the agent
// replies with the layers it already has, and the coordinator sends the rest. If the coordinator is unavailable, an
// agent fetches images from other nodes.

import type { ImageBlob, ImageContent, ImagePush } from "../model/services/image.ts";

/** The node records these pushes for a restore of the coordinator. */
type WithPushes = { readonly pushes?: readonly ImagePush[] };

/** `layers` are the layer digests, base layer first. Absent if the coordinator does not have the image. */
export type CheckImageRequest = WithPushes & { readonly reference: string; readonly layers?: readonly string[] };
/** `knownLayers` is the number of layers, counted from the base, that the engine already has. */
export type CheckImageResponse = { readonly hasImage: boolean; readonly knownLayers: number };

/**
 * Asks a node which of these blobs it lacks. If `folder` is set, the blobs are the layers of that stored folder (a
 * mounted folder that the cluster stores like an image). Otherwise they are config files. `blobs` is absent if the
 * coordinator does not have the folder.
 */
export type OfferBlobsRequest = { readonly folder?: string; readonly blobs?: readonly ImageBlob[] };
/** `offset` is the number of bytes that the node has already. */
export type OfferBlobsResponse = { readonly missing: readonly { readonly digest: string; readonly offset: number }[] };
export type PutBlobQuery = {
  readonly digest: string;
  readonly size: string;
  readonly offset: string;
  readonly folder?: string;
  /** The reference of the image that was offered with this blob. */
  readonly image?: string;
};

/**
 * Asks a node which blobs of an image it lacks, apart from the first `knownLayers` layers. If it lacks none, it loads
 * the image before it answers. Only agents of edge nodes get this request.
 */
export type OfferImageRequest = {
  readonly reference: string;
  readonly content: ImageContent;
  readonly knownLayers: number;
};

/** The stored images that the node must keep. It removes all others. */
export type PruneImagesRequest = WithPushes & { readonly references: readonly string[] };
/** `isDone` is false while a container or task still uses an image that should be removed. */
export type PruneImagesResponse = { readonly isDone: boolean };

/** The TCP port on which a node serves stored images to its peers, on its mesh address. */
export const PEER_IMAGE_PORT = 7_376;

/** Requests details of a local image, identified by its name or by a container that uses it. */
export type InspectImageRequest = {
  readonly image: string;
  readonly containerId?: string;
  /** If the node lacks the image, it reads `volumes` from the registry. */
  readonly asksRegistry?: boolean;
};
export type InspectImageResponse = {
  readonly isPresent: boolean;
  /** The digest under which the image was pulled. Absent if it was built or loaded on the node. */
  readonly digest?: string;
  /** Set with containerd's image store, where an image that was built or loaded has a digest too. */
  readonly mayBeLocal?: boolean;
  /** The paths of the image's VOLUME instructions. */
  readonly volumes: readonly string[];
};

/** Asks the node to look up a tag, or to confirm a digest, in the image's registry. */
export type ResolveImageRequest = { readonly image: string };
/** `isUnknown` is set if the registry has answered that it lacks the image. */
export type ResolveImageResponse = { readonly digest: string } | { readonly reason: string; readonly isUnknown?: true };

/** Asks the node to try a login at a registry, as `docker login` does. Agents before protocol 9 answer `not_found`. */
export type CheckLoginRequest = { readonly host: string; readonly username: string; readonly password: string };
export type LoginCheck =
  | { readonly kind: "accepted" }
  | { readonly kind: "refused" | "unknown"; readonly reason: string };

/** Asks the node to get an image as it does for a task. */
export type PrepareImageRequest = {
  readonly image: string;
  /** False if the pull policy forbids it. */
  readonly mayPull: boolean;
  /** Set if davit has added the digest to the image's tag. */
  readonly isDigestOfTag?: true;
};
