// Connects to the agents that are or could be the witness: the node whose vote decides whether the primary or the
// standby may continue alone. Checks the current witness every two seconds, over a stream that stays open. Checks the
// other nodes rarely, unless a new witness is needed. A vote is a single-use token that is stored on the witness. The
// coordinator that takes it first may continue alone.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { type PairRecord, type Vote, WITNESS_TIMEOUT_MS } from "#core/pair/pair-record.ts";
import type { PairProblemCause } from "#core/pair/status.ts";
import type { StoredVote, VoteAction } from "#core/pair/vote-store.ts";
import type { NodeReachability } from "#core/pair/witness-choice.ts";
import type { AgentFrame, Challenge, CoordinatorFrame } from "#core/protocol/frames.ts";
import { createSigners } from "../keys/trust.ts";
import { Channel, BufferedStream } from "./channel.ts";
import type { PairContext } from "./context.ts";

/** The time between checks of the witness. It is well below the time after which an agent closes a silent stream. */
const WITNESS_CHECK_INTERVAL_MS = 2_000;
/**
 * The time between checks of a node that is not the witness. These checks are rare, because each costs an SSH login and
 * only detects a blocking firewall.
 */
const IDLE_CHECK_INTERVAL_MS = 300_000;
/**
 * The time between checks of an agent that is too old or could not write a vote. The same time applies to a node that
 * stays unreachable, unless that node is the witness or a new witness is needed.
 */
const FAILED_CHECK_INTERVAL_MS = 30_000;
const ANSWER_TIMEOUT_MS = 3_000;
/** A large cluster needs no more candidates than this. */
const MAX_WITNESS_CANDIDATES = 20;

/** Returns the delay before the next vote request. Each request costs an fsync, and a refusal rarely changes. */
export function retryDelayMs(failure: PairProblemCause | undefined): number {
  return failure?.kind === "vote_refused" || failure?.kind === "primary_unreachable" ? 3_000 : 500;
}

type AgentLink = {
  readonly channel: Channel<CoordinatorFrame, AgentFrame>;
  token: string;
  lastCheckResult: "unknown" | "ok" | "ineligible" | "failed";
  /** Until the node first responds, `lastResponseAtMs` is the time at which the link was created. */
  lastCheckAtMs: number;
  lastResponseAtMs: number;
  /** The checks that have failed since the last answer. */
  failureCount: number;
  /** Whether a coordinator was connected to the node at the time of its last answer. */
  hasCoordinator: boolean;
  isChecking: boolean;
};

/** A node often fails one check because it is booting, so the first checks after a failure come quickly. */
function checkIntervalMs({ lastCheckResult, failureCount }: AgentLink, isWatched: boolean): number {
  if (lastCheckResult === "ineligible") return FAILED_CHECK_INTERVAL_MS;
  if (isWatched) return WITNESS_CHECK_INTERVAL_MS;
  if (lastCheckResult !== "failed") return IDLE_CHECK_INTERVAL_MS;
  return Math.min(WITNESS_CHECK_INTERVAL_MS * failureCount, FAILED_CHECK_INTERVAL_MS);
}

export class WitnessClient {
  readonly #context: PairContext;
  readonly #links = new Map<NodeId, AgentLink>();
  /** The newest vote that cannot be requested, because the witness has already granted the vote or does not know it. */
  #unavailableVoteId: string | undefined;

  constructor(context: PairContext) {
    this.#context = context;
  }

  get reachability(): NodeReachability {
    const { localData, runningTime } = this.#context;
    const links = [...this.#links].toSorted(([a], [b]) => (localData.nameOf(a) < localData.nameOf(b) ? -1 : 1));
    const idsOf = (matches: (link: AgentLink) => boolean): NodeId[] =>
      links.flatMap(([id, link]) => (matches(link) ? id : []));
    const hasRespondedRecently = ({ lastResponseAtMs }: AgentLink): boolean =>
      runningTime.nowMs - lastResponseAtMs < WITNESS_TIMEOUT_MS;
    return {
      witnesses: idsOf((link) => link.lastCheckResult === "ok" && hasRespondedRecently(link)),
      lost: idsOf((link) => !hasRespondedRecently(link)).filter((id) =>
        localData.head.row?.votes.some(({ witness }) => witness === id),
      ),
      unreached: idsOf(({ lastCheckResult }) => lastCheckResult === "failed"),
    };
  }

  isVoteUnavailable(vote: Vote | undefined): boolean {
    return vote !== undefined && vote.id === this.#unavailableVoteId;
  }

  /** Starts the checks that are due. With `needsWitness`, all candidates are checked as often as the witness. */
  tick(pairRecord: PairRecord, needsWitness: boolean): void {
    const { localData, runningTime, identity } = this.#context;
    const witnesses = pairRecord.votes.map(({ witness }) => witness);
    const nodes = mainSiteNodes(localData.state)
      .slice(0, MAX_WITNESS_CANDIDATES)
      .map(({ id }) => id);
    const ids = new Set(
      [...witnesses, pairRecord.preferredWitness ?? [], pairRecord.primary, pairRecord.standby, ...nodes].flat(),
    );
    for (const id of this.#links.keys()) if (!ids.has(id)) this.#removeLink(id);
    for (const id of ids) {
      const isPairMember = id === pairRecord.primary || id === pairRecord.standby;
      // Skip a vote that is stored on the primary's own disk. The primary checks it without a connection.
      const vote =
        isPairMember && id !== identity.node ? undefined : pairRecord.votes.findLast(({ witness }) => witness === id);
      const link = this.#linkTo(id);
      const isWatched = vote !== undefined || (needsWitness && !isPairMember);
      if (!link.isChecking && runningTime.nowMs - link.lastCheckAtMs >= checkIntervalMs(link, isWatched))
        void this.#check(id, link, vote, isWatched);
    }
  }

  /** Creates a vote on the witness. If that fails, the node is not a witness candidate for a while. */
  async createVote(witness: NodeId): Promise<Vote> {
    try {
      const vote = await this.#runVoteAction(witness, { kind: "create" });
      if (typeof vote?.id !== "string") throw new DavitError("unavailable", "the witness has created no vote");
      return { id: vote.id, witness };
    } catch (error) {
      this.#linkTo(witness).lastCheckResult = "ineligible";
      throw error;
    }
  }

  /**
   * Requests the votes in the order of `PairRecord.votes`, so that the primary and the standby never get one each.
   * Resolves with undefined if this coordinator was granted all of them, and otherwise with the cause of the failure.
   */
  async acquireVotes(votes: readonly Vote[]): Promise<PairProblemCause | undefined> {
    const member = this.#context.identity.node;
    for (const { id, witness } of votes) {
      try {
        const vote = await this.#runVoteAction(witness, { kind: "take", id, member });
        this.#unavailableVoteId = id;
        if (vote?.holder === member) continue;
        const isOtherWorking = witness !== member && this.#linkTo(witness).hasCoordinator;
        return { kind: isOtherWorking ? "primary_unreachable" : "vote_refused" };
      } catch (error) {
        return { kind: "vote_unreachable", detail: reasonOf(error) };
      }
    }
    return undefined;
  }

  stop(): void {
    for (const id of this.#links.keys()) this.#removeLink(id);
  }

  async #check(id: NodeId, link: AgentLink, vote: Vote | undefined, isWatched: boolean): Promise<void> {
    link.isChecking = true;
    link.lastCheckAtMs = this.#context.runningTime.nowMs;
    try {
      const action = { kind: "check", id: vote?.id ?? "" } as const;
      const storedVote = await (vote === undefined
        ? this.#sendVoteRequest(id, action)
        : this.#runVoteAction(id, action));
      if (vote !== undefined && (storedVote === undefined || storedVote.holder !== undefined))
        this.#unavailableVoteId = vote.id;
      link.lastCheckResult = "ok";
      link.lastResponseAtMs = this.#context.runningTime.nowMs;
    } catch (error) {
      link.lastCheckResult = error instanceof DavitError && error.code === "not_supported" ? "ineligible" : "failed";
    }
    link.failureCount = link.lastCheckResult === "failed" ? link.failureCount + 1 : 0;
    link.isChecking = false;
    if (!isWatched) link.channel.disconnect("checked");
  }

  #runVoteAction(witness: NodeId, action: VoteAction): Promise<StoredVote | undefined> {
    const { localData, identity } = this.#context;
    return witness === identity.node ? localData.votes.run(action) : this.#sendVoteRequest(witness, action);
  }

  async #sendVoteRequest(id: NodeId, action: VoteAction): Promise<StoredVote | undefined> {
    const link = this.#linkTo(id);
    const reply = await link.channel.call(
      (seq) => ({ type: "voteRequest", seq, token: link.token, action }),
      ANSWER_TIMEOUT_MS,
    );
    link.hasCoordinator = reply.type === "vote" && reply.hasCoordinator === true;
    if (reply.type === "vote") return reply.vote;
    link.channel.disconnect("unexpected answer");
    throw new DavitError("unavailable", reply.type === "refuse" ? reply.message : `the agent sent ${reply.type}`);
  }

  #linkTo(id: NodeId): AgentLink {
    const link: AgentLink = this.#links.get(id) ?? {
      channel: new Channel(() => this.#connect(id, link)),
      token: "",
      lastCheckResult: "unknown",
      lastCheckAtMs: -Infinity,
      lastResponseAtMs: this.#context.runningTime.nowMs,
      failureCount: 0,
      hasCoordinator: false,
      isChecking: false,
    };
    this.#links.set(id, link);
    return link;
  }

  #removeLink(id: NodeId): void {
    this.#links.get(id)?.channel.end("no longer needed");
    this.#links.delete(id);
  }

  async #connect(id: NodeId, link: AgentLink): Promise<BufferedStream<CoordinatorFrame, AgentFrame>> {
    const { localData, network, clock } = this.#context;
    const node = localData.nodeOf(id);
    const exchange = new BufferedStream(await network.dialAgent(node, localData.state), clock);
    try {
      const challenge = (await exchange.next(({ type }) => type === "challenge", ANSWER_TIMEOUT_MS)) as Challenge;
      if (challenge.canWitness !== true)
        throw new DavitError("not_supported", `the agent of ${node.name} is too old to be a witness`);
      const { signerFor } = createSigners(
        () => localData.state,
        (keys) => network.signerOf(keys),
      );
      const iat = Math.floor(clock.nowMs() / 1_000);
      // The agent checks the challenge instead of the expiry.
      const claims = {
        iss: clusterOf(localData.state).id,
        sub: "coordinator",
        aud: id,
        scope: "agent:vote",
        iat,
        exp: iat,
      };
      link.token = await signerFor(challenge.trustedKeyIds).sign({ ...claims, challenge: challenge.nonce });
      return exchange;
    } catch (error) {
      exchange.close(reasonOf(error));
      throw error;
    }
  }
}
