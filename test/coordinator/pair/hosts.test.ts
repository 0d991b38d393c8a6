// Tests what passes between the members of a pair besides the protocol: forwarded requests and image layers. They use a
// real socket, as on a host, but without SSH.

import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { serveForwarded, startForwarding } from "#coordinator/pair/hosts/forwarding.ts";
import { LayerSender, receiveLayers } from "#coordinator/pair/hosts/layers.ts";
import {
  listenOnPrivateSocket,
  type MemberDialer,
  type MemberHandler,
  serveMemberStream,
  writeJsonLine,
} from "#coordinator/pair/hosts/member-socket.ts";
import { toPeerStream } from "#coordinator/pair/hosts/network.ts";
import { type ImageBlob, UPLOAD_RESERVE_BYTES } from "#core/model/services/image.ts";
import { BlobStore } from "#images/blob-store.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

function folder(): string {
  const made = mkdtempSync(join(tmpdir(), "davit-pair-"));
  onTestFinished(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

/** Starts the other member's socket, and returns a dialer for it. */
async function otherMember(handle: MemberHandler): Promise<MemberDialer> {
  const path = join(folder(), "member.sock");
  const listener = await listenOnPrivateSocket(path, undefined, (socket) => void serveMemberStream(socket, handle));
  onTestFinished(listener.close);
  return async (request) => {
    const duplex = connect(path).on("error", () => undefined);
    await once(duplex, "connect");
    writeJsonLine(duplex, request);
    return { duplex, close: () => void duplex.destroy() };
  };
}

test("messages between primary and standby arrive whole and in order, and closing the stream notifies the other side", async () => {
  type Message = { readonly error: string };
  const closed = Promise.withResolvers<string>();
  const dial = await otherMember((_request, duplex) => {
    const accepted = toPeerStream<Message, Message>({ duplex, close: () => void duplex.destroy() });
    accepted.onFrame((message) => accepted.send(message));
    accepted.onClose(closed.resolve);
  });
  const stream = toPeerStream<Message, Message>(await dial({ service: "pair" }));
  const sent = ["a", "ü\n".repeat(500_000), "c"].map((error) => ({ error }));
  for (const message of sent) stream.send(message);
  const received: Message[] = [];
  await new Promise<void>((resolve) => stream.onFrame((message) => received.push(message) === 3 && resolve()));
  expect(received).toEqual(sent);
  stream.close("done");
  expect(await closed.promise).toContain("ended");
});

describe("forwarding", () => {
  const problem = { kind: "vote_on_primary", message: "n1 does not answer", command: "sudo davit takeover" };
  const VIEW: StandbyView = {
    state: "waiting",
    isPaired: true,
    problem,
    unreachedByStandby: [],
    primary: "n1",
    standby: "n2",
    answeredBy: "n2",
  };

  /** The primary's API answers with the audience for which it listens, and never answers /hang. */
  async function startStandby() {
    const [clock, dir] = [new FakeClock(), folder()];
    const hanging = Promise.withResolvers<void>();
    for (const audience of ["owner", "network"]) {
      const fetch = async (request: Request): Promise<Response> => {
        if (request.url.endsWith("/hang")) await new Promise(() => hanging.resolve());
        return new Response(`${audience} ${(await request.bytes()).length}`);
      };
      const server = Bun.serve({ unix: join(dir, audience), fetch });
      onTestFinished(() => void server.stop(true));
    }
    const primary = { isHeard: true, isStarting: false };
    const dial = await otherMember((request, stream) => {
      if (primary.isStarting || request.service !== "api") throw new Error("the primary is starting");
      serveForwarded(stream, join(dir, request.audience));
    });
    const probe = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response() });
    const [socketPath, listenAddress] = [join(dir, "davit.sock"), { host: "127.0.0.1", port: probe.port ?? 0 }];
    await probe.stop(true);
    const input = { socketPath, listenAddress, clock, dial, hasPrimary: () => primary.isHeard, view: () => VIEW };
    onTestFinished((await startForwarding(input)).close);
    const init = { keepalive: false };
    return {
      clock,
      primary,
      socketPath,
      hanging: hanging.promise,
      asOwner: (path: string, more: RequestInit = {}) =>
        fetch(`http://davit${path}`, { ...init, ...more, unix: socketPath }),
      overTcp: (path: string) => fetch(`http://127.0.0.1:${listenAddress.port}${path}`, init),
    };
  }

  test("the standby forwards a request to the primary with the cluster owner's rights only if the request arrived on the owner's Unix socket", async () => {
    const { asOwner, overTcp, socketPath } = await startStandby();
    expect(await (await asOwner("/", { method: "PUT", body: randomBytes(5_000_000) })).text()).toBe("owner 5000000");
    expect(await (await overTcp("/")).text()).toBe("network 0");
    expect(statSync(socketPath).mode & 0o777).toBe(0o600);
  });

  test("without a primary, the standby answers 503 and gives the reason only to the cluster's owner", async () => {
    const { asOwner, overTcp, primary } = await startStandby();
    primary.isHeard = false;
    expect(await (await asOwner("/v1/standby")).json()).toEqual(VIEW);
    expect(await (await asOwner("/v1/health")).json()).toMatchObject({
      status: 503,
      hint: expect.stringMatching(/^on n1: `sudo systemctl start davit`.* on n2: `sudo davit takeover`$/),
    });
    const refused = await overTcp("/v1/standby");
    expect([refused.status, (await refused.text()).includes("n1")]).toEqual([503, false]);
  });

  test("a forwarded request ends when the primary stops responding, and the standby forwards requests again when the primary is back", async () => {
    const { asOwner, primary, clock, hanging } = await startStandby();
    const outcome = asOwner("/hang", { method: "POST" }).then(
      () => "answered",
      () => "ended",
    );
    await hanging;
    primary.isHeard = false;
    await clock.advance(1_000);
    expect(await outcome).toBe("ended");
    Object.assign(primary, { isHeard: true, isStarting: true });
    expect((await asOwner("/")).status).toBe(503);
    primary.isStarting = false;
    expect(await (await asOwner("/")).text()).toBe("owner 0");
  });
});

describe("layers", () => {
  async function twoStores(freeBytes = 2 ** 40) {
    const [ownFolder, otherFolder] = [folder(), join(folder(), "images")];
    const other = new BlobStore(otherFolder, async () => ({ freeBytes, totalBytes: 2 ** 40 }));
    const dial = await otherMember((request, stream) =>
      receiveLayers(stream, other, request.service === "layers" ? request.blobs : [], 0),
    );
    const layer = (sizeBytes: number): ImageBlob & { readonly hex: string; readonly bytes: Buffer } => {
      const bytes = randomBytes(sizeBytes);
      const hex = createHash("sha256").update(bytes).digest("hex");
      writeFileSync(join(ownFolder, hex), bytes);
      return Object.defineProperty({ digest: `sha256:${hex}`, sizeBytes, hex, bytes }, "bytes", { enumerable: false });
    };
    const sender = new LayerSender(new BlobStore(ownFolder));
    return { ownFolder, otherFolder, other, layer, send: (...blobs: ImageBlob[]) => sender.send(dial, blobs) };
  }

  test("the standby coordinator receives each image layer once, even from two concurrent transfers, and an interrupted transfer is resumed", async () => {
    const { ownFolder, otherFolder, other, layer, send } = await twoStores();
    const [large, begun, gone] = [layer(3_000_000), layer(600_000), layer(10)];
    rmSync(join(ownFolder, gone.hex));
    mkdirSync(otherFolder);
    writeFileSync(join(otherFolder, `${begun.hex}.part`), begun.bytes.subarray(0, 300_001));
    await Promise.all([send(large), send(begun, large, begun, gone)]);
    const sizes = await Promise.all([large, begun, gone].map(({ digest }) => other.sizeOf(digest)));
    expect(sizes).toEqual([3_000_000, 600_000, undefined]);
  });

  test("a standby without room for a layer tells how much it lacks", async () => {
    const { layer, send } = await twoStores(UPLOAD_RESERVE_BYTES + 100);
    await expect(send(layer(300))).rejects.toMatchObject({ shortfallBytes: 200 });
  });

  test("copying an image layer to the standby coordinator fails with the standby's error if the standby cannot store the layer", async () => {
    const { otherFolder, layer, send } = await twoStores();
    writeFileSync(otherFolder, "not a folder");
    await expect(send(layer(3_000_000))).rejects.toThrow("cannot store a layer");
  });
});
