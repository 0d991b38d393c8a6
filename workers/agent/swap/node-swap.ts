// Gives a node without swap davit's own, while it has a stack that sleeps, and keeps everything else out of it. Each run
// starts from what the kernel shows, so it also completes the work of an agent that was killed. A node without such a
// stack has no timer.

import { reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { asId, type TaskId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { Loop } from "#ports/loop.ts";
import type { MemoryReader } from "../host/task-memory.ts";
import type { GuardContext } from "../monitors/guard-context.ts";
import { isUp, type ObservedContainer } from "../plan/base/types.ts";
import { planSwap, type SwapFacts, type SwapNeed, swapObstacle, type SwapStep } from "./plan-swap.ts";
import { type StackSlice, SwapGate } from "./swap-gate.ts";

export interface SwapHost {
  /** Runs no program. */
  readFacts(): SwapFacts;
  add(piece: string, bytes: number): Promise<void>;
  /** Also removes what there is of an incomplete piece. */
  remove(piece: string): Promise<void>;
  readonly slice: StackSlice;
  /** Forbids swap to everything outside the slice. */
  reserve(): void;
  /** Undoes `reserve`, also that of an earlier agent. */
  endReservation(): void;
}

export type SwapContext = Pick<GuardContext, "clock" | "log" | "onChange"> & {
  readonly tasks: () => ReadonlyMap<TaskId, TaskAssignment>;
  readonly containers: () => readonly ObservedContainer[];
};

/** How soon the swap follows the stacks' growth, and a limit that systemd has reset is set again. */
const CHECK_INTERVAL_MS = 5_000;
/** A step that has failed is tried again after this time. */
const RETRY_MS = 60_000;
const FAILURE = "setting it up has failed: see `journalctl -u davit-agent` on the host";

export class NodeSwap {
  readonly gate: SwapGate;
  readonly #context: SwapContext;
  readonly #host: SwapHost;
  readonly #memory: Pick<MemoryReader, "readHost" | "readContainer">;
  readonly #loop: Loop;
  /** The containers of the stacks that sleep. */
  #containers: readonly ObservedContainer[] = [];
  #isNeeded = false;
  /** The running containers at the last update. Undefined until Docker has listed them. */
  #runs: string | undefined;
  #failedBootMs: number | undefined;

  constructor(context: SwapContext, host: SwapHost, memory: Pick<MemoryReader, "readHost" | "readContainer">) {
    this.#context = context;
    this.#host = host;
    this.#memory = memory;
    this.gate = new SwapGate(context, host.slice, memory);
    this.#loop = new Loop({
      clock: context.clock,
      run: () => this.#check(),
      onError: (error) => context.log.warn("cannot check the swap", { reason: reasonOf(error) }),
      retryMs: RETRY_MS,
    });
  }

  /** Says why the node has no swap and cannot get davit's, also before it has a stack that sleeps. */
  readProblem(): string | undefined {
    const facts = this.#host.readFacts();
    if (facts.areas.length > 0) return undefined;
    return swapObstacle(facts) ?? (this.#isNeeded && this.#failedBootMs !== undefined ? FAILURE : undefined);
  }

  /** Call this once the containers are known. */
  start(): void {
    this.#runs = "";
    this.update();
    this.#loop.wake();
  }

  update(): void {
    if (this.#runs === undefined) return;
    const [wasNeeded, lastRuns] = [this.#isNeeded, this.#runs];
    const tasks = this.#context.tasks();
    const containers = this.#context.containers();
    this.#containers = containers.filter(({ id, labels }) => {
      const task = tasks.get(asId<"task">(labels["davit.task"] ?? ""));
      // A container may still be stopping when its task is no longer assigned.
      return task === undefined ? this.#containers.some((known) => known.id === id) : task.stackIdleMs !== undefined;
    });
    this.#isNeeded =
      this.#containers.some(isUp) ||
      tasks.values().some(({ stackIdleMs, desired }) => stackIdleMs !== undefined && desired === "running");
    this.#runs = this.#isNeeded ? containers.map(({ pid }) => pid).join() : "";
    if (this.#isNeeded !== wasNeeded || this.#runs !== lastRuns) this.#loop.wake();
  }

  /** The swap stays, because the tasks do. */
  stop(): void {
    this.#loop.stop();
    this.gate.stop();
  }

  async #check(): Promise<number | undefined> {
    const facts = this.#host.readFacts();
    const step = planSwap(facts, this.#readNeed());
    const mayTry = this.#context.clock.bootMs() - (this.#failedBootMs ?? -Infinity) >= RETRY_MS;
    const isOn = !facts.isContainer && facts.areas.some(({ piece }) => piece !== undefined);
    const hasSwap = isOn || (mayTry && step?.kind === "add");
    if (hasSwap) this.#host.reserve();
    else this.#host.endReservation();
    this.gate.update(hasSwap);
    if (step === undefined || !mayTry)
      return this.#isNeeded || isOn || step !== undefined ? CHECK_INTERVAL_MS : undefined;
    await this.#execute(step);
    this.#context.onChange();
    return 0;
  }

  #readNeed(): SwapNeed {
    const stackBytes = this.#containers
      .flatMap((container) => this.#memory.readContainer(container) ?? [])
      .reduce((sum, { residentBytes, swappedBytes }) => sum + residentBytes + swappedBytes, 0);
    return { memory: this.#memory.readHost(), stackBytes: this.#isNeeded ? stackBytes : undefined };
  }

  async #execute(step: SwapStep): Promise<void> {
    const { clock, log } = this.#context;
    const { kind, piece } = step;
    try {
      await (kind === "add" ? this.#host.add(piece, step.bytes) : this.#host.remove(piece));
      this.#failedBootMs = undefined;
      log.info(kind === "add" ? `added ${formatBytes(step.bytes)} of swap` : "removed swap", { piece });
    } catch (error) {
      this.#failedBootMs = clock.bootMs();
      log.warn(`cannot ${kind} swap`, { piece, reason: reasonOf(error) });
      // The file must not take up the disk until the next try, which also repeats this.
      if (kind === "add") await this.#host.remove(piece).catch(() => undefined);
    }
  }
}
