// Defines the dashboard's sessions, and the logins of `davit dashboard`. A session has two parts: an HttpOnly cookie,
// and a key in the page's storage. A cookie alone is not enough, because browsers send it to every port of a host.

import { createHash, randomBytes } from "node:crypto";

export type Session = { readonly cookie: string; readonly key: string };

export function createSession(): Session {
  return { cookie: randomSecret(), key: randomSecret() };
}

/** Returns the form in which a session is stored and compared. */
export function sessionDigest({ cookie, key }: Session): string {
  return digest(cookie, key);
}

/** Exchanges one-time codes for sessions. The sessions end when this process exits. */
export class LoginSessions {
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
    const session = createSession();
    this.#sessions.add(sessionDigest(session));
    return session;
  }

  has(session: Session): boolean {
    return this.#sessions.has(sessionDigest(session));
  }

  end(session: Session): void {
    this.#sessions.delete(sessionDigest(session));
  }
}

function randomSecret(): string {
  return randomBytes(16).toString("hex");
}

/** Secrets are compared by their digests, which prevents timing attacks. */
function digest(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}
