// Opens the primary's connections to the other member.

import { DavitError } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { PairAnswer, PairCall, PairReply, PairRequest } from "../../core/pair/messages.ts";
import type { Head } from "../../core/pair/row.ts";
import { Channel, Exchange } from "./channel.ts";
import type { PairContext } from "./context.ts";

export class StandbyLink {
  readonly channel: Channel<PairRequest, PairReply>;
  readonly #address: Pick<PairRequest, "pair" | "to">;

  constructor({ own, network, clock, identity }: PairContext, standby: NodeId) {
    this.#address = { pair: identity.pair, to: standby };
    this.channel = new Channel(
      async () => new Exchange(await network.dialMember(own.nodeOf(standby), own.state), clock),
    );
  }

  /** `call` is evaluated right before sending. Rejects if the standby does not answer in time, or reports a failure. */
  async ask(call: () => PairCall, timeoutMs: number): Promise<PairAnswer> {
    const reply = await this.channel.call((seq) => ({ ...call(), ...this.#address, seq }), timeoutMs);
    if (reply.type === "failed") throw new DavitError("unavailable", reply.message);
    return reply;
  }

  /** Resolves with what the standby has on its disk after the call. */
  async order(call: PairCall, timeoutMs: number): Promise<Head> {
    const reply = await this.ask(() => call, timeoutMs);
    if (reply.type !== "done") throw new DavitError("unavailable", "the machine is not a member of this pair");
    return reply.head;
  }
}
