// Talks to the agents that are or could be the witness. It asks the present witness every two seconds, over a stream
// that stays open. It tries the other nodes now and then, and all the time while the pair needs a new witness.

import { clusterOf } from "../../core/facts/nodes.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import { type PairRow, type Vote, WITNESS_WAIT_MS } from "../../core/pair/row.ts";
import type { PairCause } from "../../core/pair/status.ts";
import type { StoredVote, VoteAction } from "../../core/pair/vote-box.ts";
import type { Reach } from "../../core/pair/witness-choice.ts";
import type { AgentFrame, Challenge, CoordinatorFrame } from "../../core/protocol/frames.ts";
import { signersOf } from "../keys/trust.ts";
import { Channel, Exchange } from "./channel.ts";
import type { PairContext } from "./context.ts";

/** Well below the time after which an agent closes a silent stream. */
const CHECK_MS = 2_000;
/** Each try of another node is an SSH login. It only serves to warn of a firewall. */
const IDLE_CHECK_MS = 300_000;
/** For an agent that is too old, or that could not write a vote. */
const UNFIT_MS = 30_000;
const ANSWER_TIMEOUT_MS = 3_000;
/** A large cluster needs no more candidates than this. */
const MAX_NODES = 20;

/** Returns the delay before a member asks the witness again. Each try costs synced writes, and a refusal rarely changes. */
export function retryDelayMs(failure: PairCause | undefined): number {
  return failure?.kind === "vote_refused" ? 3_000 : 500;
}

type Link = {
  readonly channel: Channel<CoordinatorFrame, AgentFrame>;
  token: string;
  result: "unknown" | "answers" | "unfit" | "failed";
  /** When the last check began, and when the node last answered or was first tried. */
  checkedMs: number;
  answeredMs: number;
  isChecking: boolean;
};

export class Witnesses {
  readonly #context: PairContext;
  readonly #links = new Map<NodeId, Link>();
  /** The newest vote that was found to be given away or unknown. */
  #spentVoteId: string | undefined;

  constructor(context: PairContext) {
    this.#context = context;
  }

  get reach(): Reach {
    const { own, time } = this.#context;
    const links = [...this.#links].toSorted(([a], [b]) => (own.nameOf(a) < own.nameOf(b) ? -1 : 1));
    const idsOf = (matches: (link: Link) => boolean): NodeId[] =>
      links.flatMap(([id, link]) => (matches(link) ? id : []));
    const isRecent = ({ answeredMs }: Link): boolean => time.nowMs - answeredMs < WITNESS_WAIT_MS;
    return {
      witnesses: idsOf((link) => link.result === "answers" && isRecent(link)),
      lost: idsOf((link) => !isRecent(link)).filter((id) => own.head.row?.votes.some(({ witness }) => witness === id)),
      unreached: idsOf(({ result }) => result === "failed"),
    };
  }

  isSpent(vote: Vote | undefined): boolean {
    return vote !== undefined && vote.id === this.#spentVoteId;
  }

  /** Starts the checks that are due. With `needsWitness`, all third nodes are checked as often as the witness. */
  tick(row: PairRow, needsWitness: boolean): void {
    const { own, time, identity } = this.#context;
    const witnesses = row.votes.map(({ witness }) => witness);
    const nodes = [...own.state.node.values()].slice(0, MAX_NODES).map(({ id }) => id);
    const ids = new Set([...witnesses, row.preferredWitness ?? [], row.primary, row.standby, ...nodes].flat());
    for (const id of this.#links.keys()) if (!ids.has(id)) this.#forget(id);
    for (const id of ids) {
      const isMember = id === row.primary || id === row.standby;
      // The standby cannot check a vote on the primary's disk, and the primary needs no connection for it.
      const vote = isMember && id !== identity.node ? undefined : row.votes.findLast(({ witness }) => witness === id);
      const link = this.#linkTo(id);
      const isWatched = vote !== undefined || (needsWitness && !isMember);
      const isUrgent = link.result === "failed" || link.result === "unfit";
      const everyMs = isWatched && link.result !== "unfit" ? CHECK_MS : isUrgent ? UNFIT_MS : IDLE_CHECK_MS;
      if (!link.isChecking && time.nowMs - link.checkedMs >= everyMs) void this.#check(id, link, vote, isWatched);
    }
  }

  /** Creates a vote. A node that fails to is no candidate for a while. */
  async create(witness: NodeId): Promise<Vote> {
    try {
      const vote = await this.#run(witness, { kind: "create" });
      if (typeof vote?.id !== "string") throw new DavitError("unavailable", "the witness has created no vote");
      return { id: vote.id, witness };
    } catch (error) {
      this.#linkTo(witness).result = "unfit";
      throw error;
    }
  }

  /**
   * Asks for these votes, in the row's order, so that two members never get one each. Resolves with undefined if this
   * member has them all, and otherwise with the reason.
   */
  async take(votes: readonly Vote[]): Promise<PairCause | undefined> {
    const member = this.#context.identity.node;
    for (const { id, witness } of votes) {
      try {
        const vote = await this.#run(witness, { kind: "take", id, member });
        this.#spentVoteId = id;
        if (vote?.holder !== member) return { kind: "vote_refused" };
      } catch (error) {
        return { kind: "vote_unreachable", detail: reasonOf(error) };
      }
    }
    return undefined;
  }

  stop(): void {
    for (const id of this.#links.keys()) this.#forget(id);
  }

  async #check(id: NodeId, link: Link, vote: Vote | undefined, isWatched: boolean): Promise<void> {
    link.isChecking = true;
    link.checkedMs = this.#context.time.nowMs;
    try {
      const action = { kind: "check", id: vote?.id ?? "" } as const;
      const found = await (vote === undefined ? this.#ask(id, action) : this.#run(id, action));
      if (vote !== undefined && (found === undefined || found.holder !== undefined)) this.#spentVoteId = vote.id;
      link.result = "answers";
      link.answeredMs = this.#context.time.nowMs;
    } catch (error) {
      link.result = error instanceof DavitError && error.code === "not_supported" ? "unfit" : "failed";
    }
    link.isChecking = false;
    if (!isWatched) link.channel.disconnect("checked");
  }

  #run(witness: NodeId, action: VoteAction): Promise<StoredVote | undefined> {
    const { own, identity } = this.#context;
    return witness === identity.node ? own.votes.run(action) : this.#ask(witness, action);
  }

  async #ask(id: NodeId, action: VoteAction): Promise<StoredVote | undefined> {
    const link = this.#linkTo(id);
    const reply = await link.channel.call(
      (seq) => ({ type: "voteRequest", seq, token: link.token, action }),
      ANSWER_TIMEOUT_MS,
    );
    if (reply.type === "vote") return reply.vote;
    link.channel.disconnect("unexpected answer");
    throw new DavitError("unavailable", reply.type === "refuse" ? reply.message : `the agent sent ${reply.type}`);
  }

  #linkTo(id: NodeId): Link {
    const link: Link = this.#links.get(id) ?? {
      channel: new Channel(() => this.#connect(id, link)),
      token: "",
      result: "unknown",
      checkedMs: -Infinity,
      answeredMs: this.#context.time.nowMs,
      isChecking: false,
    };
    this.#links.set(id, link);
    return link;
  }

  #forget(id: NodeId): void {
    this.#links.get(id)?.channel.end("no longer needed");
    this.#links.delete(id);
  }

  async #connect(id: NodeId, link: Link): Promise<Exchange<CoordinatorFrame, AgentFrame>> {
    const { own, network, clock } = this.#context;
    const node = own.nodeOf(id);
    const exchange = new Exchange(await network.dialAgent(node, own.state), clock);
    try {
      const challenge = (await exchange.next(({ type }) => type === "challenge", ANSWER_TIMEOUT_MS)) as Challenge;
      if (challenge.canWitness !== true)
        throw new DavitError("not_supported", `the agent of ${node.name} is too old to be a witness`);
      const { signerFor } = signersOf(
        () => own.state,
        (keys) => network.signerOf(keys),
      );
      const iat = Math.floor(clock.nowMs() / 1_000);
      // The agent checks the challenge instead of the expiry.
      const claims = { iss: clusterOf(own.state).id, sub: "coordinator", aud: id, scope: "agent:vote", iat, exp: iat };
      link.token = await signerFor(challenge.knownKeys).sign({ ...claims, challenge: challenge.nonce });
      return exchange;
    } catch (error) {
      exchange.close(reasonOf(error));
      throw error;
    }
  }
}
