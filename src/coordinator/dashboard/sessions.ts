// Logs browsers in to the dashboard that the ingress serves, with a token or an invitation (a link that works
// once). Failed logins are rate-limited for each client address, and written to the audit log.

import type { Backend } from "#api/backend/backend.ts";
import { LoginThrottle } from "#auth/login-throttle.ts";
import { issueUserToken, UserTokenCache } from "#auth/user-tokens.ts";
import { DavitError } from "#core/base/errors.ts";
import { clientKeyOf } from "#core/base/ip-address.ts";
import {
  endSession,
  findTokenByInvitation,
  findSessionToken,
  startSession,
} from "#core/commands/access/dashboard-logins.ts";
import { truncateAuditEntry, type Command } from "#core/commands/base/command.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { UserToken } from "#core/model/records.ts";
import { createSession, type Session, sessionDigest } from "#dashboard/logins.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { Signer, Verifier } from "#ports/signer.ts";

/** The actor of all failed logins, so that they share one limit in the audit log. No token can have this name. */
const ANONYMOUS = "(anonymous)";
/** The secret of an invitation is hexadecimal, and a token never is. */
const isToken = (secret: string): boolean => !/^[0-9a-f]+$/.test(secret);

export type DashboardSessionsInput = {
  readonly backend: Pick<Backend, "world" | "nowMs" | "mutate" | "auditDeniedRequest">;
  readonly hasher: Hasher;
  readonly signer: Signer;
  readonly verifier: Verifier;
};

export class DashboardSessions {
  readonly #input: DashboardSessionsInput;
  readonly #addressThrottle = new LoginThrottle();
  /** Limits successful logins. Each login writes an audit entry, so a viewer could otherwise displace older entries. */
  readonly #tokenThrottle = new LoginThrottle();

  constructor(input: DashboardSessionsInput) {
    this.#input = input;
  }

  /** Exchanges a token, an invitation link or its secret for a session. Throws `unauthenticated` or `too_many`. */
  async logIn(credential: string, address: string): Promise<Session> {
    const secret = credential.split("#invitation=").at(-1) ?? "";
    const { backend, hasher } = this.#input;
    const client = clientKeyOf(address);
    this.#checkThrottle(this.#addressThrottle, client, address, "too many failed logins from this address");
    const invitationDigest = isToken(secret) ? undefined : hasher.hash(secret);
    const token =
      invitationDigest === undefined
        ? await this.#verify(secret)
        : findTokenByInvitation(backend.world().state, invitationDigest, backend.nowMs());
    if (token === undefined) throw this.#auditDeniedLogin(address, invalidSecretError(secret));
    this.#addressThrottle.uncountAttempt(client);
    this.#checkThrottle(this.#tokenThrottle, token.id, address, `too many logins with the token '${token.name}'`);
    const session = createSession();
    const command = startSession({ tokenId: token.id, digest: sessionDigest(session), invitationDigest });
    const message = `logged in with ${invitationDigest === undefined ? "the token" : "an invitation"}`;
    if (!(await this.#commit(command, { actor: token.name, action: "dashboard.login", subject: address, message })))
      throw this.#auditDeniedLogin(address, invalidSecretError(secret));
    return session;
  }

  async logOut(session: Session, address: string): Promise<void> {
    const actor = this.tokenOf(session)?.name ?? ANONYMOUS;
    const entry = { actor, action: "dashboard.logout", subject: address, message: "logged out" };
    await this.#commit(endSession(sessionDigest(session)), entry);
  }

  /** Returns the session's token, or undefined if the session is unknown or has ended. */
  tokenOf(session: Session): UserToken | undefined {
    const { backend } = this.#input;
    return findSessionToken(backend.world().state, sessionDigest(session), backend.nowMs());
  }

  /**
   * Recreates the signed token string from the token's record, because that string is stored nowhere. The string never
   * leaves the coordinator.
   */
  sign(token: UserToken): Promise<string> {
    const { backend, signer } = this.#input;
    return issueUserToken(signer, clusterOf(backend.world().state).id, token);
  }

  #verify(token: string): Promise<UserToken | undefined> {
    const { backend, verifier } = this.#input;
    const findRecord = (id: string): UserToken | undefined => backend.world().state.userToken.get(id);
    const context = { verifier, issuer: clusterOf(backend.world().state).id, nowMs: backend.nowMs(), findRecord };
    return new UserTokenCache().check(token, context).catch(() => undefined);
  }

  #checkThrottle(throttle: LoginThrottle, key: string, address: string, reason: string): void {
    const waitMs = throttle.countAttemptOrGetWaitMs(key, this.#input.backend.nowMs());
    if (waitMs === 0) return;
    const hint = `try again in ${Math.ceil(waitMs / 1_000)} s`;
    throw this.#auditDeniedLogin(address, new DavitError("too_many", reason, { hint }));
  }

  /** The message repeats the address, because the audit log merges the subjects of many addresses into one. */
  #auditDeniedLogin(address: string, error: DavitError): DavitError {
    const entry = { actor: ANONYMOUS, action: "dashboard.login", subject: address, outcome: "refused" } as const;
    this.#input.backend.auditDeniedRequest(truncateAuditEntry({ ...entry, message: `${address}: ${error.message}` }));
    return error;
  }

  /** Commits the command, and adds an audit entry if the command changes anything. */
  async #commit<Result>(
    command: Command<Result>,
    entry: Readonly<Record<"actor" | "action" | "subject" | "message", string>>,
  ): Promise<Result> {
    const { result } = await this.#input.backend.mutate((state, context) => {
      const outcome = command(state, context);
      return outcome.changes.length === 0
        ? outcome
        : { ...outcome, audit: [truncateAuditEntry({ ...entry, outcome: "ok" })] };
    });
    return result;
  }
}

function invalidSecretError(secret: string): DavitError {
  const message = isToken(secret)
    ? "this token is wrong, has expired or was revoked"
    : "this link was already used, has expired, or is incomplete";
  return new DavitError("unauthenticated", message, {
    hint: "ask an admin for a new link (`davit dashboard invite NAME`)",
  });
}
