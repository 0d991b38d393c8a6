// Defines the dependencies of the API handlers: the backend, the application's options, the request limits and the
// idempotency cache.

import type { StackGrantsView } from "#contract/access/grants.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import type { Backend } from "../backend/backend.ts";
import type { IdempotencyCache } from "./idempotency-cache.ts";
import type { LargeBodies } from "./large-bodies.ts";
import type { LastKnownSizes } from "./last-known-sizes.ts";
import type { NodeStreamLimits } from "./limits.ts";
import type { NodeQueries } from "./node-queries.ts";
import type { OpenStreams } from "./open-streams.ts";
import type { RequestBodyReader } from "./request-body.ts";
import type { UploadQuotas } from "./upload-quotas.ts";
import type { UploadSpace } from "./upload-space.ts";

export type ApiOptions = {
  /** The version that the API reports. Default: the version in package.json. */
  readonly version?: string;
  readonly signer: Signer;
  readonly verifier: Verifier;
  readonly log: Log;
  readonly clock: Pick<Clock, "after">;
  /** Returns false once a standby may have replaced this coordinator. Every request then gets status 503. */
  readonly isActingPrimary?: () => boolean;
  /** Interval between keep-alive comments on event streams. Default: 15 s. */
  readonly keepAliveMs?: number;
};

/** The dependencies that every handler receives. */
export type ApiDependencies = {
  readonly backend: Backend;
  readonly options: ApiOptions;
  readonly streams: OpenStreams;
  readonly uploads: UploadQuotas;
  readonly uploadSpace: UploadSpace;
  readonly nodeQueries: NodeQueries;
  readonly lastKnownSizes: LastKnownSizes;
  readonly nodeStreamLimits: NodeStreamLimits;
  readonly bodyReader: RequestBodyReader;
  readonly largeBodies: LargeBodies;
  readonly idempotencyCache: IdempotencyCache;
} & Pick<ViewDependencies, "confinedGrantViews">;

/**
 * What is needed to describe nodes, services and other objects as the API returns them. The coordinator also builds
 * these descriptions without a request, to find the cluster's problems in them.
 */
export type ViewDependencies = {
  readonly backend: Pick<
    Backend,
    "world" | "nowMs" | "nodeSessionStatus" | "renewalJitterOf" | "controllers" | "storageStatus" | "notifications"
  > &
    Partial<Pick<Backend, "standby" | "ownNodeId" | "usage" | "knownDatabase">>;
  /**
   * Set for a confined token, whose backend shows only the token's own stacks. That backend cannot tell which grants
   * (permissions from an admin) a stack needs, because the answer depends on the other stacks.
   */
  readonly confinedGrantViews?: () => readonly StackGrantsView[];
};
