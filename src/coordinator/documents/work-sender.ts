// Sends a node's assignments over one session. It knows what the agent has, and sends the difference. Small changes are sent at once. A large one is
// sent in parts, and each waits until the agent has stored the one before it.

import type { TaskId } from "../../core/model/ids.ts";
import type { TaskStatus } from "../../core/model/records.ts";
import { comparePositions, type Work, type WorkPosition } from "../../core/model/work.ts";
import { MAX_SECTION_BYTES, UNCONFIRMED_WORK_BYTES, type Welcome, type WorkFrame } from "../../core/protocol/frames.ts";
import { describeSize, jsonBytes } from "../../core/protocol/sizes.ts";
import { nextWorkPart, type SizedSection } from "../../core/work/work-parts.ts";
import type { Log } from "../../ports/log.ts";

type Section = Work["sections"][string];

export type WorkSenderInput = {
  readonly epoch: number;
  readonly log: Log;
  readonly now: () => { readonly revision: number; readonly sections: Work["sections"] };
  readonly statusOf: (taskId: TaskId) => TaskStatus | undefined;
  readonly isStreamFull: () => boolean;
  readonly send: (frame: WorkFrame) => void;
};

export class WorkSender {
  readonly #input: WorkSenderInput;
  /** Hash of each section that the agent has, or will have when it has read everything that was sent. */
  readonly #sent: Map<string, string>;
  readonly #sizes = new WeakMap<Section, number>();
  /** The agent's position when it has read everything that was sent. */
  #position: WorkPosition | undefined;
  #target: WorkPosition | undefined;
  /** The position that the agent reported last. */
  #received: WorkPosition | undefined;
  #unconfirmedBytes = 0;
  /** More parts follow, or a change waits for the agent's confirmation of earlier ones. */
  #isPending = false;
  #problems: readonly string[] = [];

  constructor(input: WorkSenderInput, { held, heldHashes }: Pick<Welcome, "held" | "heldHashes">) {
    this.#input = input;
    this.#position = held;
    this.#sent = new Map(Object.entries(heldHashes));
  }

  /** The agent knows all changes up to the last `sendChanges` once it holds this position. Undefined before the first call. */
  get target(): WorkPosition | undefined {
    return this.#target;
  }

  /** One sentence for each service whose tasks are too large to be sent. */
  get problems(): readonly string[] {
    return this.#problems;
  }

  /** Sends what the agent does not have yet, or the next part of it. */
  sendChanges(): void {
    const { revision, sections } = this.#input.now();
    const missing = this.#missingOf(sections);
    const drop = [...this.#sent.keys()].filter((key) => sections[key] === undefined);
    const base = this.#position;
    if (base !== undefined && !this.#isPending && missing.length === 0 && drop.length === 0) {
      this.#target = base;
      return;
    }
    const target: WorkPosition = { epoch: this.#input.epoch, generation: revision };
    this.#target = target;
    this.#isPending = true;
    if (this.#unconfirmedBytes > UNCONFIRMED_WORK_BYTES || this.#input.isStreamFull()) return;
    const { put, known, bytes, isLast } = nextWorkPart(missing, base === undefined ? this.#input.statusOf : undefined);
    // only the last part advances the position, because the position says which changes the agent knows
    const position = isLast ? target : (base ?? target);
    if (!isLast && this.#isAgentAhead()) return this.resync();
    const rest = base === undefined ? { known } : { base };
    this.#input.send({ type: "work", delta: { ...position, ...rest, put, drop } });
    for (const [key, section] of Object.entries(put)) this.#sent.set(key, section.hash);
    for (const key of drop) this.#sent.delete(key);
    this.#position = position;
    this.#isPending = !isLast;
    this.#unconfirmedBytes += bytes;
  }

  /**
   * The agent reports what it has stored. Parts share one position, so the report may be about an earlier part. That is why `sendChanges` also asks
   * the stream; the report about the frame that waits there continues the sending.
   */
  confirm(received: WorkPosition): void {
    this.#received = received;
    if (this.#position === undefined || comparePositions(received, this.#position) < 0) return;
    this.#unconfirmedBytes = 0;
    if (this.#isPending) this.sendChanges();
  }

  /** The agent cannot apply the difference, so it gets everything. */
  resync(): void {
    this.#sent.clear();
    this.#position = undefined;
    this.#unconfirmedBytes = 0;
    this.sendChanges();
  }

  /** It got newer assignments from a session that this one replaced, and would ignore a part without an answer. */
  #isAgentAhead(): boolean {
    if (this.#received === undefined || this.#position === undefined) return false;
    return comparePositions(this.#received, this.#position) > 0;
  }

  /** The sections that the agent lacks and can read. One that it cannot read would end the session, and block all others. */
  #missingOf(sections: Work["sections"]): readonly SizedSection[] {
    const missing = Object.entries(sections)
      .filter(([key, { hash }]) => this.#sent.get(key) !== hash)
      .map(([key, section]): SizedSection => ({ key, section, bytes: this.#sizeOf(section) }));
    const problems = new Set(missing.filter(({ bytes }) => bytes > MAX_SECTION_BYTES).map(describeTooLarge));
    for (const problem of problems) if (!this.#problems.includes(problem)) this.#input.log.error(problem);
    this.#problems = [...problems];
    return missing.filter(({ bytes }) => bytes <= MAX_SECTION_BYTES);
  }

  #sizeOf(section: Section): number {
    const bytes = this.#sizes.get(section) ?? jsonBytes(section);
    this.#sizes.set(section, bytes);
    return bytes;
  }
}

function describeTooLarge({ key, section: { content }, bytes }: SizedSection): string {
  const size = describeSize(bytes);
  if (content.kind !== "task") return `cannot send the ${key}: ${size} are more than a node accepts`;
  const name = content.serviceName;
  return `cannot send the tasks of ${name}: ${size} are more than a node accepts. Deploy a smaller specification, or run davit service rm ${name}`;
}
