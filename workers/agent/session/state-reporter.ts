// Reports this node's stored state to a coordinator that is being restored from a backup. The report contains the
// containers' environment variables, so it requires a token signed with the cluster's key. The challenge in the token
// prevents a replay.

import { checkClaims } from "#auth/claims.ts";
import type { NodeStateReport } from "#core/model/node-state-report.ts";
import { STORED_STATE_PART_CHARS, type StoredStatePart } from "#core/protocol/frames.ts";
import { STATE_REPORT_NAMES } from "#core/protocol/wire-names.ts";
import { hasCoordinator, type SharedSessionState } from "./shared.ts";

/** The kinds of route sections that are omitted, because they contain private keys or ACME challenge responses. */
const SECRET_KINDS: ReadonlySet<string> = new Set(["certificate", "challenge"]);

export class StateReporter {
  readonly #shared: SharedSessionState;
  readonly #nonce: string;
  /** The serialised report. It is cached, so that all parts come from the same snapshot. */
  #reportJson: string | undefined;

  constructor(shared: SharedSessionState, nonce: string) {
    this.#shared = shared;
    this.#nonce = nonce;
  }

  /**
   * Returns the part of the report at `offset`. Rejects with `unauthenticated` or `forbidden` unless the token is
   * signed with the cluster's key and meant for this node.
   */
  async readPart(token: string, offset: number): Promise<StoredStatePart> {
    const { verifier, nodeId } = this.#shared;
    const claims = await verifier.verify(token);
    // The scope "agent:held" allows reading the state that this node has stored.
    checkClaims(claims, { audience: nodeId, scope: "agent:held", challenge: this.#nonce });
    this.#reportJson ??= JSON.stringify(STATE_REPORT_NAMES.toSerialized(await buildReport(this.#shared)));
    return {
      type: "storedState",
      offset,
      length: this.#reportJson.length,
      data: this.#reportJson.slice(offset, offset + STORED_STATE_PART_CHARS),
    };
  }
}

/**
 * Builds the report. `epochHistory` lists the epochs that this node has seen. An epoch identifies one run of the
 * coordinator process.
 */
async function buildReport(shared: SharedSessionState): Promise<NodeStateReport> {
  const { assignments, routes, epochs } = shared;
  const images = await shared.listStoredImages();
  return {
    epochHistory: await epochs.epochHistory(),
    hasCoordinator: hasCoordinator(shared),
    tasks: [...assignments.tasks.values()],
    statuses: shared.taskStatuses(),
    routes: Object.values(routes.sections)
      .map(({ content }) => content)
      .filter(({ kind }) => !SECRET_KINDS.has(kind)),
    ...(images === undefined ? {} : { images }),
    imagePushes: await shared.imagePushes.list(),
    stateBackups: await shared.listStateBackups(),
  };
}
