// Runs the one-off container of `davit run` for as long as the user's connection is open: creates its service, waits
// until a node has prepared the container, attaches to it, and removes the service when the connection closes.

import { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import { removeOneOffs } from "#core/commands/stacks/one-off.ts";
import { isOnLostNode } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { runKey } from "#core/model/services/job.ts";
import type { World } from "#core/model/world.ts";
import { encodeExecFrame, encodeExecError, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import { mutate } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

/** A container usually starts within a second. After this long, the user is told why nothing happens. */
const SLOW_START_MS = 3_000;

type TerminalSize = { readonly cols: number; readonly rows: number };

/**
 * Creates the one-off service and returns a stream of exec frames. It does not wait for the container, because pulling
 * an image can take minutes. Later failures are sent on the stream as error frames.
 */
export async function openOneOff(
  deps: ApiDependencies,
  actor: Actor,
  serviceName: string,
  create: Command<Service>,
  size: TerminalSize,
): Promise<Duplex> {
  const { backend } = deps;
  const { id } = (await mutate(deps, actor, "service.run", create, serviceName)).result;
  const abort = new AbortController();
  const stream = new DeferredStream();
  stream.once("close", () => {
    abort.abort();
    backend
      .mutate((state) => removeOneOffs(state, [id]))
      .catch((error: unknown) =>
        deps.options.log.error("cannot remove a one-off service", { reason: reasonOf(error) }),
      );
  });
  const noteTimer = deps.options.clock.after(SLOW_START_MS, () => {
    const note = "davit: waiting for the container; its node may have to pull the image\n";
    stream.push(encodeExecFrame(EXEC_FRAME.stderr, Buffer.from(note)));
  });
  waitUntilPrepared(deps, id, abort.signal)
    .finally(() => noteTimer.cancel())
    .then(async (task) => stream.connect(await backend.openTaskStream(task.id, { kind: "attach", ...size })))
    .catch((error: unknown) => {
      stream.push(encodeExecError(reasonOf(error)));
      stream.push(null);
    });
  return stream;
}

function waitUntilPrepared({ backend }: ApiDependencies, serviceId: string, signal: AbortSignal): Promise<Task> {
  const { promise, resolve, reject } = Promise.withResolvers<Task>();
  const check = (): void => {
    const preparation = preparationOf(backend.world(), serviceId);
    if (preparation.kind === "ready") resolve(preparation.task);
    else if (preparation.kind === "failed") reject(new DavitError("unavailable", preparation.reason));
  };
  const unsubscribe = backend.onChange(check);
  signal.addEventListener("abort", () => reject(new DavitError("unavailable", "the connection was closed")));
  check();
  return promise.finally(unsubscribe);
}

type Preparation =
  | { readonly kind: "ready"; readonly task: Task }
  | { readonly kind: "failed"; readonly reason: string }
  | { readonly kind: "waiting" };

function preparationOf(world: World, serviceId: string): Preparation {
  const { state } = world;
  if (!state.service.has(serviceId)) return { kind: "failed", reason: "its stack was removed" };
  const run = state.run.get(runKey(serviceId, 1));
  if (run !== undefined && run.state !== "running") return { kind: "failed", reason: run.message };
  const task = [...state.task.values()].find(
    (candidate) => candidate.serviceId === serviceId && candidate.desired === "running",
  );
  if (task === undefined) return { kind: "waiting" };
  if (task.waitReason !== undefined) return { kind: "failed", reason: `no node can run it: ${task.waitReason}` };
  const status = state.taskStatus.get(task.id);
  if (status?.state === "ready" && !isOnLostNode(world, task)) return { kind: "ready", task };
  return { kind: "waiting" };
}

/** A stream that holds back its input until `connect` gives it a target, and then passes data on in both directions. */
class DeferredStream extends Duplex {
  #target: Duplex | undefined;
  #pendingWrite: (() => void) | undefined;

  connect(target: Duplex): void {
    if (this.destroyed) return void target.destroy();
    this.#target = target;
    this.push(encodeExecFrame(EXEC_FRAME.started, new Uint8Array()));
    target.on("data", (chunk: Buffer) => {
      if (!this.push(chunk)) target.pause();
    });
    target.on("end", () => this.push(null));
    target.on("close", () => this.push(null));
    target.on("error", (error) => this.destroy(error));
    target.resume();
    this.#pendingWrite?.();
  }

  override _read(): void {
    this.#target?.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    // A failed write is ignored, because the command may exit without reading its input.
    const write = (): void => void this.#target?.write(chunk, () => done());
    if (this.#target === undefined) this.#pendingWrite = write;
    else write();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#target?.destroy();
    done(error);
  }
}
