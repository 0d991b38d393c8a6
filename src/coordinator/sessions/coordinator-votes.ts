// Records which nodes accept or refuse this coordinator, and acts on the majority decision (see
// core/lease/acceptance.ts). A node refuses if it has already accepted another coordinator. If most nodes refuse, this
// coordinator exits. While the vote is undecided, the coordinator keeps no session with a node open, so nothing is
// sent, replaced or deleted based on possibly stale data.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import { type Acceptance, type CoordinatorPause, type NodeVote, evaluateAcceptance } from "#core/lease/acceptance.ts";
import { STATE_BACKUPS_FOLDER } from "#core/model/cluster/state-backup.ts";
import type { Log } from "#ports/log.ts";
import { STATE_DIR } from "#ssh/base/paths.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import { nodeEvent } from "./report-batcher.ts";

/**
 * The files that must be deleted on a node so that its agent can switch to another coordinator. "epoch.json" records
 * the accepted coordinator, but deleting it is not enough. The stored assignments ("work.json"), routes and state
 * backups may have higher revisions, and the agent would then discard the new coordinator's data as outdated.
 */
export const COORDINATOR_STATE_FILES = ["epoch.json", "work.json", "routes.json", STATE_BACKUPS_FOLDER] as const;

export type CoordinatorVotesInput = {
  readonly queue: CommitQueue;
  readonly log: Log;
  readonly onFatalError: (error: DavitError) => void;
  readonly hasStandby: () => boolean;
  /** Closes all sessions. */
  readonly pause: (reason: string) => void;
  /** Reconnects to all nodes immediately. */
  readonly resume: () => void;
};

export class CoordinatorVotes {
  readonly #input: CoordinatorVotesInput;
  readonly #votes = new Map<NodeId, NodeVote>();
  #acceptance: Acceptance = { verdict: "accepted", acceptingCount: 0, refusingNodeNames: [], voterCount: 0 };

  constructor(input: CoordinatorVotesInput) {
    this.#input = input;
  }

  /** The reason why no session may stay open now, or undefined if sessions are allowed. */
  get pauseReason(): string | undefined {
    const { verdict, acceptingCount, refusingNodeNames, voterCount } = this.#acceptance;
    if (verdict === "accepted") return undefined;
    return `the coordinator changes nothing until most nodes accept it (${acceptingCount} of ${voterCount} do; refused by ${refusingNodeNames.join(", ")}). Containers keep running`;
  }

  /** If the node refuses this coordinator, returns a message with the command that fixes it. */
  refusalReasonOf(id: NodeId): string | undefined {
    const node = this.#input.queue.state.node.get(id);
    const vote = this.#votes.get(id) ?? "accepts";
    if (node === undefined || vote === "accepts") return undefined;
    return isEdgeNode(node) && vote === "refusesWithoutProof"
      ? describeUnprovenRefusal(node.name)
      : describeRefusal(node.name);
  }

  /** Returns why the coordinator is paused and whether this node accepts it. Undefined if there is no pause. */
  coordinatorPauseOf(id: NodeId): CoordinatorPause | undefined {
    const reason = this.pauseReason;
    return reason === undefined ? undefined : { reason, isAcceptedByNode: this.#votes.get(id) === "accepts" };
  }

  recordAcceptance(id: NodeId): void {
    this.#votes.set(id, "accepts");
    this.recountIfUndecided();
  }

  /**
   * Records a node's refusal. `message` is the agent's reason. With a standby, the refusal counts only if the node
   * proves that another coordinator exists. Otherwise an attacker with root on some nodes could stop both coordinators.
   * An edge node always needs proof, and its refusal concerns only itself.
   */
  recordRefusal(id: NodeId, message: string, hasProof: boolean): void {
    const { queue, log, hasStandby } = this.#input;
    const isEdge = isEdgeNode(queue.state.node.get(id));
    const needsProof = isEdge || hasStandby();
    const vote = hasProof || !needsProof ? "refuses" : "refusesWithoutProof";
    if (this.#votes.get(id) === vote) return;
    this.#votes.set(id, vote);
    const node = queue.state.node.get(id)?.name ?? id;
    log.warn(`${node} refuses this coordinator`, { reason: message });
    if (vote === "refuses" && !isEdge) this.#evaluate();
    else this.recountIfUndecided();
    if (this.#acceptance.verdict === "refused") return;
    const event = nodeEvent(queue.state, id, "node.refused", this.refusalReasonOf(id) ?? describeRefusal(node));
    queue
      .commit(() => ({ changes: [], events: [event], result: undefined }))
      .catch((error: unknown) => log.error("cannot save the node.refused event", { node, reason: reasonOf(error) }));
  }

  /**
   * Counts the votes again if the result is undecided. Call this when nodes have changed. After the majority has
   * accepted this coordinator, only a new refusal can change the result. Removing a node does not change the result,
   * because a removal is no sign that the coordinator's data is stale.
   */
  recountIfUndecided(): void {
    if (this.#acceptance.verdict === "undecided") this.#evaluate();
  }

  #evaluate(): void {
    const { queue, log, onFatalError, pause, resume } = this.#input;
    const previousVerdict = this.#acceptance.verdict;
    if (previousVerdict === "refused") return;
    this.#acceptance = evaluateAcceptance([...queue.state.node.values()], this.#votes);
    if (this.#acceptance.verdict === previousVerdict) return;
    const reason = this.pauseReason;
    if (reason === undefined) {
      log.info("most nodes accept this coordinator");
      return resume();
    }
    pause(reason);
    if (this.#acceptance.verdict === "refused") onFatalError(refusedByMajorityError(this.#acceptance));
    else log.warn(reason);
  }
}

function describeRefusal(name: string): string {
  const command = `\`cd ${STATE_DIR} && rm -rf ${COORDINATOR_STATE_FILES.join(" ")} && systemctl restart davit-agent\``;
  return `refuses this coordinator, because it has accepted another coordinator. To keep this coordinator, stop the other (on its host: \`systemctl disable --now davit\`), then run as root on ${name}: ${command}`;
}

function describeUnprovenRefusal(name: string): string {
  return `refuses this coordinator, but cannot prove that it has accepted another one. Its files may be damaged, or somebody else may control it. To shut it out, run \`davit node rm --force ${name}\``;
}

function refusedByMajorityError({ refusingNodeNames, voterCount }: Acceptance): DavitError {
  return new DavitError(
    "forked_history",
    `the cluster refuses this coordinator, because its data is old: ${refusingNodeNames.length} of ${voterCount} nodes (${refusingNodeNames.join(", ")}) have accepted another coordinator`,
    {
      hint: "a coordinator with newer data has run this cluster: use that one. If its data is lost for good, run `davit restore` here: it shows what the nodes run, and makes them accept this coordinator's data",
    },
  );
}
