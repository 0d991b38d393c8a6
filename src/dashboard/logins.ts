// Manages logins to the dashboard. A one-time code is exchanged for a session with two parts: an HttpOnly cookie, and a
// key in the page's storage. A cookie alone is not enough, because browsers send it to every port of 127.0.0.1.

import { createHash, randomBytes } from "node:crypto";

export type Session = { readonly cookie: string; readonly key: string };

export class Logins {
  #code = randomSecret();
  readonly #sessions = new Set<string>();

  /** The one-time code for the next login. */
  get code(): string {
    return this.#code;
  }

  /** Exchanges the code for a session. Returns undefined if the code is wrong or was already used. */
  redeem(code: string): Session | undefined {
    if (digest(code) !== digest(this.#code)) return undefined;
    this.#code = randomSecret();
    const session = { cookie: randomSecret(), key: randomSecret() };
    this.#sessions.add(digest(session.cookie, session.key));
    return session;
  }

  has({ cookie, key }: Session): boolean {
    return this.#sessions.has(digest(cookie, key));
  }
}

function randomSecret(): string {
  return randomBytes(16).toString("hex");
}

/** Secrets are compared by their digests, which prevents timing attacks. */
function digest(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}
