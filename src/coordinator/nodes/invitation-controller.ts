// Invites devices as edge nodes. While invitations are open, it keeps a tunnel to each gateway, through which the
// devices' requests arrive. The gateway accepts the SSH keys of the invitations only as long as that tunnel is open.

import { Duplex } from "node:stream";
import type { InvitationRequest, InvitationView } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { type CommandContext, withAudit } from "#core/commands/base/command.ts";
import { inviteNode, openInvitationsOf } from "#core/commands/nodes/invitations.ts";
import { gatewaysOf } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import { Tunnel, type TunnelSocket } from "#core/protocol/tunnel.ts";
import type { Random } from "#ports/random.ts";
import { encodeToken, loginKeyOf, SECRET_BYTES } from "#ssh/invitation/token.ts";
import { FORWARDING_HINT } from "#ssh/links/gateway-links.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";

const REOPEN_DELAY_MS = 1_000;
/** How long a new invitation waits until the gateways accept its key. */
const LISTEN_TIMEOUT_MS = 15_000;
const LISTEN_POLL_MS = 50;
/** A request lists some keys and names of volumes. */
const MAX_REQUEST_BYTES = 256 * 1024;
/** A connection carries one request, so it ends well before this time. */
const CONNECTION_TIMEOUT_MS = 120_000;

export type InvitationControllerInput = {
  readonly random: Random;
  readonly commandContext: () => CommandContext;
  readonly encrypt: (text: string) => string;
  /** `keys` are the base64 parts of the invitations' SSH keys, separated by commas. */
  readonly openTunnel: (gateway: Node, keys: string) => Promise<TunnelSocket>;
  readonly allowsForwarding: (gateway: Node) => Promise<boolean>;
  /** Returns the reply to a device's request. */
  readonly answer: (line: string) => Promise<string>;
};

export class InvitationController extends Controller {
  readonly #input: InvitationControllerInput;
  readonly #tunnels = new Map<NodeId, { readonly keys: string; readonly tunnel: Tunnel }>();
  /** Why the last attempt to open a gateway's tunnel failed. */
  readonly #failures = new Map<NodeId, string>();

  constructor(context: ControllerContext, input: InvitationControllerInput) {
    super(context, { name: "invitations", wakeOn: "any change" });
    this.#input = input;
  }

  /** Resolves when a device can use the token. `actor` is the caller's name for the audit log. */
  async invite({ name, site }: InvitationRequest, actor: string): Promise<InvitationView> {
    const { queue } = this.context;
    const { random, encrypt, commandContext } = this.#input;
    const secret = Buffer.from(random.bytes(SECRET_BYTES)).toString("base64url");
    const { publicKey } = loginKeyOf(secret);
    const command = inviteNode({ name, site, publicKey, encryptedSecret: encrypt(secret), invitedBy: actor });
    // A dry run first, because its errors are more specific than those of the gateways.
    command(queue.state, commandContext());
    await this.#checkGateways(name);
    const { result } = await queue.commit((state) => withAudit(actor, "node.invite", command)(state, commandContext()));
    await this.#waitForGateways(name, publicKey);
    const gateways = gatewaysOf(queue.state).flatMap(({ gateway, address, hostKey }) =>
      gateway === undefined ? [] : [{ host: gateway.host, port: address.port, hostKey }],
    );
    const { expiresAtMs } = result;
    const token = encodeToken({ secret, expiresAtMs, gateways });
    return { name, site: result.site, token, expiresAt: new Date(expiresAtMs).toISOString() };
  }

  override stop(): void {
    super.stop();
    for (const { tunnel } of this.#tunnels.values()) tunnel.close();
  }

  protected override reconcile(): NextRunMs {
    const nowMs = this.context.clock.nowMs();
    const invitations = openInvitationsOf(this.context.queue.state, nowMs);
    const keys = invitations.map(({ publicKey }) => keyPartOf(publicKey)).join(",");
    const gateways = keys === "" ? [] : this.#readyGateways();
    for (const [id, { tunnel }] of this.#tunnels) if (!gateways.some((gateway) => gateway.id === id)) tunnel.close();
    for (const gateway of gateways)
      if (this.#tunnels.get(gateway.id)?.keys !== keys) this.jobs.run(gateway.id, () => this.#open(gateway, keys));
    return keys === "" ? undefined : Math.min(...invitations.map(({ expiresAtMs }) => expiresAtMs)) - nowMs;
  }

  #readyGateways(): readonly Node[] {
    const { state, presence } = this.context.worldOf(this.context.queue.state);
    return gatewaysOf(state).filter(({ id }) => presence.get(id) === "ready");
  }

  async #checkGateways(name: string): Promise<void> {
    const gateways = this.#readyGateways();
    if (gateways.length === 0)
      throw new DavitError("unavailable", `cannot invite ${name}: no gateway is connected`, {
        hint: "see `davit node ls`",
      });
    for (const gateway of gateways) {
      // A gateway that does not answer now is no reason to refuse: the device can use another.
      if (await this.#input.allowsForwarding(gateway).catch(() => true)) continue;
      const reason = `the SSH server of the gateway ${gateway.name} does not forward TCP, so the coordinator cannot reach edge nodes through it`;
      throw new DavitError("conflict", `cannot invite ${name}: ${reason}`, { hint: FORWARDING_HINT });
    }
  }

  /** Waits until all connected gateways accept the key. After the timeout, one is enough. */
  async #waitForGateways(name: string, publicKey: string): Promise<void> {
    const { clock } = this.context;
    const acceptsKey = ({ id }: Node): boolean => this.#tunnels.get(id)?.keys.includes(keyPartOf(publicKey)) === true;
    const deadlineMs = clock.bootMs() + LISTEN_TIMEOUT_MS;
    while (!this.#readyGateways().every(acceptsKey) && clock.bootMs() < deadlineMs) await clock.sleep(LISTEN_POLL_MS);
    if (this.#readyGateways().some(acceptsKey)) return;
    throw new DavitError("unavailable", `cannot invite ${name}: no gateway has accepted the invitation`, {
      details: gatewaysOf(this.context.queue.state).map((gateway) => ({
        where: gateway.name,
        message: this.#failures.get(gateway.id) ?? "it does not answer",
      })),
      hint: "see `davit node ls`, then run the same command again",
    });
  }

  /** The agent closes the previous tunnel when it accepts the new one, so keys that stay are never refused. */
  async #open(gateway: Node, keys: string): Promise<Retry | undefined> {
    try {
      const tunnel = new Tunnel(await this.#input.openTunnel(gateway, keys), () => this.#acceptDevice());
      this.#failures.delete(gateway.id);
      if (this.isStopped) tunnel.close();
      else void this.#track(gateway.id, keys, tunnel);
      return undefined;
    } catch (error) {
      this.#failures.set(gateway.id, reasonOf(error));
      return { reason: reasonOf(error) };
    }
  }

  async #track(id: NodeId, keys: string, tunnel: Tunnel): Promise<void> {
    this.#tunnels.get(id)?.tunnel.close();
    this.#tunnels.set(id, { keys, tunnel });
    await tunnel.closed;
    if (this.#tunnels.get(id)?.tunnel === tunnel) this.#tunnels.delete(id);
    if (!this.isStopped) this.context.clock.after(REOPEN_DELAY_MS, () => this.wake());
  }

  /** Returns a connection that reads one line and answers it. The device closes it. */
  #acceptDevice(): Duplex {
    let request = Buffer.alloc(0);
    const socket = new Duplex({
      read: () => undefined,
      write: (bytes: Uint8Array, _encoding, done) => {
        const isComplete = request.includes("\n");
        request = Buffer.concat([request, bytes]);
        if (isComplete || request.length > MAX_REQUEST_BYTES) return done(new Error("the request is too large"));
        if (request.includes("\n"))
          this.#input.answer(request.toString().trimEnd()).then(
            (reply) => socket.push(`${reply}\n`),
            () => socket.destroy(),
          );
        return done();
      },
    });
    const timer = this.context.clock.after(CONNECTION_TIMEOUT_MS, () => socket.destroy());
    return socket.once("close", () => timer.cancel());
  }
}

function keyPartOf(publicKey: string): string {
  return publicKey.split(" ")[1] ?? "";
}
