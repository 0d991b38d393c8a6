// Who may use the dashboard. A code works once and becomes a session of two halves: a cookie, which scripts cannot read, and a key in the
// page's storage. The cookie alone would not do, because browsers send it to every port of 127.0.0.1.

import { createHash, randomBytes } from "node:crypto";

export type Session = { readonly cookie: string; readonly key: string };

export class Logins {
  #code = secret();
  readonly #sessions = new Set<string>();

  /** The code for the next browser. */
  get code(): string {
    return this.#code;
  }

  /** Undefined if the code is wrong or used. */
  redeem(code: string): Session | undefined {
    if (digest(code) !== digest(this.#code)) return undefined;
    this.#code = secret();
    const session = { cookie: secret(), key: secret() };
    this.#sessions.add(digest(session.cookie, session.key));
    return session;
  }

  has({ cookie, key }: Session): boolean {
    return this.#sessions.has(digest(cookie, key));
  }
}

function secret(): string {
  return randomBytes(16).toString("hex");
}

/** Secrets are compared by digest, so the time that it takes says nothing about them. */
function digest(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}
