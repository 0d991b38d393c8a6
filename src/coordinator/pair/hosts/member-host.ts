// Runs one coordinator (member) of a primary/standby pair, and serves the other coordinator's requests. While this
// coordinator is not the primary, it forwards API requests to the primary and deletes unused image layers. In a cluster
// without a standby, this module does nothing.

import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { ApiServer } from "#api/serve.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { blobsOf } from "#core/model/services/image.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { deleteUnusedLayers } from "#images/unused-layers.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { UpOptions } from "../../base/options.ts";
import type { PairMember } from "../member.ts";
import { serveForwarded, startForwarding } from "./forwarding.ts";
import { receiveLayers } from "./layers.ts";
import type { Machine } from "./machine.ts";
import {
  type RequestOrigin,
  type Listener,
  listenOnPrivateSocket,
  type MemberDialer,
  type MemberRequest,
  serveMemberStream,
} from "./member-socket.ts";
import { type SshPairNetwork, toPeerStream } from "./network.ts";
import { standbyView } from "./view.ts";

const CLEANUP_INTERVAL_MS = 600_000;

export type PairMemberServerInput = {
  readonly member: PairMember;
  readonly network: SshPairNetwork;
  readonly machine: Machine;
  readonly blobs: BlobStore;
  readonly options: Pick<UpOptions, "dataDir" | "listen">;
  readonly clock: Clock;
  readonly log: Log;
};

export class PairMemberServer {
  readonly #input: PairMemberServerInput;
  readonly #cleanup: Loop;
  readonly #forwardedStreams = new Set<{ readonly close: () => void }>();
  #listener: Listener | undefined;
  #forwarder: Listener | undefined;
  #api: ApiServer | undefined;

  constructor(input: PairMemberServerInput) {
    this.#input = input;
    this.#cleanup = new Loop({
      clock: input.clock,
      retryMs: CLEANUP_INTERVAL_MS,
      run: () => this.#deleteUnusedLayers(),
      onError: (error) => input.log.warn("cannot delete unused layers", { reason: reasonOf(error) }),
    });
  }

  /** Does nothing without a standby. */
  async start(): Promise<void> {
    const { member, options, clock } = this.#input;
    if (!member.hasStandby) return;
    await this.listen();
    this.#forwarder = await startForwarding({
      socketPath: join(options.dataDir, "davit.sock"),
      listenAddress: options.listen,
      clock,
      dial: (request) => this.#dialPrimary(request),
      hasPrimary: () => member.primaryNode !== undefined,
      view: () => standbyView(member.status(), member.state),
    });
    this.#cleanup.wakeIn(CLEANUP_INTERVAL_MS);
  }

  /** Starts listening for connections from the other coordinator. Does nothing if already listening. */
  async listen(): Promise<void> {
    const { machine } = this.#input;
    this.#listener ??= await listenOnPrivateSocket(machine.memberSocket, machine.sshUserGroupId(), (socket) => {
      void serveMemberStream(socket, (request, stream) => this.#serve(request, stream));
    });
  }

  /**
   * Frees the API's socket and port, and lets `serve` bind them. Requests that the standby forwards then reach the new
   * API server too.
   */
  becomePrimary(serve: () => ApiServer): ApiServer {
    this.#cleanup.stop();
    this.#forwarder?.close();
    this.#api = serve();
    return this.#api;
  }

  /** Stops accepting API requests. The two coordinators can still exchange messages. */
  stopApi(): void {
    this.#api = undefined;
    this.#cleanup.stop();
    this.#forwarder?.close();
    for (const stream of this.#forwardedStreams) stream.close();
  }

  close(): void {
    this.#listener?.close();
    this.#input.network.close();
  }

  async #dialPrimary(request: MemberRequest): ReturnType<MemberDialer> {
    const { member, network } = this.#input;
    if (member.primaryNode === undefined) throw new DavitError("unavailable", "the primary does not answer");
    return await network.dialerOf(member.primaryNode, member.state)(request);
  }

  async #serve(request: MemberRequest, stream: Duplex): Promise<void> {
    const { member, blobs, clock } = this.#input;
    switch (request.service) {
      case "pair":
        return member.accept(toPeerStream({ duplex: stream, close: () => void stream.destroy() }));
      case "layers":
        // The primary may just have removed images to make room for these layers.
        await this.#deleteUnusedLayers();
        await receiveLayers(stream, blobs, request.blobs, clock.nowMs());
        return await this.#releaseLayersOfImages();
      case "api": {
        const tunnel = serveForwarded(stream, this.#apiSocketFor(request.audience));
        this.#forwardedStreams.add(tunnel);
        await tunnel.closed;
        return void this.#forwardedStreams.delete(tunnel);
      }
      default:
        throw new DavitError("not_supported", "the other coordinator is too old for this request");
    }
  }

  /** Returns the API socket for a forwarded request. All clients but the owner of the standby's socket need a token. */
  #apiSocketFor(audience: RequestOrigin): string {
    if (this.#api === undefined) throw new DavitError("unavailable", "the primary is starting or stopping");
    const { dataDir } = this.#input.options;
    if (audience === "owner") return join(dataDir, "davit.sock");
    const path = join(dataDir, "davit.sock-network");
    this.#api.listenWithTokenAuth(path);
    return path;
  }

  /** Layers that have become part of an image go with it, instead of waiting a day for their push to continue. */
  async #releaseLayersOfImages(): Promise<void> {
    const { member, blobs } = this.#input;
    if (this.#api === undefined) await blobs.markPushFinished([...member.state.image.values()].flatMap(blobsOf));
  }

  async #deleteUnusedLayers(): Promise<number> {
    const { member, blobs, clock } = this.#input;
    // Until the standby is in sync with the primary, its list of images may be incomplete.
    if (member.status().isPaired) {
      await member.refreshState();
      await deleteUnusedLayers(blobs, () => member.state, clock.nowMs());
    }
    return CLEANUP_INTERVAL_MS;
  }
}
