// Opens the primary coordinator's connections to the standby coordinator.

import { DavitError } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { PairReplyBody, PairRequestBody, PairReply, PairRequest } from "#core/pair/messages.ts";
import type { DatabaseHead } from "#core/pair/pair-record.ts";
import { Channel, BufferedStream } from "./channel.ts";
import type { PairContext } from "./context.ts";

export class StandbyLink {
  readonly channel: Channel<PairRequest, PairReply>;
  readonly #address: Pick<PairRequest, "pair" | "to">;

  constructor({ localData, network, clock, identity }: PairContext, standby: NodeId) {
    this.#address = { pair: identity.pair, to: standby };
    this.channel = new Channel(
      async () => new BufferedStream(await network.dialMember(localData.nodeOf(standby), localData.state), clock),
    );
  }

  /** `buildCall` runs right before sending. Rejects if the standby does not answer in time, or reports a failure. */
  async request(buildCall: () => PairRequestBody, timeoutMs: number): Promise<PairReplyBody> {
    const reply = await this.channel.call((seq) => ({ ...buildCall(), ...this.#address, seq }), timeoutMs);
    if (reply.type === "failed") throw new DavitError("unavailable", reply.message);
    return reply;
  }

  /** Resolves with what the standby has on its disk after the call. */
  async sendAndGetHead(call: PairRequestBody, timeoutMs: number): Promise<DatabaseHead> {
    const reply = await this.request(() => call, timeoutMs);
    if (reply.type !== "done") throw new DavitError("unavailable", "the machine is not a member of this pair");
    return reply.head;
  }
}
