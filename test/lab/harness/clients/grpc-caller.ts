// Implements a gRPC client for the talker test app. It calls over TLS through one node's ingress and returns the result
// of each call.

import { Client, type ClientReadableStream, credentials, Metadata, type StatusObject } from "@grpc/grpc-js";
import { TALKER } from "../images/grpc-service.ts";

/** `code` is the gRPC status: 0 for OK, 4 for an exceeded deadline, 14 for a refused or aborted call. */
export type CallResult = {
  readonly texts: readonly string[];
  readonly code: number;
  readonly servedBy: string | undefined;
};

const { say, count, chat } = TALKER;

export class GrpcCaller {
  readonly #client: Client;

  /** `address` includes the port. `ca` is the CA that signed the certificate of `host`. */
  constructor(address: string, host: string, ca: string) {
    this.#client = new Client(address, credentials.createSsl(Buffer.from(ca)), {
      "grpc.ssl_target_name_override": host,
      "grpc.default_authority": host,
    });
  }

  /** Makes a unary call. */
  say(text: string, deadlineMs = 10_000): Promise<CallResult> {
    return new Promise((resolve) => {
      const texts: string[] = [];
      const call = this.#client.makeUnaryRequest(
        say.path,
        say.requestSerialize,
        say.responseDeserialize,
        text,
        new Metadata(),
        { deadline: Date.now() + deadlineMs },
        (_error, answer) => {
          if (answer !== undefined) texts.push(answer);
        },
      );
      call.on("status", (status: StatusObject) => resolve(callResultOf(texts, status)));
    });
  }

  /**
   * Requests a stream of `answers` responses; 0 streams until the server shuts down. Calls `onText` for each response.
   */
  count(answers: number, onText: (text: string) => void = () => undefined): Promise<CallResult> {
    return collectStream(
      this.#client.makeServerStreamRequest(count.path, count.requestSerialize, count.responseDeserialize, `${answers}`),
      onText,
    );
  }

  /** Sends each text after the response to the previous one has arrived. */
  chat(texts: readonly string[]): Promise<CallResult> {
    const call = this.#client.makeBidiStreamRequest(chat.path, chat.requestSerialize, chat.responseDeserialize);
    const left = [...texts];
    const next = (): void => {
      const text = left.shift();
      if (text === undefined) call.end();
      else call.write(text);
    };
    const done = collectStream(call, next);
    next();
    return done;
  }

  close(): void {
    this.#client.close();
  }
}

function collectStream(call: ClientReadableStream<string>, onText: (text: string) => void): Promise<CallResult> {
  return new Promise((resolve) => {
    const texts: string[] = [];
    call.on("data", (text: string) => {
      texts.push(text);
      onText(text);
    });
    // the status event reports errors too
    call.on("error", () => undefined);
    call.on("status", (status: StatusObject) => resolve(callResultOf(texts, status)));
  });
}

function callResultOf(texts: readonly string[], { code, metadata }: StatusObject): CallResult {
  const [servedBy] = metadata.get("served-by");
  return { texts, code, servedBy: servedBy?.toString() };
}
