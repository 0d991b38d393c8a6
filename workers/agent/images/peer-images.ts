// Transfers images between nodes, by HTTP over the WireGuard mesh. The client authenticates with a signed token that
// contains the server's challenge, and gives the engine a rewritten archive with only the requested image. It checks a
// stored image against the digest in its reference. For a registry's image it must believe the server, because that
// digest covers compressed layers, which Docker's classic image store does not keep.

import { checkClaims } from "#auth/claims.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import { isImageName } from "#core/model/services/image-name.ts";
import { copyNameOf, isClusterImage, referenceHasDigest } from "#core/model/services/image.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine, ImageArchives } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { Signer, Verifier } from "#ports/signer.ts";

const SCOPE = "peer:images";
const CHALLENGE_HEADER = "davit-challenge";
const CHALLENGE_TIMEOUT_MS = 3_000;
/**
 * How long a transfer may go without new data. The time is long because Docker's classic image store copies all layers
 * before it sends the first byte.
 */
const IDLE_TIMEOUT_MS = 300_000;
/** Maximum number of pending challenges per peer. An agent fetches three images at a time. */
const MAX_CHALLENGES_PER_PEER = 8;
/** Lifetime of a token. The challenge already prevents reuse, so this is only an extra precaution. */
const TOKEN_LIFETIME_SECONDS = 60;

type Peer = Pick<MeshNode, "nodeId" | "name" | "meshAddress" | "agentKey">;
type LoadArchive = (archive: AsyncIterable<Uint8Array>) => Promise<void>;

export type PeerImageTransferInput = {
  readonly nodeId: string;
  readonly port: number;
  /** Returns the nodes of this site, including this one. */
  readonly nodes: () => readonly Peer[];
  readonly engine: Pick<ContainerEngine, "inspectImage"> & Pick<ImageArchives, "saveImage">;
  /** Whether a task on this node has used a registry's image. */
  readonly wasUsed: (reference: string) => Promise<boolean>;
  /** For example "linux/amd64". The same digest of a registry means another image on each platform. */
  readonly platform: string;
  readonly signer: Signer;
  readonly verifierOf: (publicJwk: string) => Verifier;
  readonly newNonce: () => string;
  readonly clock: Clock;
  readonly log: Log;
  /** The folder that holds a downloaded image until it is verified. */
  readonly downloadDir: string;
};

export class PeerImageTransfer {
  readonly #input: PeerImageTransferInput;
  readonly #challenges = new Map<string, readonly string[]>();
  #server: Bun.Server<undefined> | undefined;

  constructor(input: PeerImageTransferInput) {
    this.#input = input;
  }

  /** Starts listening. Does nothing if the server is already running. Throws while the node has no mesh address. */
  listen(): void {
    const { nodes, nodeId, port } = this.#input;
    const hostname = nodes().find((node) => node.nodeId === nodeId)?.meshAddress;
    if (hostname === undefined) throw new Error("this node is not part of the mesh yet");
    this.#server ??= Bun.serve({
      hostname,
      port,
      development: false,
      fetch: (request, server) => this.#handleRequest(request, server),
    });
  }

  async close(): Promise<void> {
    await this.#server?.stop(true);
  }

  /** Downloads the image from the first peer that has it, and calls `load`. Rejects with all peers' errors. */
  async fetch(reference: string, load: LoadArchive): Promise<void> {
    const { nodes, nodeId, log } = this.#input;
    const errors: string[] = [];
    for (const peer of nodes().filter((node) => node.nodeId !== nodeId)) {
      try {
        await this.#fetchFrom(peer, reference, load);
        return log.info("fetched an image from another node", { image: reference, peer: peer.name });
      } catch (error) {
        errors.push(`${peer.name}: ${reasonOf(error)}`);
      }
    }
    throw new Error(errors.join("; ") || "there is no other node in this site");
  }

  async #fetchFrom(peer: Peer, reference: string, load: LoadArchive): Promise<void> {
    const { clock, downloadDir, platform } = this.#input;
    // imported on demand, because few agents ever need these modules
    const [{ readArchive }, { manifestDigest, writeArchive }, { withIdleTimeout }] = await Promise.all([
      import("#images/read-archive.ts"),
      import("#images/write-archive.ts"),
      import("#images/streams.ts"),
    ]);
    const abortController = new AbortController();
    try {
      const body = await this.#requestImage(peer, reference, abortController);
      await using archive = await readArchive(withIdleTimeout(body, clock, IDLE_TIMEOUT_MS), downloadDir);
      const copyName = copyNameOf(reference);
      const image = archive.images.find((one) =>
        copyName === undefined ? referenceHasDigest(reference, manifestDigest(one)) : one.platform === platform,
      );
      if (image === undefined) throw new Error("it has a different image under this name");
      await load(writeArchive(copyName ?? reference, image, archive, 0));
    } finally {
      abortController.abort();
    }
  }

  async #requestImage(
    peer: Peer,
    reference: string,
    abortController: AbortController,
  ): Promise<AsyncIterable<Uint8Array>> {
    const { nodeId, port, signer, clock, platform } = this.#input;
    const url = `http://${peer.meshAddress}:${port}/v1/image?${new URLSearchParams({ reference, node: nodeId, platform }).toString()}`;
    const get = (headers: Record<string, string>, timeoutMs: number): Promise<Response> => {
      const timer = clock.after(timeoutMs, () => abortController.abort());
      return fetch(url, { headers, signal: abortController.signal, redirect: "error", keepalive: false })
        .catch(() => Promise.reject(new Error("it does not serve images, or does not answer")))
        .finally(() => timer.cancel());
    };
    const challenge = (await get({}, CHALLENGE_TIMEOUT_MS)).headers.get(CHALLENGE_HEADER) ?? "";
    const iat = Math.floor(clock.nowMs() / 1_000);
    const token = await signer.sign({
      iss: nodeId,
      sub: nodeId,
      aud: peer.nodeId,
      scope: SCOPE,
      iat,
      exp: iat + TOKEN_LIFETIME_SECONDS,
      challenge,
    });
    const { status, body } = await get({ authorization: `Bearer ${token}` }, IDLE_TIMEOUT_MS);
    if (status === 200 && body !== null) return body;
    throw new Error(status === 404 ? "it does not have the image" : `it answered ${status}`);
  }

  async #handleRequest(request: Request, server: Bun.Server<undefined>): Promise<Response> {
    const { nodes, engine, newNonce } = this.#input;
    const query = new URL(request.url).searchParams;
    const peer = nodes().find((node) => node.nodeId === query.get("node"));
    if (peer === undefined) return new Response(null, { status: 403 });
    if (!(await this.#authenticate(peer, request.headers.get("authorization") ?? ""))) {
      const nonce = newNonce();
      this.#challenges.set(
        peer.nodeId,
        [...(this.#challenges.get(peer.nodeId) ?? []), nonce].slice(-MAX_CHALLENGES_PER_PEER),
      );
      return new Response(null, { status: 401, headers: { [CHALLENGE_HEADER]: nonce } });
    }
    server.timeout(request, 0);
    const reference = query.get("reference") ?? "";
    if (
      !(await this.#mayServe(reference, query.get("platform"))) ||
      (await engine.inspectImage(reference)) === undefined
    )
      return new Response(null, { status: 404 });
    return new Response(engine.saveImage(reference, request.signal));
  }

  /** Only the images of the cluster's services are served, not other images on this host. */
  async #mayServe(reference: string, peerPlatform: string | null): Promise<boolean> {
    const { platform, wasUsed } = this.#input;
    if (!isImageName(reference)) return false;
    if (isClusterImage(reference)) return true;
    return copyNameOf(reference) !== undefined && peerPlatform === platform && (await wasUsed(reference));
  }

  /** Verifies the peer's token and consumes its challenge. Each challenge is valid for one request. */
  async #authenticate({ nodeId, agentKey = "" }: Peer, authorization: string): Promise<boolean> {
    try {
      const claims = await this.#input.verifierOf(agentKey).verify(authorization.replace(/^Bearer /, ""));
      checkClaims(claims, { audience: this.#input.nodeId, issuer: nodeId, scope: SCOPE });
      const pendingChallenges = this.#challenges.get(nodeId) ?? [];
      this.#challenges.set(
        nodeId,
        pendingChallenges.filter((nonce) => nonce !== claims.challenge),
      );
      return pendingChallenges.includes(claims.challenge ?? "");
    } catch {
      return false;
    }
  }
}
