// Records which nodes accept or refuse this coordinator, and acts on the majority decision (see
// core/lease/acceptance.ts). A refused coordinator exits. While the result is undecided, it keeps no session open. No
// node is then ready, so nothing is sent, replaced or deleted based on possibly stale data.

import { type Acceptance, type Answer, judgeAcceptance } from "../../core/lease/acceptance.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import { STATE_COPIES } from "../../core/model/state-copy.ts";
import type { Log } from "../../ports/log.ts";
import { STATE_DIR } from "../../ssh/paths.ts";
import type { CommitQueue } from "../commit-queue.ts";
import { nodeEvent } from "./observations.ts";

/**
 * The files that an agent must delete to switch to another coordinator. The epoch alone is not enough: stored
 * assignments, routes and state backups may have higher revisions than this coordinator's, which would then be
 * discarded as outdated.
 */
export const FILES_OF_COORDINATOR = ["epoch.json", "work.json", "routes.json", STATE_COPIES] as const;

export type NodeAnswersInput = {
  readonly queue: CommitQueue;
  readonly log: Log;
  readonly fatal: (error: DavitError) => void;
  /** Closes all sessions. */
  readonly pause: (reason: string) => void;
  /** Reconnects to all nodes immediately. */
  readonly resume: () => void;
};

export class NodeAnswers {
  readonly #input: NodeAnswersInput;
  readonly #answers = new Map<NodeId, Answer>();
  #acceptance: Acceptance = { verdict: "accepted", accepting: 0, refusing: [], counted: 0 };

  constructor(input: NodeAnswersInput) {
    this.#input = input;
  }

  /** The reason why no session may stay open now, or undefined if sessions are allowed. */
  get pauseReason(): string | undefined {
    const { verdict, accepting, refusing, counted } = this.#acceptance;
    if (verdict === "accepted") return undefined;
    return `the coordinator changes nothing until most nodes accept it (${accepting} of ${counted} do; refused by ${refusing.join(", ")}). Containers keep running`;
  }

  /** If the node refuses this coordinator, returns a message with the command that fixes it. */
  refusalOf(id: NodeId): string | undefined {
    const node = this.#input.queue.state.node.get(id);
    return node !== undefined && this.#answers.get(id) === "refuses" ? describeRefusal(node.name) : undefined;
  }

  accepted(id: NodeId): void {
    this.#answers.set(id, "accepts");
    this.recount();
  }

  /** Records a node's refusal. `message` is the agent's reason. */
  refused(id: NodeId, message: string): void {
    if (this.#answers.get(id) === "refuses") return;
    this.#answers.set(id, "refuses");
    const { queue, log } = this.#input;
    const node = queue.state.node.get(id)?.name ?? id;
    log.warn(`${node} refuses this coordinator`, { reason: message });
    this.#judge();
    if (this.#acceptance.verdict === "refused") return;
    const event = nodeEvent(queue.state, id, "node.refused", describeRefusal(node));
    queue
      .commit(() => ({ changes: [], events: [event], result: undefined }))
      .catch((error: unknown) => log.error("cannot save the event of a refusal", { node, reason: reasonOf(error) }));
  }

  /**
   * Recounts an undecided vote. Call it when nodes have changed. Only a new refusal can overturn an acceptance, because
   * removing a node says nothing about the coordinator's data.
   */
  recount(): void {
    if (this.#acceptance.verdict === "undecided") this.#judge();
  }

  #judge(): void {
    const { queue, log, fatal, pause, resume } = this.#input;
    const before = this.#acceptance.verdict;
    if (before === "refused") return;
    this.#acceptance = judgeAcceptance([...queue.state.node.values()], this.#answers);
    if (this.#acceptance.verdict === before) return;
    const reason = this.pauseReason;
    if (reason === undefined) {
      log.info("most nodes accept this coordinator");
      return resume();
    }
    pause(reason);
    if (this.#acceptance.verdict === "refused") fatal(refusedByMost(this.#acceptance));
    else log.warn(reason);
  }
}

function describeRefusal(name: string): string {
  const command = `cd ${STATE_DIR} && rm -rf ${FILES_OF_COORDINATOR.join(" ")} && systemctl restart davit-agent`;
  return `refuses this coordinator, because it has followed another one. To keep this one, stop the other (on its host: systemctl disable --now davit), then run as root on ${name}: ${command}`;
}

function refusedByMost({ refusing, counted }: Acceptance): DavitError {
  return new DavitError(
    "forked_history",
    `the cluster refuses this coordinator, because its data is old: ${refusing.length} of ${counted} nodes (${refusing.join(", ")}) have followed another one`,
    {
      wayOut:
        "a coordinator with newer data has run this cluster: use that one. If its data is lost for good, run davit restore here: it shows what the nodes run, and makes them accept this data",
    },
  );
}
