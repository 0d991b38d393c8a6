// Implements the agent's side of one session with a coordinator: the handshake, heartbeats and lease renewals, incoming
// assignments (what the node must run) and outgoing task statuses. The lease is the node's right to run its tasks. The
// epoch numbers the starts of the coordinator. State that outlives a session (lease, epoch, assignments) is in
// SharedSessionState. A newer session closes the older session.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { AssignmentsDelta } from "#core/model/assignments.ts";
import { type Epoch, heartbeatIntervalMsOf, LEASE_MS, scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { TaskStatus } from "#core/model/records.ts";
import {
  type AgentFrame,
  type CoordinatorFrame,
  type LeaseRenewal,
  type OpenFrame,
  HANDSHAKE_VERSION,
  type RefuseFrame,
  type RoutesFrame,
  type VoteRequest,
  type Welcome,
} from "#core/protocol/frames.ts";
import type { Timer } from "#ports/clock.ts";
import { ConfigFetcher } from "../state/config-fetcher.ts";
import { joinRoutesParts } from "../state/routes-parts.ts";
import { checkHandshakeToken } from "./check-token.ts";
import { type AgentStream, hasCoordinator, type OpenSession, type SharedSessionState } from "./shared.ts";
import { StateReporter } from "./state-reporter.ts";
import { checkVoteToken } from "./witness.ts";

/**
 * The minimum interval between "taskStatus" frames. The first change is sent immediately, and later ones are batched.
 * It is short, because "healthy" often follows "running" within milliseconds, and an update waits for it.
 */
export const STATUS_BATCH_MS = 10;
/** In the main site, the connection is closed if the coordinator does not complete the handshake within this time. */
export const HANDSHAKE_TIMEOUT_MS = 10_000;

export class AgentSession implements OpenSession {
  readonly #stream: AgentStream;
  readonly #shared: SharedSessionState;
  readonly #nonce: string;
  readonly #configFetcher: ConfigFetcher;
  #epoch: Epoch | undefined;
  #isOpen = false;
  #isClosed = false;
  #frameQueue: Promise<void> = Promise.resolve();
  readonly #stateReporter: StateReporter;
  #handshakeTimer: Timer;
  /** The duration of the last lease that the coordinator granted in this session. */
  #leaseMs = LEASE_MS;
  #nextHeartbeat: { readonly timer: Timer; readonly lastSentMs: number; readonly intervalMs: number } | undefined;
  #heartbeatCount = 0;
  #reportedNode: Welcome["node"] | undefined;
  #batchTimer: Timer | undefined;
  /** When the last "taskStatus" frame was sent, in milliseconds since boot. */
  #flushedAtMs = Number.NEGATIVE_INFINITY;
  readonly #changedStatuses = new Map<string, TaskStatus>();
  readonly #removedTaskIds = new Set<string>();
  /** The parts of a routes delta that have arrived so far. */
  readonly #routesParts: RoutesFrame[] = [];

  constructor(stream: AgentStream, shared: SharedSessionState) {
    this.#stream = stream;
    this.#shared = shared;
    this.#nonce = shared.newNonce();
    this.#configFetcher = new ConfigFetcher((frame) => stream.send(frame), shared.clock);
    this.#stateReporter = new StateReporter(shared, this.#nonce);
    this.#handshakeTimer = this.#startHandshakeTimer();
    stream.onFrame((frame) => this.#receive(frame));
    stream.onClose((reason) => this.#markClosed(reason));
    stream.send({
      type: "challenge",
      protocol: HANDSHAKE_VERSION,
      agentVersion: shared.agentVersion,
      nodeId: shared.nodeId,
      nonce: this.#nonce,
      trustedKeyIds: shared.issuerKeys.ids,
      canReportStoredState: true,
      canWitness: true,
      readsShortRenewals: true,
    });
  }

  #startHandshakeTimer(): Timer {
    const timeoutMs = scaledTimeoutMs(HANDSHAKE_TIMEOUT_MS, this.#shared.assignments.node?.leaseMs ?? LEASE_MS);
    return this.#shared.clock.after(timeoutMs, () => this.close("handshake timed out"));
  }

  /** Reports changed and removed tasks to the coordinator, within STATUS_BATCH_MS. */
  reportTaskChanges(statuses: readonly TaskStatus[], removed: readonly string[]): void {
    if (!this.#isOpen || this.#isClosed) return;
    for (const status of statuses) {
      this.#changedStatuses.set(status.id, status);
      this.#removedTaskIds.delete(status.id);
    }
    for (const id of removed) {
      this.#removedTaskIds.add(id);
      this.#changedStatuses.delete(id);
    }
    const sinceFlushMs = this.#shared.clock.bootMs() - this.#flushedAtMs;
    this.#batchTimer ??= this.#shared.clock.after(Math.max(0, STATUS_BATCH_MS - sinceFlushMs), () =>
      this.#flushTaskStatuses(),
    );
  }

  reportNode(node: Welcome["node"]): void {
    if (!this.#isOpen || this.#isClosed || deepEqual(node, this.#reportedNode)) return;
    this.#reportedNode = node;
    this.#stream.send({ type: "node", node });
  }

  /** Sends a frame. Does nothing unless the session is open. */
  sendFrame(frame: Parameters<OpenSession["sendFrame"]>[0]): void {
    if (this.#isOpen && !this.#isClosed) this.#stream.send(frame);
  }

  /**
   * Fetches the contents of a config that an assigned task mounts. Rejects with a DavitError: `not_found` or
   * `unavailable`.
   */
  fetchConfig(config: string): Promise<Uint8Array> {
    return this.#configFetcher.fetch(config);
  }

  completeConfigFetch(config: string, bytes: Uint8Array): void {
    this.#configFetcher.complete(config, bytes);
  }

  refuse(code: RefuseFrame["code"], message: string, otherCoordinatorToken?: string): void {
    if (this.#isClosed) return;
    this.#shared.log.warn("refused a coordinator", { code, message });
    this.#stream.send({
      type: "refuse",
      code,
      message,
      ...(otherCoordinatorToken === undefined ? {} : { otherCoordinatorToken }),
    });
    this.close(message);
  }

  close(reason: string): void {
    this.#markClosed(reason);
    this.#stream.close(reason);
  }

  #markClosed(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#handshakeTimer.cancel();
    this.#nextHeartbeat?.timer.cancel();
    this.#batchTimer?.cancel();
    this.#configFetcher.failAll(reason);
    this.#shared.onSessionEnded(this, reason);
  }

  /**
   * Lease renewals are handled immediately. Other frames are queued, so that each delta is on disk before the next one
   * is handled.
   */
  #receive(frame: CoordinatorFrame): void {
    if (this.#isClosed) return;
    if (frame.type === "leaseRenewal") return this.#handleLeaseRenewal(frame);
    this.#frameQueue = this.#frameQueue
      .then(() => this.#handleFrame(frame))
      .catch((error: unknown) => this.close(reasonOf(error)));
  }

  async #handleFrame(frame: Exclude<CoordinatorFrame, LeaseRenewal>): Promise<void> {
    if (this.#isClosed) return;
    // A newer coordinator may send a type that this agent does not know.
    const type: unknown = frame.type;
    switch (frame.type) {
      case "open":
        return this.#open(frame);
      case "storedStateRequest":
        return this.#answerWithoutSession(() => this.#stateReporter.readPart(frame.token, frame.offset));
      case "voteRequest":
        return this.#answerVoteRequest(frame);
      case "assignments":
        return this.#handleAssignments(frame.delta);
      case "routes":
        return this.#handleRoutes(frame);
      case "config":
      case "configUnavailable":
        return this.#configFetcher.handleFrame(frame);
      case "keptImages":
        return this.#shared.onKeptImages(frame.images);
      case "pause":
        return this.#shared.onClusterPause(frame.remainingMs);
      case "requested":
        return this.#shared.onServicesRequested(frame.serviceIds);
      case "shutdownProgress":
        return this.#shared.onTasksMoving(frame.tasks);
      case "bye":
        return this.close(`the coordinator closed the connection: ${frame.message}`);
      case "refuse":
        return this.close(`the coordinator refused: ${frame.message}`);
      default:
        this.#shared.log.warn("unknown frame ignored", { frame: String(type) });
    }
  }

  /**
   * Answers a coordinator of a primary/standby pair that uses this node as its witness (tie-breaker). An invalid token
   * gets a refusal. A disk error on this node only closes the stream, because it is not the coordinator's fault.
   */
  async #answerVoteRequest({ seq, token, action }: VoteRequest): Promise<void> {
    await this.#answerWithoutSession(async () => {
      await checkVoteToken(this.#shared, token, this.#nonce);
      return undefined;
    });
    if (this.#isClosed) return;
    const vote = await this.#shared.votes.run(action);
    if (this.#isClosed) return;
    const reply = { type: "vote", seq, hasCoordinator: hasCoordinator(this.#shared) } as const;
    this.#stream.send(vote === undefined ? reply : { ...reply, vote });
  }

  /**
   * Answers a request that comes instead of `open`: from a coordinator that is being restored, or from a primary or
   * standby coordinator that asks for a vote. Each such request restarts the handshake's timeout.
   */
  async #answerWithoutSession(answer: () => Promise<AgentFrame | undefined>): Promise<void> {
    if (this.#isOpen) return this.refuse("protocol", "the session is open already");
    this.#handshakeTimer.cancel();
    this.#handshakeTimer = this.#startHandshakeTimer();
    try {
      const frame = await answer();
      if (!this.#isClosed && frame !== undefined) this.#stream.send(frame);
    } catch (error) {
      this.refuse("unauthenticated", reasonOf(error));
    }
  }

  async #open(frame: OpenFrame): Promise<void> {
    if (this.#isOpen) return this.refuse("protocol", "the session is already open");
    if (frame.protocol !== HANDSHAKE_VERSION) return this.refuse("protocol", protocolMismatchMessage(frame.protocol));
    const shared = this.#shared;
    let handshake: Awaited<ReturnType<typeof checkHandshakeToken>>;
    try {
      handshake = await checkHandshakeToken(shared.verifier, frame.token, shared.nodeId, this.#nonce);
    } catch (error) {
      return this.refuse("unauthenticated", reasonOf(error));
    }
    const epochCheck = await shared.epochs.accept(handshake.epoch, frame.epochHistory);
    if (epochCheck.kind === "forked")
      return this.refuse("forked_history", epochCheck.message, await shared.epochs.readProofToken());
    await shared.epochs.saveProofToken(handshake.epoch, frame.token);
    await shared.issuerKeys.replace(frame.issuerKeys);
    const token = await shared.signChallenge(frame.nonce);
    const node = await shared.readNodeInfo();
    if (this.#isClosed) return;
    // During the awaits above, the node may have accepted a newer epoch, which means that the coordinator has
    // restarted.
    if (shared.epochs.newest?.nonce !== handshake.epoch.nonce)
      return this.refuse("superseded", "a later start of the coordinator replaced this session");
    shared.issuerTime.sync(handshake.issuedAtMs);
    this.#epoch = handshake.epoch;
    this.#handshakeTimer.cancel();
    this.#isOpen = true;
    this.#reportedNode = node;
    shared.onSessionOpened(this);
    const { assignments, routes } = shared;
    this.#stream.send({
      type: "welcome",
      token,
      ...(assignments.version === undefined ? {} : { assignmentsVersion: assignments.version }),
      assignmentHashes: assignments.hashes,
      ...(routes.version === undefined ? {} : { routes: { version: routes.version, hashes: routes.hashes } }),
      node,
      tasks: shared.taskStatuses(),
    });
    if (shared.isShuttingDown) this.#stream.send({ type: "shuttingDown" });
    this.reportTaskChanges([], shared.removedTaskIds());
    shared.sendAppliedVersions();
    this.#heartbeat();
  }

  #heartbeat(): void {
    if (this.#isClosed) return;
    this.#shared.onHeartbeat(this.#heartbeatCount++);
    const seq = this.#shared.lease.recordHeartbeat();
    this.#stream.send({ type: "heartbeat", seq });
    const { clock } = this.#shared;
    const intervalMs = this.#heartbeatIntervalMs();
    const timer = clock.after(intervalMs, () => this.#heartbeat());
    this.#nextHeartbeat = { timer, lastSentMs: clock.bootMs(), intervalMs };
  }

  /** A task's lease can be shorter than the node's, if the node's was lengthened after the task was placed. */
  #heartbeatIntervalMs(): number {
    let shortestMs = this.#leaseMs;
    for (const { leaseMs = Infinity, desired } of this.#shared.assignments.tasks.values())
      if (desired === "running") shortestMs = Math.min(shortestMs, leaseMs);
    return heartbeatIntervalMsOf(shortestMs);
  }

  /** Moves the next heartbeat if its interval has changed. */
  #rescheduleHeartbeat(): void {
    const intervalMs = this.#heartbeatIntervalMs();
    const next = this.#nextHeartbeat;
    if (this.#isClosed || next === undefined || next.intervalMs === intervalMs) return;
    const { clock } = this.#shared;
    next.timer.cancel();
    const timer = clock.after(Math.max(0, next.lastSentMs + intervalMs - clock.bootMs()), () => this.#heartbeat());
    this.#nextHeartbeat = { ...next, timer, intervalMs };
  }

  #handleLeaseRenewal(renewal: LeaseRenewal): void {
    const epoch = this.#epoch;
    if (!this.#isOpen || epoch === undefined || renewal.epoch !== epoch.epoch || renewal.nonce !== epoch.nonce) return;
    this.#shared.issuerTime.sync(renewal.coordinatorTimeMs);
    this.#shared.lease.renew(
      renewal.seq,
      renewal.leaseMs,
      renewal.assignmentsVersion,
      this.#shared.assignments.version,
    );
    this.#leaseMs = renewal.leaseMs;
    this.#rescheduleHeartbeat();
  }

  async #handleAssignments(delta: AssignmentsDelta): Promise<void> {
    if (!this.#isOpen) return this.refuse("protocol", "assignments arrived before the handshake");
    const result = await this.#shared.assignments.receive(delta);
    switch (result.kind) {
      case "stored":
        this.#rescheduleHeartbeat();
        return this.#shared.onAssignmentsReceived(result.changedSectionKeys);
      case "stale":
        return this.#shared.log.warn("stale assignments ignored", { epoch: delta.epoch, generation: delta.generation });
      case "resync":
        if (!this.#isClosed) this.#stream.send({ type: "resync" });
    }
  }

  async #handleRoutes(frame: RoutesFrame): Promise<void> {
    if (!this.#isOpen) return this.refuse("protocol", "routes arrived before the handshake");
    this.#routesParts.push(frame);
    if (frame.more === true) return this.#stream.send({ type: "moreRoutes" });
    const { delta, packed } = joinRoutesParts(this.#routesParts.splice(0));
    const result = await this.#shared.routes.receive(delta, packed);
    switch (result.kind) {
      case "stored":
        return this.#shared.onRoutesReceived();
      case "stale":
        return this.#shared.log.warn("stale routes ignored", { epoch: delta.epoch, generation: delta.generation });
      case "resync":
        this.#shared.log.warn("a change does not fit the stored routes; requesting all routes");
        if (!this.#isClosed) this.#stream.send({ type: "resync", document: "routes" });
    }
  }

  #flushTaskStatuses(): void {
    this.#batchTimer = undefined;
    this.#flushedAtMs = this.#shared.clock.bootMs();
    if (this.#changedStatuses.size === 0 && this.#removedTaskIds.size === 0) return;
    this.#stream.send({
      type: "taskStatus",
      tasks: [...this.#changedStatuses.values()],
      removedTaskIds: [...this.#removedTaskIds],
    });
    this.#changedStatuses.clear();
    this.#removedTaskIds.clear();
  }
}

/** Returns the error for a protocol version mismatch. The coordinator shows it as the node's message. */
function protocolMismatchMessage(protocol: number): string {
  return protocol < HANDSHAKE_VERSION
    ? "this coordinator is too old for the node's agent: run `davit upgrade` with the newest davit"
    : "the node's agent is too old for this coordinator: run `davit upgrade`";
}
