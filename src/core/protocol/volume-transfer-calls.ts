// Defines the agent operations that copy volume data: between nodes for moves and replicas, and as tar archives for
// imports and exports.

/** The disk space that files occupy, or that is free. */
export type Space = { readonly bytes: number; readonly inodes: number };

export type TransferOperations = {
  /** Deletes a staging volume, if it exists. */
  discardStaging: { request: { readonly staging: string }; result: null };
};
