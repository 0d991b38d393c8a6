// Sends an invited device's requests to the coordinator. The device logs in to a gateway with the invitation's SSH key,
// which leads only to the coordinator. Each request has its own connection, and every request may be repeated.

import { randomUUID } from "node:crypto";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { SSH_USER } from "../base/paths.ts";
import { formatAddress } from "../base/target.ts";
import { connect } from "../connection/connection.ts";
import { DialPolicy } from "../connection/dial-policy.ts";
import { execStream } from "../connection/dial.ts";
import { type JoinCall, type JoinCalls, signMessage, UNKNOWN_INVITATION_LINE, verifyMessage } from "./messages.ts";
import { type JoinToken, loginKeyOf } from "./token.ts";

export type CallCoordinator = <Call extends JoinCall>(
  call: Call,
  body: JoinCalls[Call]["request"],
) => Promise<JoinCalls[Call]["reply"]>;

export type Timers = { readonly nowMs: () => number; readonly sleep: (delayMs: number) => Promise<void> };

const TIMEOUTS = { connectTimeoutMs: 15_000, handshakeTimeoutMs: 60_000 } as const;
const KEEP_ALIVE = { intervalMs: 10_000, maxMissed: 5 } as const;
/** The first request fails at once, because the user is still watching. Later ones outlast a short outage. */
const RETRIES = { count: 6, delayMs: 10_000 } as const;
/** The largest reply is the mesh of 254 nodes, about 130 KB. */
const MAX_REPLY_CHARS = 4 * 1024 * 1024;

type Gateway = JoinToken["gateways"][number];
type Failure = { readonly gateway: Gateway; readonly error: unknown };

export function createCoordinatorCalls(token: JoinToken, { nowMs, sleep }: Timers): CallCoordinator {
  const { secret } = token;
  let { gateways } = token;
  let hasAnswered = false;

  async function askAnyGateway(call: JoinCall, body: unknown, failures: Failure[]) {
    for (const gateway of gateways) {
      const nonce = randomUUID();
      try {
        const line = await exchange(gateway, secret, signMessage(secret, "request", { nonce, call, body }));
        if (line === UNKNOWN_INVITATION_LINE) throw new DavitError("ssh_failed", line, { kind: "ssh_keys_refused" });
        const reply = verifyMessage(secret, "reply", line);
        if (reply?.nonce !== nonce) throw new Error("the reply does not come from the cluster's coordinator");
        gateways = [gateway, ...gateways.filter((other) => other !== gateway)];
        return reply;
      } catch (error) {
        failures.push({ gateway, error });
      }
    }
    return undefined;
  }

  return async <Call extends JoinCall>(call: Call, body: JoinCalls[Call]["request"]) => {
    for (let retriesLeft = hasAnswered ? RETRIES.count : 0; ; retriesLeft--) {
      const failures: Failure[] = [];
      const reply = await askAnyGateway(call, body, failures);
      if (reply !== undefined && "error" in reply) {
        const { code, message, hint } = reply.error;
        throw new DavitError(code, message, hint === undefined ? {} : { hint });
      }
      hasAnswered ||= reply !== undefined;
      if (reply !== undefined) return reply.body as JoinCalls[Call]["reply"];
      if (retriesLeft === 0 || nowMs() > token.expiresAtMs) throw noAnswerError(token, failures, nowMs());
      await sleep(RETRIES.delayMs);
    }
  };
}

async function exchange({ hostKey, ...address }: Gateway, secret: string, request: string): Promise<string> {
  const connection = await connect(
    [
      {
        target: { user: SSH_USER, ...address },
        credentials: { identities: [loginKeyOf(secret).privateKey] },
        hostKeyRule: { kind: "pinned", hostKey },
      },
    ],
    { dialPolicy: new DialPolicy(), keepAlive: KEEP_ALIVE, ...TIMEOUTS },
  );
  try {
    return await new Promise<string>((resolve, reject) => {
      let text = "";
      void connection.closed.then((reason) => reject(new Error(reason)));
      // The key's forced command runs instead of this one.
      execStream(connection, "join", "the connection to the coordinator", (channel) => {
        channel.setEncoding("utf8").on("data", (chunk: string) => {
          text += chunk;
          if (text.endsWith("\n") || text.length > MAX_REPLY_CHARS) resolve(text.trimEnd().split("\n").at(-1) ?? "");
        });
        channel.once("error", reject).once("close", () => reject(new Error("the coordinator did not answer")));
        channel.write(`${request}\n`);
      }).catch(reject);
    });
  } finally {
    connection.close();
  }
}

/** The device's clock may be wrong, so it only explains a refusal and never causes one. */
function noAnswerError({ expiresAtMs }: JoinToken, failures: readonly Failure[], nowMs: number): DavitError {
  const isRefused = failures.some(({ error }) => error instanceof DavitError && error.kind === "ssh_keys_refused");
  if (isRefused && nowMs > expiresAtMs)
    return new DavitError(
      "unauthenticated",
      `cannot join: the token expired at ${new Date(expiresAtMs).toISOString()}`,
      {
        hint: "run `davit node invite` again, and join with the new token. The steps that are done are not repeated",
      },
    );
  if (isRefused)
    return new DavitError("unauthenticated", "cannot join: the gateways do not accept this token", {
      hint: "the token has expired, a newer one for the same name has replaced it, its node was removed, or the coordinator is not running. Run `davit node invite` again",
    });
  return new DavitError("ssh_failed", "cannot join: no gateway leads to the coordinator", {
    details: failures.map(({ gateway, error }) => ({ where: formatAddress(gateway), message: reasonOf(error) })),
    hint: "this device must reach the SSH port of a gateway. Check its network and the gateways' addresses (`davit site ls`), then run the same command again. A token has the gateways of the time when it was made: after adding or changing one, run `davit node invite` again",
  });
}
