// Runs the coordinator's real session code with real keys for a single node, and records what the agent reports.
// Several instances can share one key, to simulate coordinator restarts or a stale coordinator that runs on a copy of
// the data.

import { createIssuerKey, type IssuerKeyPair } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import { createVerifier } from "#auth/verifier.ts";
import { RoutesUpdateCache } from "#coordinator/documents/routes-updates.ts";
import { createTrust, type AgentAuth } from "#coordinator/keys/trust.ts";
import { NodeSession, type SessionContext } from "#coordinator/sessions/node-session.ts";
import { asId } from "#core/base/ids.ts";
import type { Assignments } from "#core/model/assignments.ts";
import type { Routes } from "#core/model/network/routes.ts";
import { type EpochHistory, LEASE_MS } from "#core/model/nodes/lease.ts";
import type { Node, TaskStatus } from "#core/model/records.ts";
import type { Claims } from "#ports/signer.ts";
import { type FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { AgentWorld, CLUSTER_ID, NODE, NODE_ID, sectionsOf } from "./agent-world.ts";
import { createLink, type Link } from "./link.ts";

export type Keys = { readonly issuer: IssuerKeyPair; readonly agent: IssuerKeyPair };

export async function createKeys(): Promise<Keys> {
  return { issuer: await createIssuerKey(), agent: await createIssuerKey() };
}

/** Creates an agent that trusts the issuer key of `keys` and signs with the agent key. */
export function agentWith(keys: Keys, clock?: FakeClock): AgentWorld {
  const trust = {
    verifier: createVerifier,
    signer: createSigner(() => [{ ...keys.agent, createdAtMs: 0 }]),
    joined: [keys.issuer.publicJwk],
  };
  return new AgentWorld(undefined, trust, clock);
}

export class CoordinatorSide {
  readonly reported: TaskStatus[] = [];
  readonly closed: string[] = [];
  readonly forked: string[] = [];
  applied: number[] = [];
  routesApplied: number[] = [];
  routes: Routes["sections"] = {};
  readonly pauses: number[] = [];
  heartbeats = 0;
  leaseMs = LEASE_MS;
  edge: Node["edge"];
  isShuttingDown = false;
  revision = 1;
  sections: Assignments["sections"] = sectionsOf([NODE]);
  /** The task statuses that were reported earlier. */
  readonly known = new Map<string, TaskStatus>();
  /** The configs that the node may fetch, in Base64. */
  readonly configs = new Map<string, string>();
  issuer: IssuerKeyPair;
  readonly #keys: Keys;
  readonly #chain: EpochHistory;
  readonly #clock: FakeClock;

  /** `clock` is the coordinator's clock. It may differ from the agent's. */
  constructor(keys: Keys, chain: EpochHistory, clock: FakeClock) {
    this.#keys = keys;
    this.issuer = keys.issuer;
    this.#chain = chain;
    this.#clock = clock;
  }

  /** Lets a test change the claims of the open token before it is signed with `signedBy`. */
  tamper: (claims: Claims) => Claims = (claims) => claims;
  signedBy: IssuerKeyPair | undefined;

  /** Starts a session handshake with the agent on a new stream. */
  connect(world: AgentWorld, prepare: (link: Link) => void = () => {}): { link: Link; opening: Promise<NodeSession> } {
    const link = createLink();
    prepare(link);
    const opening = NodeSession.open(this.node, link.coordinator, this.context);
    opening.catch(() => {});
    world.core.accept(link.agent);
    return { link, opening };
  }

  get context(): SessionContext {
    return {
      clock: this.#clock,
      log: silentLog,
      trust: this.trust,
      epochHistory: this.#chain,
      newNonce: () => "coordinator-nonce",
      imagesToKeep: () => [],
      configOf: (_, config) => this.configs.get(config),
      assignmentsOf: () => ({ revision: this.revision, sections: new Map(Object.entries(this.sections)) }),
      statusOf: (taskId) => this.known.get(taskId),
      routes: () => ({ revision: this.revision, sections: this.routes }),
      routesUpdateCache: new RoutesUpdateCache(),
      onReadyForRoutes: (session) => session.sendRoutes(),
      onPause: (_, remainingMs) => this.pauses.push(remainingMs),
      events: {
        onHeartbeat: () => {
          this.heartbeats++;
          return this.leaseMs;
        },
        onWelcome: async (_, { tasks }) => void this.reported.push(...tasks),
        onTaskStatuses: (_, frame) => void this.reported.push(...frame.tasks),
        onNodeReport: () => {},
        onShuttingDown: (_, isShuttingDown) => void (this.isShuttingDown = isShuttingDown),
        onMetrics: () => {},
        onActivity: () => {},
        onProgress: (_, { assignmentsApplied, routesApplied }) => {
          if (assignmentsApplied !== undefined) this.applied.push(assignmentsApplied);
          if (routesApplied !== undefined) this.routesApplied.push(routesApplied);
        },
        onClosed: (_, reason) => void this.closed.push(reason),
        onRefused: (_, message) => void this.forked.push(message),
      },
    };
  }

  get trust(): AgentAuth {
    return createTrust({
      cluster: { id: asId(CLUSTER_ID), name: "lab", createdAtMs: 0, addressPool: "10.210.0.0/16" },
      epoch: this.#chain.at(-1) ?? { epoch: 0, nonce: "" },
      clock: this.#clock,
      signerFor: () => {
        const key = this.signedBy ?? this.issuer;
        const signer = createSigner(() => [{ ...key, createdAtMs: 0 }]);
        return { sign: (claims) => signer.sign(this.tamper(claims)) };
      },
      verifierOf: (jwk) => createVerifier(() => [jwk]),
      issuerKeys: () => [this.issuer.publicJwk],
    });
  }

  get node(): Node {
    return {
      id: NODE_ID,
      index: 1,
      name: "n1",
      address: { host: "10.0.0.11", port: 22 },
      hostKey: "",
      agentKey: this.#keys.agent.publicJwk,
      jump: [],
      labels: {},
      availability: "active",
      subnet: NODE.subnet,
      reserved: { cpus: 0, memoryBytes: 0, generic: {} },
      joinedAtMs: 0,
      ...(this.edge && { edge: this.edge }),
    };
  }
}
