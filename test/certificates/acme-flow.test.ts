// Tests the ACME issuance flow against a loopback server that verifies signatures and nonces. Also covers the errors
// when the server rejects a challenge or is unreachable.

import { createHash } from "node:crypto";
import { calculateJwkThumbprint, flattenedVerify, importJWK, type JWK } from "jose";
import { afterEach, describe, expect, test } from "vitest";
import { createAcmeIssuer } from "#certificates/acme.ts";
import { renewalId, renewalIdOf } from "#certificates/inspect.ts";
import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { ChallengeResponse } from "#ports/certificate-issuer.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const HOST = "shop.example.com";

type SignedRequest = { readonly payload: string; readonly nonce: string; readonly jwk?: JWK };

/** A fake ACME server for one account and one host name. */
class Server {
  /** Number of valid nonces that the server will still reject. */
  badNonces = 0;
  /** The error with which the server fails the challenge. If undefined, the challenge succeeds. */
  refusal: { readonly type: string; readonly detail: string } | undefined;
  /** Whether the order becomes "invalid", without an error, after the challenge has succeeded. */
  failsOrder = false;
  accounts = 0;
  /**
   * Number of polls for which the order stays "processing". Those responses carry `retryAfter` as their Retry-After
   * header.
   */
  waits = 0;
  retryAfter = "7";
  /** The suggested renewal window. If undefined, the server offers no renewal information. */
  renewal: { readonly start: string; readonly end: string } | undefined;
  /**
   * The `replaces` certificate ID of each order. With `refusesReplaced`, the server rejects every order that has one.
   */
  readonly replaced: (string | undefined)[] = [];
  refusesReplaced = false;
  readonly asked: string[] = [];
  readonly #server = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: (request) => this.#answer(request) });
  readonly #nonces = new Set<string>();
  #accountKey: JWK | undefined;
  #isProved = false;
  #isFinal = false;

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`;
  }

  stop(): Promise<void> {
    return this.#server.stop(true);
  }

  /** Returns the key authorization that the host must serve over HTTP or publish, hashed, in DNS. */
  async keyAuthorization(token: string): Promise<string> {
    return `${token}.${await calculateJwkThumbprint(this.#accountKey ?? {})}`;
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const at = (path: string): string => `${this.url}${path}`;
    if (pathname === "/directory")
      return this.#json({
        newNonce: at("/nonce"),
        newAccount: at("/account"),
        newOrder: at("/order"),
        ...(this.renewal === undefined ? {} : { renewalInfo: at("/renewal") }),
      });
    if (pathname.startsWith("/renewal/")) {
      this.asked.push(pathname.slice("/renewal/".length));
      return this.#json({ suggestedWindow: this.renewal }, 200, { "retry-after": this.retryAfter });
    }
    if (pathname === "/missing") return new Response("nothing here", { status: 404 });
    if (request.method !== "POST") return this.#json({});
    const spoken = await this.#read(request);
    if (!this.#nonces.delete(spoken.nonce) || this.badNonces-- > 0)
      return this.#json({ type: "urn:ietf:params:acme:error:badNonce" }, 400);
    return await this.#state(pathname, spoken);
  }

  async #state(pathname: string, { payload }: SignedRequest): Promise<Response> {
    const at = (path: string): string => `${this.url}${path}`;
    const status = this.#isFinal ? "valid" : this.#isProved ? "ready" : "pending";
    const order = { status, authorizations: [at("/proof")], finalize: at("/final"), certificate: at("/chain") };
    switch (pathname) {
      case "/account":
        this.accounts += 1;
        return this.#json({}, 201, { location: at("/account/1") });
      case "/order":
        if (payload !== "") {
          const { replaces } = JSON.parse(payload) as { readonly replaces?: string };
          this.replaced.push(replaces);
          if (replaces !== undefined && this.refusesReplaced)
            return this.#json({ type: "urn:ietf:params:acme:error:alreadyReplaced" }, 409);
        }
        if (this.#isProved && this.failsOrder) return this.#json({ ...order, status: "invalid" });
        if (payload === "" && this.#isProved && this.waits-- > 0)
          return this.#json({ ...order, status: "processing" }, 200, { "retry-after": this.retryAfter });
        return this.#json(order, payload === "" ? 200 : 201, { location: at("/order") });
      case "/proof": {
        const { refusal } = this;
        const error = refusal === undefined ? {} : { error: refusal };
        const kinds = ["http-01", "dns-01"];
        const challenges = kinds.map((type) => ({ type, url: at("/look"), token: "token1", ...error }));
        const state = this.#isProved ? (refusal === undefined ? "valid" : "invalid") : "pending";
        return this.#json({ status: state, challenges });
      }
      case "/look":
        this.#isProved = true;
        return this.#json({});
      case "/final":
        expect(JSON.parse(payload)).toMatchObject({ csr: expect.stringMatching(/^[\w-]+$/) });
        this.#isFinal = true;
        return this.#json({ status: "processing" });
      default:
        return new Response(chain(), { headers: this.#headers() });
    }
  }

  async #read(request: Request): Promise<SignedRequest> {
    const jws = (await request.json()) as Parameters<typeof flattenedVerify>[0];
    const head = JSON.parse(Buffer.from(jws.protected ?? "", "base64url").toString()) as Record<string, unknown>;
    expect(head["url"]).toBe(request.url);
    if (head["jwk"] !== undefined) this.#accountKey = head["jwk"] as JWK;
    else expect(head["kid"]).toBe(`${this.url}/account/1`);
    const { payload } = await flattenedVerify(jws, await importJWK(this.#accountKey ?? {}, "ES256"));
    return { payload: Buffer.from(payload).toString(), nonce: String(head["nonce"]) };
  }

  #headers(): Record<string, string> {
    const nonce = crypto.randomUUID();
    this.#nonces.add(nonce);
    return { "replay-nonce": nonce };
  }

  #json(value: unknown, status = 200, headers: Record<string, string> = {}): Response {
    return Response.json(value, { status, headers: { ...this.#headers(), ...headers } });
  }
}

function chain(): string {
  const [authorityKey, keyPem] = [newKey(), newKey()];
  const authority = { certificatePem: newCaCertificate("acme", authorityKey, 0, 1e12), keyPem: authorityKey };
  return newCertificate({ hosts: [HOST], keyPem, authority, nowMs: 0, lifetimeMs: 1e12 });
}

let server = new Server();
afterEach(async () => {
  await server.stop();
  server = new Server();
});

/** A clock that records each sleep and returns immediately. */
class QuickClock extends FakeClock {
  readonly sleeps: number[] = [];

  override sleep(delayMs: number): Promise<void> {
    this.sleeps.push(delayMs);
    return Promise.resolve();
  }
}

async function issue(
  useDnsChallenge: boolean,
  directoryUrl = `${server.url}/directory`,
  clock: FakeClock = new FakeClock(),
  replacedCertificatePem?: string,
) {
  const proofs: ChallengeResponse[] = [];
  const issuer = createAcmeIssuer({ directoryUrl, useDnsChallenge, email: "ops@example.com" }, clock);
  const accounts: string[] = [];
  const chainPem = await issuer.issue({
    host: HOST,
    keyPem: newKey(),
    ...(replacedCertificatePem === undefined ? {} : { replacedCertificatePem }),
    account: { keyPem: newKey(), saveAccountUrl: async (url) => void accounts.push(url) },
    publishChallenge: async (proof) => void proofs.push(proof),
  });
  return { chainPem, accounts, proofs };
}

test("the ACME client registers an account, answers an HTTP challenge and gets a certificate, even if some nonces are rejected", async () => {
  server.badNonces = 2;
  const { chainPem, accounts, proofs } = await issue(false);
  expect(proofs).toEqual([
    { kind: "http", token: "token1", keyAuthorization: await server.keyAuthorization("token1") },
  ]);
  expect(chainPem).toContain("BEGIN CERTIFICATE");
  expect(accounts).toEqual([`${server.url}/account/1`]);
  expect(server.accounts).toBe(1);
});

test("an ACME DNS challenge publishes the digest of the key authorization in the host's _acme-challenge record", async () => {
  const { proofs } = await issue(true);
  const value = createHash("sha256")
    .update(await server.keyAuthorization("token1"))
    .digest("base64url");
  expect(proofs).toEqual([{ kind: "dns", name: `_acme-challenge.${HOST}`, value }]);
});

test("a failed ACME challenge is reported with the host name and the server's error message", async () => {
  server.refusal = { type: "urn:ietf:params:acme:error:dns", detail: "no A record for shop.example.com" };
  const reason = await issue(false).then(() => "none", reasonOf);
  expect(reason).toContain(`get a certificate for ${HOST} from 127.0.0.1`);
  expect(reason).toContain("no A record for shop.example.com (dns)");
});

test("an ACME server that is unreachable or has no valid directory is named in the error", async () => {
  const { url } = server;
  const wrong = `${url}/nonce`;
  expect(await issue(false, wrong).then(() => "none", reasonOf)).toContain(`${wrong} is not the directory of an ACME`);
  const missing = await issue(false, `${url}/missing`).then(() => "none", reasonOf);
  expect(missing).toMatch(/^cannot get a certificate for shop\.example\.com from 127\.0\.0\.1:\d+: status 404/);
  await server.stop();
  const reason = await issue(false, `${url}/directory`).then(() => "none", reasonOf);
  expect(reason).toMatch(
    /^cannot get a certificate for shop\.example\.com from 127\.0\.0\.1:\d+: it does not answer: /,
  );
});

test("the ACME client waits as long as Retry-After says, given in seconds or as a date", async () => {
  const clock = new QuickClock();
  server.waits = 1;
  await issue(false, undefined, clock);
  server.waits = 1;
  server.retryAfter = new Date(clock.nowMs() + 9_000).toUTCString();
  await issue(false, undefined, clock);
  expect(clock.sleeps).toEqual([7_000, 9_000]);
});

describe("ACME renewal information", () => {
  const window = { start: "2027-01-02T04:00:00Z", end: "2027-01-03T04:00:00Z" };

  test("ACME renewal information is requested by certificate ID and stays valid for as long as Retry-After says", async () => {
    server.renewal = window;
    server.retryAfter = "21600";
    const pem = chain();
    const advice = await createAcmeIssuer(
      { directoryUrl: `${server.url}/directory`, useDnsChallenge: false },
      new FakeClock(),
    ).renewalInfo(pem);
    expect(advice).toEqual({
      fromMs: Date.parse(window.start),
      untilMs: Date.parse(window.end),
      validForMs: 21_600_000,
    });
    expect(server.asked).toEqual([renewalIdOf(pem)]);
    server.renewal = undefined;
    const settings = { directoryUrl: `${server.url}/directory`, useDnsChallenge: false };
    expect(await createAcmeIssuer(settings, new FakeClock()).renewalInfo(pem)).toBeUndefined();
  });

  test("an ACME renewal order names the certificate that it replaces, and is retried without that field if the server rejects it", async () => {
    server.renewal = window;
    const pem = chain();
    await issue(false, undefined, new QuickClock(), pem);
    expect(server.replaced).toEqual([renewalIdOf(pem)]);
    server.refusesReplaced = true;
    await issue(false, undefined, new QuickClock(), pem);
    expect(server.replaced.slice(1)).toEqual([renewalIdOf(pem), undefined]);
  });

  test("the renewal ID of a certificate matches the example in RFC 9773", () => {
    const keyId = Buffer.from("69885B6B87464041E1B37B847BA0AE2CDE01C8D4", "hex");
    expect(renewalId(keyId, "87654321")).toBe("aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE");
    expect(renewalId(keyId, "07F")).toBe("aYhba4dGQEHhs3uEe6CuLN4ByNQ.fw");
  });
});

test("an order that is invalid without an error is reported as an invalid order", async () => {
  server.failsOrder = true;
  await expect(issue(false)).rejects.toThrow("its order is invalid");
});
