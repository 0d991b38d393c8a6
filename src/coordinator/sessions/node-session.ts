// Runs one session with one agent. The session starts with a handshake of three frames: `challenge`, `open` and
// `welcome`. The session then answers each heartbeat by renewing the node's lease (its time-limited right to run its
// tasks). It also sends the node its assignments (tasks to run) and routes (network configuration). The agent's reports
// are passed to the `SessionEvents` callbacks.

import { hasLostAttempt } from "#core/assignments/merge-status.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId, ServiceId, TaskId } from "#core/base/ids.ts";
import { jsonBytes } from "#core/base/sizes.ts";
import { isEdgeNode, leaseMsOf } from "#core/facts/nodes/sites.ts";
import { isOutdated } from "#core/model/features.ts";
import { EDGE_OVERDUE_MS, type EpochHistory } from "#core/model/nodes/lease.ts";
import type { Node, TaskStatus } from "#core/model/records.ts";
import type { AppliedGenerations } from "#core/model/world.ts";
import {
  type AgentFrame,
  type ActivityFrame,
  type AssignmentsFrame,
  type Challenge,
  type RoutesFrame,
  CONFIG_PART_CHARS,
  type NodeMetricsFrame,
  type TaskStatusFrame,
  HANDSHAKE_VERSION,
  type ConfigRequest,
  type Welcome,
} from "#core/protocol/frames.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { ControlStream } from "#ports/node-session.ts";
import type { ConfirmPrimary } from "#ports/pair.ts";
import type { AssignmentSections } from "../documents/assignment-documents.ts";
import { AssignmentSender } from "../documents/assignment-sender.ts";
import { type RoutesSnapshot, RoutesSender } from "../documents/routes-sender.ts";
import type { RoutesUpdateCache } from "../documents/routes-updates.ts";
import { HandshakeReader } from "./handshake-reader.ts";

/** An edge node gets the time to receive an update at 32 kbit/s. */
const SLOWEST_BYTES_PER_MS = 4;

/** The callbacks through which a session reports to its owner. */
export interface SessionEvents {
  /** Returns the duration of the lease to grant. */
  onHeartbeat(id: NodeId): number;
  /**
   * Called when the node has connected. No further event for this node follows until the promise resolves. If the
   * promise rejects, the handshake fails.
   */
  onWelcome(id: NodeId, welcome: Pick<Welcome, "node" | "tasks">): Promise<void>;
  onTaskStatuses(id: NodeId, frame: TaskStatusFrame): void;
  onNodeReport(id: NodeId, facts: Welcome["node"]): void;
  onMetrics(id: NodeId, frame: NodeMetricsFrame): void;
  onActivity(id: NodeId, frame: ActivityFrame): void;
  onProgress(id: NodeId, progress: Partial<AppliedGenerations>): void;
  /** Called with true when the node's host begins to shut down. Called with false each time the agent connects. */
  onShuttingDown(id: NodeId, isShuttingDown: boolean): void;
  onClosed(session: NodeSession, reason: string): void;
  /**
   * Called when the agent refuses this coordinator because the agent has accepted another coordinator. `hasProof` is
   * true if the agent has shown a valid token of that other coordinator.
   */
  onRefused(id: NodeId, message: string, hasProof: boolean): void;
}

/** Creates and checks the two tokens of a handshake. */
export interface SessionTrust {
  /**
   * Creates the coordinator's token for one node. It contains the agent's challenge and is signed with the newest key
   * that the agent trusts.
   */
  sessionToken(node: Node, challenge: string, trustedKeyIds: readonly string[] | undefined): Promise<string>;
  /** Rejects with `unauthenticated` unless the node's key signed this challenge. */
  checkWelcome(node: Node, token: string, challenge: string): Promise<void>;
  /**
   * Resolves with the nonce of the epoch (one run of a coordinator) that issued the token. Resolves with undefined
   * unless the cluster's key signed the token to open a session with this node.
   */
  epochNonceOf(node: Node, token: string): Promise<string | undefined>;
  /** Returns the public keys (JWK texts) that agents must trust from now on. */
  issuerKeys(): readonly string[];
}

export type SessionContext = {
  readonly clock: Clock;
  readonly log: Log;
  readonly trust: SessionTrust;
  readonly confirmPrimary?: ConfirmPrimary | undefined;
  readonly epochHistory: EpochHistory;
  readonly events: SessionEvents;
  /** Returns a new random nonce for the agent to sign. */
  readonly newNonce: () => string;
  /** Returns the images that the stored service versions refer to. Nodes must keep them. */
  readonly imagesToKeep: () => readonly string[];
  /** Returns a config's content as Base64, if the node's assignments need it. */
  readonly configOf: (id: NodeId, config: string) => string | undefined;
  readonly isSentAsBlob?: (id: NodeId, config: string) => boolean;
  /** Returns the node's current assignments and their revision. */
  readonly assignmentsOf: (id: NodeId) => { readonly revision: number; readonly sections: AssignmentSections };
  /** Returns the last reported status of a task. */
  readonly statusOf: (taskId: TaskId) => TaskStatus | undefined;
  /** Returns the current routes, which are the same for all nodes of a site. */
  readonly routes: (node: Node) => RoutesSnapshot;
  readonly routesUpdateCache: RoutesUpdateCache;
  /** Called when the agent has received the last routes update. The owner should then call `sendRoutes` soon. */
  readonly onReadyForRoutes: (session: NodeSession) => void;
  readonly onPause: (id: NodeId, remainingMs: number) => void;
};

export class NodeSession {
  readonly node: Node;
  readonly #stream: ControlStream;
  readonly #context: SessionContext;
  #assignments: AssignmentSender | undefined;
  #routes: RoutesSender | undefined;
  #closeReason: string | undefined;
  #hasChangedAssignments = false;
  /** When an edge node must have confirmed the updates that were sent to it. */
  #answerDueAtMs: number | undefined;

  private constructor(node: Node, stream: ControlStream, context: SessionContext) {
    this.node = node;
    this.#stream = stream;
    this.#context = context;
  }

  /**
   * Opens a session on a new stream. Closes the stream if the handshake fails. The result may be closed already.
   * `awaitOwnStep` is given each step for which the agent waits. `awaitTurn` may delay or reject the answer to the
   * agent's challenge, with which the agent gives up its previous session.
   */
  static async open(
    node: Node,
    stream: ControlStream,
    context: SessionContext,
    awaitOwnStep = (step: Promise<void>): Promise<void> => step,
    awaitTurn = (): Promise<void> => Promise.resolve(),
  ): Promise<NodeSession> {
    const session = new NodeSession(node, stream, context);
    const reader = new HandshakeReader(stream, context.clock, leaseMsOf(node));
    try {
      const challenge = await reader.next("challenge");
      await awaitOwnStep(awaitTurn().then(() => session.#answerChallenge(challenge)));
      const welcome = await reader.next("welcome");
      session.#createSenders(welcome);
      await awaitOwnStep(session.#checkWelcome(welcome));
    } catch (error) {
      stream.close(reasonOf(error));
      if (reader.refusal?.code === "forked_history")
        context.events.onRefused(
          node.id,
          reasonOf(error),
          await session.#provesOtherEpoch(reader.refusal.otherCoordinatorToken),
        );
      throw error;
    }
    reader.forwardTo(
      (frame) => {
        session.#receive(frame);
        session.#updateAnswerDeadline();
      },
      (reason) => session.#markClosed(reason),
    );
    return session;
  }

  get closeReason(): string | undefined {
    return this.#closeReason;
  }

  async #provesOtherEpoch(proof: string | undefined): Promise<boolean> {
    const { trust, epochHistory } = this.#context;
    const nonce = proof === undefined ? undefined : await trust.epochNonceOf(this.node, proof);
    return nonce !== undefined && !epochHistory.some((epoch) => epoch.nonce === nonce);
  }

  /** The coordinator's own challenge, which the agent must sign in its `welcome` frame. */
  #nonce = "";

  async #answerChallenge(challenge: Challenge): Promise<void> {
    if (challenge.protocol !== HANDSHAKE_VERSION) throw incompatibleAgentError(this.node, challenge);
    if (challenge.nodeId !== this.node.id) {
      throw new DavitError(
        "unauthenticated",
        `cannot connect to ${this.node.name}: the agent at its address is node ${challenge.nodeId}`,
        {
          hint: `run \`davit node rm --force ${this.node.name}\`, then add the host again`,
        },
      );
    }
    const { epochHistory, trust, newNonce } = this.#context;
    this.#nonce = newNonce();
    const token = await trust.sessionToken(this.node, challenge.nonce, challenge.trustedKeyIds);
    this.#stream.send({
      type: "open",
      protocol: HANDSHAKE_VERSION,
      token,
      epochHistory,
      nonce: this.#nonce,
      issuerKeys: trust.issuerKeys(),
    });
  }

  #createSenders(welcome: Welcome): void {
    const { epochHistory, clock, log, assignmentsOf, statusOf, routes, routesUpdateCache, onReadyForRoutes, events } =
      this.#context;
    const epoch = epochHistory.at(-1)?.epoch ?? 0;
    // Only whole assignments bring the stored statuses, from which the agent learns the numbers that it has used.
    const hasLostAttempts = welcome.tasks.some((status) => hasLostAttempt(statusOf(status.id), status));
    this.#assignments = new AssignmentSender(
      {
        epoch,
        log: log.with({ node: this.node.name }),
        snapshot: () => assignmentsOf(this.node.id),
        statusOf,
        isStreamFull: () => this.#stream.hasPendingLargeFrame === true,
        send: (frame) => this.#sendUpdate(frame),
      },
      hasLostAttempts ? { assignmentHashes: {} } : welcome,
    );
    this.#routes = new RoutesSender(
      {
        epoch,
        snapshot: () => routes(this.node),
        updateCache: routesUpdateCache,
        // The containers of an outdated agent still need their routes, and it may not read the packed form.
        encoding: isOutdated(welcome.node) ? "whole" : "packed",
        onReady: () => onReadyForRoutes(this),
        bootMs: () => clock.bootMs(),
        send: (frame) => this.#sendUpdate(frame),
        onApplied: (routesApplied) => events.onProgress(this.node.id, { routesApplied }),
      },
      welcome.routes,
    );
  }

  #sendUpdate(frame: AssignmentsFrame | RoutesFrame): void {
    if (isEdgeNode(this.node)) {
      this.#answerDueAtMs ??= this.#context.clock.bootMs() + EDGE_OVERDUE_MS;
      this.#answerDueAtMs += jsonBytes(frame) / SLOWEST_BYTES_PER_MS;
    }
    this.#stream.send(frame);
  }

  /** Only a confirmation ends the wait. Other frames postpone the deadline: they also cross a link that works one way. */
  #updateAnswerDeadline(): void {
    if (this.#answerDueAtMs === undefined) return;
    const isWaiting = this.#assignments?.isInFlight === true || this.#routes?.isInFlight === true;
    const postponedMs = Math.max(this.#answerDueAtMs, this.#context.clock.bootMs() + EDGE_OVERDUE_MS);
    this.#answerDueAtMs = isWaiting ? postponedMs : undefined;
  }

  /** An agent confirms each update at once. So this shows a failed link long before an edge node's next heartbeat. */
  get isAnswerOverdue(): boolean {
    return this.#answerDueAtMs !== undefined && this.#context.clock.bootMs() >= this.#answerDueAtMs;
  }

  async #checkWelcome(welcome: Welcome): Promise<void> {
    const { events, trust } = this.#context;
    await trust.checkWelcome(this.node, welcome.token, this.#nonce);
    events.onShuttingDown(this.node.id, false);
    await events.onWelcome(this.node.id, welcome);
  }

  /** Dispatches a frame from the agent. */
  #receive(frame: AgentFrame): void {
    const { events } = this.#context;
    const { id } = this.node;
    switch (frame.type) {
      case "heartbeat":
        return this.#handleHeartbeat(frame.seq);
      case "taskStatus":
        return events.onTaskStatuses(id, frame);
      case "node":
        return events.onNodeReport(id, frame.node);
      case "metrics":
        return events.onMetrics(id, frame);
      case "activity":
        return events.onActivity(id, frame);
      case "pause":
        return this.#context.onPause(id, frame.remainingMs);
      case "shuttingDown":
        return events.onShuttingDown(id, true);
      case "applied":
        events.onProgress(id, {
          assignmentsApplied: frame.applied.generation,
          servicesAwaitingReload: frame.servicesAwaitingReload ?? [],
          servicesWithRejectedRoutes: frame.servicesWithRejectedRoutes ?? [],
          hasIngressFailed: frame.hasIngressFailed === true,
        });
        this.#assignments?.handleConfirmation(frame.received);
        return frame.routes === undefined ? undefined : this.#routes?.recordProgress(frame.routes);
      case "moreRoutes":
        return this.#routes?.sendNextPart();
      case "resync":
        return (frame.document === "routes" ? this.#routes : this.#assignments)?.resync();
      case "configRequest":
        return this.#sendConfigPart(frame);
      case "keptImagesRequest":
        return this.#stream.send({ type: "keptImages", images: this.#context.imagesToKeep() });
      case "refuse":
        return this.close(`the agent refused the connection: ${frame.message}`);
      case "challenge":
      case "welcome":
        return this.close(`the agent sent ${frame.type} twice`);
      default:
        return this.#context.log.warn("unknown frame ignored", {
          node: this.node.name,
          frame: String((frame as { type: unknown }).type),
        });
    }
  }

  /** Renews the lease only after confirming that this coordinator is still primary: a standby may have taken over. */
  #handleHeartbeat(seq: number): void {
    const { events, confirmPrimary } = this.#context;
    // The lease starts now, before the renewal is sent.
    const leaseMs = events.onHeartbeat(this.node.id);
    const confirmation = confirmPrimary?.();
    if (confirmation === undefined) return this.#renewLease(seq, leaseMs);
    confirmation.then(
      () => this.#renewLease(seq, leaseMs),
      (error: unknown) => this.close(reasonOf(error)),
    );
  }

  /**
   * Responds to a heartbeat with a lease renewal. The renewal's `assignmentsVersion` is the version of the assignments
   * that the agent must have.
   */
  #renewLease(seq: number, leaseMs: number): void {
    const { clock, epochHistory } = this.#context;
    const currentEpoch = epochHistory.at(-1);
    if (currentEpoch === undefined) return;
    // Otherwise the agent could renew the lease of a task that a commit has already taken from it.
    this.sendChangedAssignments();
    const assignmentsVersion = this.#assignments?.targetVersion;
    this.#stream.send({
      type: "leaseRenewal",
      seq,
      epoch: currentEpoch.epoch,
      nonce: currentEpoch.nonce,
      leaseMs,
      coordinatorTimeMs: clock.nowMs(),
      ...(assignmentsVersion === undefined ? {} : { assignmentsVersion }),
    });
  }

  /** Reports to a node that is shutting down how many of its tasks are still moving to other nodes. */
  sendMovingTaskCount(tasks: number): void {
    if (this.#closeReason === undefined) this.#stream.send({ type: "shutdownProgress", tasks });
  }

  sendRequested(serviceIds: readonly ServiceId[]): void {
    if (this.#closeReason === undefined) this.#stream.send({ type: "requested", serviceIds });
  }

  sendPause(remainingMs: number): void {
    if (this.#closeReason === undefined) this.#stream.send({ type: "pause", remainingMs });
  }

  /** Notes that a call of `sendChangedAssignments` is due. If a heartbeat arrives first, the session makes that call itself. */
  markAssignmentsChanged(): void {
    this.#hasChangedAssignments = true;
  }

  sendChangedAssignments(): void {
    if (this.#hasChangedAssignments) this.sendAssignments();
  }

  /** Sends the assignments that the agent does not have yet. */
  sendAssignments(): void {
    this.#hasChangedAssignments = false;
    if (this.#closeReason === undefined) this.#assignments?.sendChanges();
  }

  /** Error messages about assignments that cannot be sent to this node. */
  get assignmentProblems(): readonly string[] {
    return this.#assignments?.problems ?? [];
  }

  /** Sends the routes that the agent does not have yet, unless an update is still in flight. */
  sendRoutes(): void {
    if (this.#closeReason === undefined) this.#routes?.sendChanges();
  }

  /** Like `sendRoutes`, but the returned function sends the present routes later. It returns true if it has sent any. */
  prepareRoutes(): () => boolean {
    const snapshot = this.#routes?.snapshot();
    return () => this.#closeReason === undefined && this.#routes?.sendChanges(snapshot) === true;
  }

  /** How long the node has been behind in applying route updates. */
  get routesLagMs(): number {
    return this.#routes?.lagMs ?? 0;
  }

  #sendConfigPart({ configId, offset }: ConfigRequest): void {
    const text = this.#context.configOf(this.node.id, configId);
    if (text === undefined) return this.#stream.send({ type: "configUnavailable", configId });
    if (isEdgeNode(this.node) && this.#context.isSentAsBlob?.(this.node.id, configId) === true)
      return this.#stream.send({ type: "configUnavailable", configId, isSentAsBlob: true });
    const data = text.slice(offset, offset + CONFIG_PART_CHARS);
    this.#stream.send({ type: "config", configId, offset, length: text.length, data });
  }

  /** Closes the session. With `sendBye`, first sends the reason to the agent. */
  close(reason: string, sendBye = false): void {
    if (this.#closeReason !== undefined) return;
    if (sendBye) this.#stream.send({ type: "bye", message: reason });
    this.#markClosed(reason);
    this.#stream.close(reason);
  }

  #markClosed(reason: string): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#context.events.onClosed(this, reason);
  }
}

/**
 * Creates the error for an incompatible agent. The advice is part of the message, because a node's status has no
 * separate hint.
 */
function incompatibleAgentError({ name }: Node, { protocol, agentVersion }: Challenge): DavitError {
  const advice =
    protocol < HANDSHAKE_VERSION
      ? "is too old for this coordinator: run `davit upgrade`"
      : "is newer than this coordinator and does not work with it: run `davit upgrade` with the newest davit";
  return new DavitError("not_supported", `cannot connect to ${name}: its agent (version ${agentVersion}) ${advice}`);
}
