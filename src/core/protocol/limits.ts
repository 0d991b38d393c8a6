// Defines limits that the HTTP API and its clients share.

/**
 * The maximum size of a request body. A stack with hundreds of services is under 2 MiB, and its configs are at most 8
 * MiB (11 MiB as Base64).
 */
export const MAX_BODY_BYTES = 16 * 1024 * 1024;
