// How stored images reach a node. The coordinator offers one to the agent, which says what it has, and sends the rest. Without the coordinator
// an agent asks its peers. Data only.

/** The lowest PROTOCOL_VERSION whose agents take stored images. */
export const STORED_IMAGES = 4;

/** `layers`: their digests, the lowest first; absent if the coordinator does not have the image. */
export type ImageOffer = { readonly reference: string; readonly layers?: readonly string[] };
/** `knownLayers`: how many of the lowest layers the engine has. */
export type OfferAnswer = { readonly hasImage: boolean; readonly knownLayers: number };

/** All other stored images are to be removed from the node. */
export type KeptImages = { readonly references: readonly string[] };
/** False while a container or task still has one of the others. */
export type KeptAnswer = { readonly isDone: boolean };

/** TCP port on the mesh address of each node that has stored images. */
export const PEER_IMAGE_PORT = 7_376;
