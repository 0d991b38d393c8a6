// Tests the ACME client against a server that rejects orders and loses accounts and nonces: which accounts are saved,
// which requests are retried, and which errors are reported.

import { decodeProtectedHeader } from "jose";
import { afterEach, describe, expect, test } from "vitest";
import { createAcmeIssuer } from "#certificates/acme.ts";
import { newKey } from "#certificates/x509.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

type Problem = { readonly status: number; readonly type: string; readonly detail: string };

/** A fake ACME server that registers accounts and rejects every order. Each nonce is valid once. */
class AcmeServer {
  readonly accounts: string[] = [];
  readonly #known = new Set<string>();
  readonly #nonces = new Set<string>();
  /** Number of unused nonces that the server will still reject. */
  lostNonces = 0;
  readonly #server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => this.#answer(request) });

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`;
  }

  forgetAll(): void {
    this.#known.clear();
  }

  async stop(): Promise<void> {
    await this.#server.stop(true);
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const { url } = this;
    if (pathname === "/directory")
      return Response.json({ newNonce: `${url}/nonce`, newAccount: `${url}/account`, newOrder: `${url}/order` });
    if (pathname === "/nonce") return this.#respond(200, {});
    const { protected: header } = (await request.json()) as { readonly protected: string };
    const { nonce, kid } = decodeProtectedHeader({ protected: header }) as { nonce: string; kid?: string };
    if (!this.#nonces.delete(nonce) || this.lostNonces-- > 0)
      return this.#refuse({ status: 400, type: "badNonce", detail: "used before" });
    if (pathname === "/account") {
      const account = `${url}/account/${this.accounts.length + 1}`;
      this.accounts.push(account);
      this.#known.add(account);
      return this.#respond(201, { status: "valid" }, { location: account });
    }
    if (!this.#known.has(kid ?? "")) return this.#refuse({ status: 400, type: "accountDoesNotExist", detail: "who?" });
    return this.#refuse({ status: 429, type: "rateLimited", detail: "too many certificates" });
  }

  #refuse({ status, type, detail }: Problem): Response {
    return this.#respond(status, { type: `urn:ietf:params:acme:error:${type}`, detail });
  }

  #respond(status: number, body: object, headers: Readonly<Record<string, string>> = {}): Response {
    const nonce = `nonce${Math.random()}`;
    this.#nonces.add(nonce);
    return Response.json(body, { status, headers: { ...headers, "replay-nonce": nonce } });
  }
}

const server = new AcmeServer();
afterEach(() => server.forgetAll());

/** Requests one certificate. Returns the accounts that the client asked to save, and the error message. */
async function requestCertificate(
  url?: string,
): Promise<{ readonly kept: readonly string[]; readonly reason: string }> {
  const settings = { directoryUrl: `${server.url}/directory`, useDnsChallenge: false };
  const issuer = createAcmeIssuer(settings, new FakeClock());
  const kept: string[] = [];
  const account = {
    keyPem: newKey(),
    ...(url === undefined ? {} : { url }),
    saveAccountUrl: async (made: string) => void kept.push(made),
  };
  const prove = (): Promise<void> => Promise.reject(new Error("nothing is to be proved"));
  const reason = await issuer
    .issue({ host: "shop.example.com", keyPem: newKey(), account, publishChallenge: prove })
    .then(
      () => "",
      (error: Error) => error.message,
    );
  return { kept, reason };
}

describe("ACME accounts", () => {
  test("an ACME account is saved even if its first order is rejected, because servers limit the number of accounts", async () => {
    const { kept, reason } = await requestCertificate();
    expect(kept).toEqual([server.accounts.at(-1)]);
    expect(reason).toContain("get a certificate for shop.example.com from 127.0.0.1");
    expect(reason).toContain("too many certificates (rateLimited)");
    const before = server.accounts.length;
    expect((await requestCertificate(kept[0])).kept).toEqual([]);
    expect(server.accounts).toHaveLength(before);
  });

  test("when the ACME server no longer recognises the account, the client registers again and saves the account", async () => {
    const { kept, reason } = await requestCertificate(`${server.url}/account/gone`);
    expect(kept).toEqual([server.accounts.at(-1)]);
    expect(reason).toContain("rateLimited");
  });
});

describe("ACME nonces", () => {
  test("an ACME request with a rejected nonce is retried a limited number of times", async () => {
    server.lostNonces = 2;
    expect((await requestCertificate()).reason).toContain("rateLimited");
    server.lostNonces = 100;
    expect((await requestCertificate()).reason).toContain("used before (badNonce)");
    server.lostNonces = 0;
  });
});

test("requesting a certificate from a stopped ACME server fails with an error that says the server does not respond", async () => {
  await server.stop();
  expect((await requestCertificate()).reason).toContain("it does not answer");
});
