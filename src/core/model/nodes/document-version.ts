// Defines the version of the documents that the coordinator sends to nodes: assignments and routes.

/**
 * The version of a node's assignments or routes. `epoch` numbers the starts of the coordinator, and `generation` grows
 * with each change.
 */
export type DocumentVersion = { readonly epoch: number; readonly generation: number };

/** Compares two versions by epoch, then by generation. */
export function compareDocumentVersions(a: DocumentVersion, b: DocumentVersion): number {
  return a.epoch !== b.epoch ? a.epoch - b.epoch : a.generation - b.generation;
}
