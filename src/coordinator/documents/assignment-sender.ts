// Sends a node's assignments (the tasks that it must run) over one session, as deltas against the agent's version.
// Small changes are sent immediately. A large change is split into parts, and the next part is sent only after the
// agent has stored the previous one. Assignments consist of sections, such as one task. A delta adds, replaces or drops
// whole sections.

import { nextAssignmentsPart, type SizedSection } from "#core/assignments/assignment-parts.ts";
import type { TaskId } from "#core/base/ids.ts";
import { describeSize, jsonBytes } from "#core/base/sizes.ts";
import type { Assignments } from "#core/model/assignments.ts";
import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";
import type { TaskStatus } from "#core/model/records.ts";
import {
  MAX_SECTION_BYTES,
  MAX_UNCONFIRMED_ASSIGNMENT_BYTES,
  type Welcome,
  type AssignmentsFrame,
} from "#core/protocol/frames.ts";
import type { Log } from "#ports/log.ts";
import type { AssignmentSections } from "./assignment-documents.ts";

type Section = Assignments["sections"][string];

export type AssignmentSenderInput = {
  readonly epoch: number;
  readonly log: Log;
  readonly snapshot: () => { readonly revision: number; readonly sections: AssignmentSections };
  readonly statusOf: (taskId: TaskId) => TaskStatus | undefined;
  readonly isStreamFull: () => boolean;
  readonly send: (frame: AssignmentsFrame) => void;
};

export class AssignmentSender {
  readonly #input: AssignmentSenderInput;
  /** The hash of each section that the agent will have after it has read all frames sent so far. */
  readonly #sentHashes: Map<string, string>;
  readonly #sizes = new WeakMap<Section, number>();
  /** The version that the agent will have after it has read all frames sent so far. */
  #sentVersion: DocumentVersion | undefined;
  #targetVersion: DocumentVersion | undefined;
  /** The version that the agent last confirmed. */
  #confirmedVersion: DocumentVersion | undefined;
  #unconfirmedBytes = 0;
  #isInFlight = false;
  /** True if more parts follow, or if a change waits for the agent to confirm earlier ones. */
  #hasUnsentChanges = false;
  #problems: readonly string[] = [];

  constructor(
    input: AssignmentSenderInput,
    {
      assignmentsVersion: storedVersion,
      assignmentHashes: storedHashes,
    }: Pick<Welcome, "assignmentsVersion" | "assignmentHashes">,
  ) {
    this.#input = input;
    this.#sentVersion = storedVersion;
    this.#sentHashes = new Map(Object.entries(storedHashes));
  }

  /**
   * The version that the agent must reach to have all changes up to the last `sendChanges` call. Undefined before the
   * first call.
   */
  get targetVersion(): DocumentVersion | undefined {
    return this.#targetVersion;
  }

  /** True until the agent has confirmed the last frame. */
  get isInFlight(): boolean {
    return this.#isInFlight;
  }

  /** One error message for each service whose tasks are too large to send. */
  get problems(): readonly string[] {
    return this.#problems;
  }

  /** Sends the sections that the agent lacks, or the next part of them. */
  sendChanges(): void {
    const { revision, sections } = this.#input.snapshot();
    const missing = this.#missingSections(sections);
    const drop = [...this.#sentHashes.keys()].filter((key) => !sections.has(key));
    const base = this.#sentVersion;
    if (base !== undefined && !this.#hasUnsentChanges && missing.length === 0 && drop.length === 0) {
      this.#targetVersion = base;
      return;
    }
    const target: DocumentVersion = { epoch: this.#input.epoch, generation: revision };
    this.#targetVersion = target;
    this.#hasUnsentChanges = true;
    if (this.#unconfirmedBytes > MAX_UNCONFIRMED_ASSIGNMENT_BYTES || this.#input.isStreamFull()) return;
    const {
      sections: put,
      lastKnownStatuses: knownStatuses,
      bytes,
      isLast,
    } = nextAssignmentsPart(missing, base === undefined ? this.#input.statusOf : undefined);
    // Only the last part advances the version, because a new version implies that the agent has the complete change.
    const sentVersion = isLast ? target : (base ?? target);
    if (!isLast && this.#isAgentAhead()) return this.resync();
    const baseFields = base === undefined ? { known: knownStatuses } : { base };
    this.#input.send({ type: "assignments", delta: { ...sentVersion, ...baseFields, put, drop } });
    for (const [key, section] of Object.entries(put)) this.#sentHashes.set(key, section.hash);
    for (const key of drop) this.#sentHashes.delete(key);
    this.#sentVersion = sentVersion;
    this.#hasUnsentChanges = !isLast;
    this.#unconfirmedBytes += bytes;
    this.#isInFlight = true;
  }

  /**
   * Records the version that the agent has stored, and continues sending. All parts of a change share one version, so a
   * confirmation may refer to an earlier part while later ones are still buffered. `sendChanges` therefore waits for
   * the next confirmation if the stream's buffer is full.
   */
  handleConfirmation(received: DocumentVersion): void {
    this.#confirmedVersion = received;
    if (this.#sentVersion === undefined || compareDocumentVersions(received, this.#sentVersion) < 0) return;
    this.#unconfirmedBytes = 0;
    this.#isInFlight = false;
    if (this.#hasUnsentChanges) this.sendChanges();
  }

  /** Resends all sections. Called when the agent cannot apply a delta. */
  resync(): void {
    this.#sentHashes.clear();
    this.#sentVersion = undefined;
    this.#unconfirmedBytes = 0;
    this.sendChanges();
  }

  /**
   * True if the agent already has newer assignments than this session has sent, because an earlier session delivered
   * them. Such an agent would ignore the next part and not confirm it.
   */
  #isAgentAhead(): boolean {
    if (this.#confirmedVersion === undefined || this.#sentVersion === undefined) return false;
    return compareDocumentVersions(this.#confirmedVersion, this.#sentVersion) > 0;
  }

  /**
   * Returns the sections that the agent lacks, except oversized sections. Sending an oversized section would close the
   * session and block all other sections.
   */
  #missingSections(sections: AssignmentSections): readonly SizedSection[] {
    const missing: SizedSection[] = [];
    sections.forEach((section, key) => {
      if (this.#sentHashes.get(key) !== section.hash) missing.push({ key, section, bytes: this.#sizeOf(section) });
    });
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
  if (content.kind !== "task")
    return `cannot send the section '${key}': its size (${size}) is more than a node accepts`;
  const name = content.serviceName;
  return `cannot send the tasks of ${name}: their size (${size}) is more than a node accepts. Deploy a smaller specification, or run \`davit service rm ${name}\``;
}
