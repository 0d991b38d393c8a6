// Wires together the commit queue, the controllers and the node sessions, as in the diagram in docs/internals.md. It
// makes no decisions itself.

import { isLost, lagging } from "../core/facts/nodes.ts";
import type { DavitError } from "../core/model/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "../core/model/ids.ts";
import type { NextTick } from "../core/model/job.ts";
import type { EpochChain } from "../core/model/lease.ts";
import type { Node } from "../core/model/records.ts";
import type { Measured, NodeProgress, State, World } from "../core/model/world.ts";
import type { Clock } from "../ports/clock.ts";
import type { Hasher } from "../ports/hasher.ts";
import type { Log } from "../ports/log.ts";
import type { AgentDialer } from "../ports/node-session.ts";
import type { Random } from "../ports/random.ts";
import type { CommitQueue } from "./commit-queue.ts";
import type { Controller, ControllerContext } from "./controllers/controller.ts";
import { RoutesDocuments } from "./documents/routes-documents.ts";
import { secretOf } from "./documents/secret-values.ts";
import { configOf, WorkDocuments } from "./documents/work-documents.ts";
import type { Trust } from "./keys/trust.ts";
import { ControlLoop } from "./loops/control-loop.ts";
import { FunctionRuntimeLoop } from "./loops/function-runtime.ts";
import { ScaleLoop } from "./loops/scale-loop.ts";
import { SpreadLoop } from "./loops/spread-loop.ts";
import { LeavingNodes } from "./nodes/leaving-nodes.ts";
import { NodeAnswers } from "./nodes/node-answers.ts";
import type { SessionEvents } from "./nodes/node-session.ts";
import { Observations } from "./nodes/observations.ts";
import { PresenceLoop } from "./nodes/presence.ts";
import { SessionsController } from "./nodes/sessions-controller.ts";
import { type ReconnectPolicy, Sessions, WorkIndex } from "./nodes/sessions.ts";

export type CoordinatorInput = {
  readonly queue: CommitQueue;
  readonly chain: EpochChain;
  readonly clock: Clock;
  readonly random: Random;
  readonly hasher: Hasher;
  readonly nextTick: NextTick;
  readonly log: Log;
  readonly dialer: AgentDialer<Node>;
  readonly reconnectMs: ReconnectPolicy;
  readonly trust: Trust;
  readonly unseal: (sealed: string) => string;
  /** Called if this coordinator must exit because most agents follow a different epoch chain. */
  readonly fatal: (error: DavitError) => void;
  /** Notifies the SSH layer that a node was removed. */
  readonly forget: (id: NodeId) => void;
};

/**
 * The number of sessions opened with a node, and whether the node is ready and has applied routes since its latest
 * session opened.
 */
export type Contact = { readonly sessions: number; readonly isSettled: boolean };

type Acknowledged = { readonly inReach: number; readonly byAll: number };

export class Coordinator {
  readonly context: ControllerContext;
  /** The controllers that also run in the simulator, in start order. */
  readonly controllers: readonly Controller[];
  readonly #input: CoordinatorInput;
  readonly #measured = new Map<NodeId, Measured>();
  readonly #progress = new Map<NodeId, NodeProgress>();
  readonly #index: WorkIndex;
  readonly #documents: WorkDocuments;
  readonly #routes: RoutesDocuments;
  readonly #observations: Observations;
  readonly #presence: PresenceLoop;
  readonly #sessions: Sessions;
  readonly #answers: NodeAnswers;
  readonly #leaving: LeavingNodes;
  readonly #loop: ControlLoop;
  readonly #scale: ScaleLoop;
  readonly #listeners = new Set<() => void>();
  readonly #contacts = new Map<NodeId, Contact>();
  /** The applied route revisions at the last check. Reset to undefined when node presence changes. */
  #known: Acknowledged | undefined;
  #isRoutesCheckScheduled = false;

  constructor(input: CoordinatorInput) {
    this.#input = input;
    const { queue, clock, random, hasher, log } = input;
    this.#index = new WorkIndex(queue.state);
    this.#documents = new WorkDocuments({ hasher, unseal: input.unseal });
    this.#routes = new RoutesDocuments(hasher, queue.state, input.unseal, log.with({ part: "routes" }));
    this.#observations = new Observations(queue, clock, log.with({ part: "observations" }));
    this.#leaving = new LeavingNodes({
      queue,
      log: log.with({ part: "leaving" }),
      tell: (id, tasks) => this.#sessions.tellMoving(id, tasks),
    });
    const context: ControllerContext = {
      queue,
      clock,
      log,
      worldOf: (state) => this.#judgedWorldOf(state),
      onChange: (listener) => this.onChange(listener),
    };
    this.context = context;
    this.#loop = new ControlLoop(context, { random, nextTick: input.nextTick, onRest: () => this.#leaving.answer() });
    this.#scale = new ScaleLoop(context);
    this.#answers = this.#createAnswers();
    this.#sessions = this.#createSessions();
    this.#presence = new PresenceLoop(context, {
      probeThrough: (id) => this.#sessions.probeThrough(id),
      isLeaving: (id) => this.#leaving.ids.has(id),
      isRefusing: (id) => this.refusalOf(id) !== undefined,
      onChange: () => {
        this.#known = undefined;
        this.#wake();
      },
    });
    this.controllers = [
      this.#presence,
      new SessionsController(context, this.#sessions),
      this.#loop,
      this.#scale,
      new SpreadLoop(context),
      new FunctionRuntimeLoop(context),
    ];
    queue.onCommit((changes) => {
      this.#loop.follow(changes);
      const touched = this.#index.follow(changes, queue.state);
      this.#routes.follow(changes, queue.state);
      if (changes.some((change) => change.kind === "node")) this.#nodesChanged();
      // Agents receive new keys only when a session is opened.
      if (changes.some((change) => change.kind === "issuerKey")) this.#sessions.reopen("the signing keys changed");
      this.#sessions.pushRoutes();
      this.#sessions.pushWork(touched);
      this.#wake();
    });
  }

  /** Returns the planner's input: a committed state plus runtime data that is not stored, such as node presence. */
  worldOf(state: State): World {
    return {
      state,
      presence: this.#presence.presence,
      connecting: this.#presence.connecting,
      leaving: this.#leaving.ids,
      measured: this.#measured,
      progress: this.#progress,
      silentMs: this.#presence.silentMs,
      failoverSuspended: this.#presence.failoverSuspended,
      routesGeneration: this.#input.queue.revision,
    };
  }

  /** Like `worldOf`, but refreshes node presence first, in case this process was paused. Use it for decisions. */
  #judgedWorldOf(state: State): World {
    this.#presence.catchUp();
    return this.worldOf(state);
  }

  /**
   * True if the planner has nothing to do until the next change or scheduled wake-up. @internal The simulator checks
   * it.
   */
  get isAtRest(): boolean {
    return this.#loop.isAtRest;
  }

  isReady(id: NodeId): boolean {
    // A removed node stays in the presence map for a moment, so check the state too.
    return this.#input.queue.state.node.has(id) && this.#presence.presence.get(id) === "ready";
  }

  contactOf(id: NodeId): Contact {
    const { sessions, isSettled } = this.#contacts.get(id) ?? { sessions: 0, isSettled: false };
    return { sessions, isSettled: isSettled && this.isReady(id) };
  }

  /**
   * Returns the reason why a node is disconnected, or the errors about data that cannot be sent to it. Empty if there
   * is no problem.
   */
  messageOf(id: NodeId): string {
    if (!this.#sessions.isOpen(id)) return this.refusalOf(id) ?? this.#sessions.messageOf(id);
    return [...this.#sessions.workProblemsOf(id), ...this.#routes.problems].join("; ");
  }

  /** If the node refuses this coordinator, returns the reason and the command that fixes it. */
  refusalOf(id: NodeId): string | undefined {
    return this.#answers.refusalOf(id);
  }

  /** True if the node is disconnected because its agent version is incompatible with this coordinator. */
  needsUpgrade(id: NodeId): boolean {
    return this.#sessions.needsUpgrade(id);
  }

  /** Returns the names of the connected nodes that have not yet applied the routes of this revision. */
  laggingBehind(revision: number): readonly string[] {
    return lagging(this.worldOf(this.#input.queue.state), revision).map(({ name }) => name);
  }

  /** Returns the network errors that nodes have reported, keyed by node name. */
  networkTroubles(): ReadonlyMap<string, string> {
    const { state } = this.#input.queue;
    const troubles = [...state.node.values()].map(
      ({ id, name }) => [name, state.nodeStatus.get(id)?.networkTrouble] as const,
    );
    return new Map(troubles.flatMap(([name, why]) => (why === undefined ? [] : [[name, why] as const])));
  }

  /** Returns how long a connected node has had unapplied routes. */
  routesBehindMs(id: NodeId): number {
    return this.#sessions.routesBehindMs(id);
  }

  /** Calls the listener after each commit and each change of node presence. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #wake(): void {
    for (const listener of this.#listeners) listener();
  }

  #nodesChanged(): void {
    const { queue, forget } = this.#input;
    this.#sessions.sync();
    this.#answers.recount();
    for (const id of [...this.#measured.keys(), ...this.#progress.keys(), ...this.#contacts.keys()]) {
      if (queue.state.node.has(id)) continue;
      this.#contacts.delete(id);
      this.#measured.delete(id);
      this.#progress.delete(id);
      this.#leaving.note(id, false);
      forget(id);
    }
  }

  /** Scans all nodes, so it runs once per event loop turn, however many nodes have reported. */
  #lookAtAcknowledged(): void {
    this.#isRoutesCheckScheduled = false;
    const known = this.#known;
    this.#known = this.#acknowledged();
    // The planner depends only on these two values.
    if (this.#known.inReach !== known?.inReach || this.#known.byAll !== known.byAll) this.#loop.recheckClusterWide();
  }

  /** Returns the newest routes revision that all nodes have applied, both with and without the lost nodes. */
  #acknowledged(): Acknowledged {
    const world = this.worldOf(this.#input.queue.state);
    let [inReach, byAll] = [Infinity, Infinity];
    for (const { id } of world.state.node.values()) {
      const applied = this.#progress.get(id)?.routesApplied ?? 0;
      byAll = Math.min(byAll, applied);
      if (!isLost(world, id)) inReach = Math.min(inReach, applied);
    }
    return { inReach, byAll };
  }

  #createAnswers(): NodeAnswers {
    const { queue, log, fatal } = this.#input;
    return new NodeAnswers({
      queue,
      log: log.with({ part: "session" }),
      fatal,
      pause: (reason) => this.#sessions.reopen(reason),
      resume: () => this.#sessions.retryAll(),
    });
  }

  #createSessions(): Sessions {
    const { queue, chain, clock, random, log, dialer, reconnectMs, trust, unseal } = this.#input;
    return new Sessions({
      dialer,
      random,
      reconnectMs,
      state: () => queue.state,
      pauseReason: () => this.#answers.pauseReason,
      onContact: (id) => {
        log.info("node connected", { node: queue.state.node.get(id)?.name ?? id });
        this.#contacts.set(id, { sessions: this.contactOf(id).sessions + 1, isSettled: false });
      },
      context: {
        clock,
        chain,
        trust,
        log: log.with({ part: "session" }),
        events: this.#sessionEvents(),
        configOf: (id, config) => {
          const tasks = [...this.#index.tasksOf(id)];
          return configOf(queue.state, tasks, config) ?? secretOf(queue.state, tasks, config, unseal);
        },
        newNonce: () => idFromBytes(random.bytes(ID_BYTES)),
        sections: (id) => ({
          revision: queue.revision,
          sections: this.#documents.sectionsOf(queue.state, id, this.#index.tasksOf(id)),
        }),
        statusOf: (taskId) => queue.state.taskStatus.get(taskId),
        routes: () => ({ revision: queue.revision, ...this.#routes.sections(queue.state) }),
      },
    });
  }

  #sessionEvents(): SessionEvents {
    const { clock } = this.#input;
    return {
      heartbeat: (id) => this.#presence.heartbeat(id),
      welcomed: (id, { node, tasks }) => {
        this.#answers.accepted(id);
        const committed = this.#observations.greeting(id, node, tasks);
        // Wait for the commit only if the node was lost. The stored status of other nodes is recent enough, and their
        // heartbeats must count even while the disk is slow.
        return this.#presence.presence.get(id) === "lost" ? committed : Promise.resolve();
      },
      observed: (id, frame) => this.#observations.tasks(id, frame.tasks, frame.gone),
      facts: (id, facts) => this.#observations.facts(id, facts),
      measured: (id, frame) => void this.#measured.set(id, frame.measured),
      called: (id, frame) => this.#scale.called(id, frame),
      progress: (id, progress) => {
        if (progress.routesApplied !== undefined)
          this.#contacts.set(id, { sessions: this.contactOf(id).sessions, isSettled: true });
        this.#progress.set(id, { workApplied: 0, routesApplied: 0, ...this.#progress.get(id), ...progress });
        if (!this.#isRoutesCheckScheduled) clock.after(0, () => this.#lookAtAcknowledged());
        this.#isRoutesCheckScheduled = true;
      },
      leaving: (id, isLeaving) => {
        this.#leaving.note(id, isLeaving);
        this.#wake();
      },
      closed: (session, reason) => {
        this.#input.log.info("node disconnected", { node: session.node.name, reason });
        this.#sessions.sessionClosed(session, reason);
        if (this.#sessions.isOpen(session.node.id)) return;
        this.#leaving.ended(session.node.id);
        this.#presence.contactLost(session.node.id);
      },
      forked: (id, message) => this.#answers.refused(id, message),
    };
  }
}
