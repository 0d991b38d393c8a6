// Defines a gRPC service with one method of each call type, shared by the client and the server in lab tests. Messages
// are raw bytes, so no schema has to be compiled.

import type { MethodDefinition } from "@grpc/grpc-js";

type Kind = { readonly requestStream: boolean; readonly responseStream: boolean };

function method(name: string, kind: Kind): MethodDefinition<string, string> {
  const toBytes = (text: string): Buffer => Buffer.from(text);
  const toText = (bytes: Buffer): string => bytes.toString("utf8");
  return {
    path: `/talker.Talker/${name}`,
    ...kind,
    requestSerialize: toBytes,
    requestDeserialize: toText,
    responseSerialize: toBytes,
    responseDeserialize: toText,
  };
}

export const TALKER = {
  /**
   * Responds with the version and the request text; a trailer names the container. A numeric request delays the
   * response by that number of milliseconds.
   */
  say: method("Say", { requestStream: false, responseStream: false }),
  /** Streams the requested number of responses. For 0, it sends one every 50 ms until the server shuts down. */
  count: method("Count", { requestStream: false, responseStream: true }),
  /** Echoes each message. */
  chat: method("Chat", { requestStream: true, responseStream: true }),
} as const;
