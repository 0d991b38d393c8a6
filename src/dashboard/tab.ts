// Forwards the calls of one browser tab to the coordinator, using the same API client as the CLI commands. The
// coordinator validates the input and checks roles.

import type { ExecStream } from "#client/exec.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { Outbox } from "./outbox.ts";
import { REQUEST_ROUTES, type Call, STREAM_ROUTES, type PageMessage, type ServerMessage } from "./protocol.ts";
import type { Upstream } from "./upstream.ts";

/** The maximum number of open calls per tab. A page normally has about five. */
const MAX_OPEN_CALLS = 64;
const SHELL_ARGV = ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];

type OpenCall = { readonly outbox: Outbox; readonly cancel: AbortController; shell?: Promise<ExecStream> };

export class Tab {
  readonly #upstream: Upstream;
  readonly #send: (message: ServerMessage) => void;
  readonly #calls = new Map<number, OpenCall>();

  constructor(upstream: Upstream, send: (message: ServerMessage) => void) {
    this.#upstream = upstream;
    this.#send = send;
  }

  /**
   * Handles a message from the page. A message either opens a call or controls an open one. For example, "ask" makes a
   * single API request, "follow" opens an event stream, "more" requests the next batch, and "keys" carries shell input.
   * Throws if the message violates the protocol.
   */
  receive(message: PageMessage): void {
    const openCall = this.#calls.get(message.id);
    // Ignore errors here. If the shell failed to open, the call that tried to open it reports the error.
    const withShell = (use: (shell: ExecStream) => void): void =>
      void openCall?.shell?.then(use).catch(() => undefined);
    switch (message.kind) {
      case "more":
        return openCall?.outbox.flush();
      case "cancel":
        return openCall?.cancel.abort();
      case "keys":
        return withShell((shell) => shell.write(Buffer.from(message.text)));
      case "resize":
        return withShell((shell) => shell.resize(message.cols, message.rows));
      default:
        if (openCall !== undefined || !Number.isInteger(message.id)) throw new Error("a call needs a new id");
        void this.#handleCall(message.id, message);
    }
  }

  close(): void {
    for (const { cancel } of this.#calls.values()) cancel.abort();
  }

  async #handleCall(id: number, call: Call): Promise<void> {
    const outbox = new Outbox((items, skipped) => this.#send({ id, kind: "items", items, skipped }));
    const openCall = { outbox, cancel: new AbortController() };
    this.#calls.set(id, openCall);
    openCall.cancel.signal.addEventListener("abort", () => outbox.stopWaiting());
    try {
      const value = await this.#run(call, openCall).finally(() => outbox.flush());
      this.#send({ id, kind: "done", value });
    } catch (error) {
      const { code, message, hint, details, dangers } =
        error instanceof DavitError ? error : new DavitError("internal", reasonOf(error));
      this.#send({ id, kind: "failed", failure: { code, message, hint, details, dangers } });
    } finally {
      this.#calls.delete(id);
    }
  }

  async #run(call: Call, openCall: OpenCall): Promise<unknown> {
    const { client } = this.#upstream;
    if (this.#calls.size > MAX_OPEN_CALLS)
      throw new DavitError("too_many", `this tab already has ${MAX_OPEN_CALLS} pending requests`, {
        hint: "reload the page",
      });
    if (call.kind === "deploy")
      return await (await import("./deploy.ts")).deployUpload(this.#upstream, call.upload, call.consent);
    if (call.kind === "shell") return await this.#runShell(call, openCall);
    if (call.kind === "ask" && REQUEST_ROUTES.includes(call.route))
      return await client(call.route, call.input as never, {
        consent: call.consent ?? [],
        ...optionalField("ifMatch", call.ifMatch),
      });
    if (call.kind !== "follow" || !STREAM_ROUTES.includes(call.route))
      throw new DavitError("forbidden", `the dashboard does not forward ${call.route}`, {
        hint: "use the command line",
      });
    for await (const event of client.streamRawEvents(call.route, call.input as never, openCall.cancel.signal)) {
      openCall.outbox.push(event);
      if (call.lossless === true) await openCall.outbox.waitForBufferSpace();
    }
    return undefined;
  }

  async #runShell({ task, cols, rows }: Extract<Call, { kind: "shell" }>, openCall: OpenCall): Promise<number> {
    openCall.shell = this.#upstream.client.exec(task, { argv: SHELL_ARGV, tty: true, cols, rows });
    const shell = await openCall.shell;
    const { signal } = openCall.cancel;
    if (signal.aborted) shell.close();
    signal.addEventListener("abort", () => shell.close());
    const decoder = new TextDecoder();
    shell.onOutput((_stream, bytes) => openCall.outbox.push(decoder.decode(bytes, { stream: true })));
    return await shell.exited.finally(() => shell.close());
  }
}
