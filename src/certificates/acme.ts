// Gets certificates from an ACME server (RFC 8555): registers an account, orders one host name, answers the challenge,
// sends the CSR and downloads the certificate. Errors quote the server's message and name the host. Also asks the
// server when to renew (RFC 9773).

import { createHash, createPublicKey } from "node:crypto";
import { calculateJwkThumbprint, exportJWK, FlattenedSign, importPKCS8, type JWK } from "jose";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import {
  type CertificateIssuer,
  IssueRefusedError,
  type IssueRequest,
  type ChallengeResponse,
  type RenewalInfo,
} from "#ports/certificate-issuer.ts";
import type { Clock } from "#ports/clock.ts";
import { renewalIdOf } from "./inspect.ts";
import { certificateRequest } from "./x509.ts";

const REQUEST_TIMEOUT_MS = 30_000;
/** Timeout for polling an authorization or an order. Validation takes seconds; a stuck order is retried later. */
const POLL_TIMEOUT_MS = 120_000;
const POLL_INTERVAL_MS = 1_000;
/** How long a suggested renewal window is valid if the server sends no Retry-After. Same value as Let's Encrypt. */
const DEFAULT_RENEWAL_INFO_TTL_MS = 6 * 3_600_000;
/**
 * Maximum attempts of a request whose nonce is rejected. A server may reject a nonce at any time; its error response
 * contains a new nonce.
 */
const MAX_NONCE_ATTEMPTS = 4;

export type AcmeSettings = {
  readonly directoryUrl: string;
  readonly email?: string | undefined;
  /** PEM of the CA that signed the ACME server's TLS certificate, if it is not a public CA. */
  readonly caPem?: string | undefined;
  /** Use DNS-01 challenges instead of HTTP-01. */
  readonly useDnsChallenge: boolean;
};

type Directory = {
  readonly newNonce: string;
  readonly newAccount: string;
  readonly newOrder: string;
  readonly renewalInfo?: string;
};
type Problem = { readonly type?: string; readonly detail?: string };
type Order = {
  readonly status: string;
  readonly authorizations: readonly string[];
  readonly finalize: string;
  readonly certificate?: string;
  readonly error?: Problem;
};
type Challenge = { readonly type: string; readonly url: string; readonly token: string; readonly error?: Problem };
type Authorization = { readonly status: string; readonly challenges: readonly Challenge[] };
type AcmeResponse = { readonly headers: Headers; readonly text: string };

/** Creates a certificate issuer for one ACME server. */
export function createAcmeIssuer(settings: AcmeSettings, clock: Clock): CertificateIssuer {
  return {
    directoryUrl: settings.directoryUrl,
    challengeKind: () => (settings.useDnsChallenge ? "dns" : "http"),
    issue: (request) => new CertificateOrder(settings, clock, request).run(),
    renewalInfo: (certificatePem) => fetchRenewalInfo(settings, clock, certificatePem),
  };
}

/** Fetches the server's suggested renewal window for a certificate. Returns undefined if there is none. */
async function fetchRenewalInfo(settings: AcmeSettings, clock: Clock, pem: string): Promise<RenewalInfo | undefined> {
  const id = renewalIdOf(pem);
  if (id === undefined) return undefined;
  const { renewalInfo } = (await (await sendRequest(settings, settings.directoryUrl)).json()) as Partial<Directory>;
  if (renewalInfo === undefined) return undefined;
  const response = await sendRequest(settings, `${renewalInfo.replace(/\/$/, "")}/${id}`);
  if (!response.ok) return undefined;
  const { suggestedWindow: window } = (await response.json()) as {
    readonly suggestedWindow?: { readonly start: string; readonly end: string };
  };
  const [fromMs, untilMs] = [Date.parse(window?.start ?? ""), Date.parse(window?.end ?? "")];
  const ttlMs = retryAfterOf(response.headers, clock.nowMs()) ?? DEFAULT_RENEWAL_INFO_TTL_MS;
  return fromMs < untilMs ? { fromMs, untilMs, validForMs: ttlMs } : undefined;
}

function sendRequest({ caPem }: AcmeSettings, url: string, init: RequestInit = {}): Promise<Response> {
  const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  return fetch(url, { ...init, signal, ...(caPem === undefined ? {} : { tls: { ca: caPem } }) });
}

/**
 * Converts a Retry-After header (seconds or a date) to milliseconds from now. Returns undefined if it is missing,
 * invalid or in the past.
 */
export function retryAfterOf(headers: Headers, nowMs: number): number | undefined {
  const text = headers.get("retry-after") ?? "";
  const ms = /^\d{1,9}$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - nowMs;
  return ms > 0 ? ms : undefined;
}

/** Runs the ACME protocol for one certificate. */
class CertificateOrder {
  readonly #settings: AcmeSettings;
  readonly #clock: Clock;
  readonly #request: IssueRequest;
  #nonce: string | undefined;
  #directory: Directory | undefined;
  #accountUrl: string | undefined;

  constructor(settings: AcmeSettings, clock: Clock, request: IssueRequest) {
    this.#settings = settings;
    this.#clock = clock;
    this.#request = request;
    this.#accountUrl = request.account.url;
  }

  async run(): Promise<string> {
    const { host, keyPem } = this.#request;
    const directory = await this.#readDirectory();
    this.#directory = directory;
    const orderResponse = await this.#createOrder(directory, host);
    const orderUrl = orderResponse.headers.get("location") ?? "";
    const order = JSON.parse(orderResponse.text) as Order;
    for (const url of order.authorizations) await this.#authorize(url);
    await this.#waitForStatus(orderUrl, ["ready", "valid"]);
    const csr = Buffer.from(certificateRequest([host], keyPem)).toString("base64url");
    await this.#post(order.finalize, { csr });
    const { certificate = "" } = await this.#waitForStatus(orderUrl, ["valid"]);
    return (await this.#post(certificate)).text;
  }

  async #readDirectory(): Promise<Directory> {
    const { directoryUrl } = this.#settings;
    const response = await this.#fetch(directoryUrl, {}).catch((error: unknown) => {
      throw error instanceof AcmeProblemError ? this.#createError(formatProblem(error.problem)) : error;
    });
    try {
      const directory = JSON.parse(response.text) as Partial<Directory>;
      const { newNonce, newAccount, newOrder } = directory;
      if ([newNonce, newAccount, newOrder].every((url) => typeof url === "string")) return directory as Directory;
    } catch {
      // invalid JSON gets the same error as an invalid directory, below
    }
    throw this.#createError(`${directoryUrl} is not the directory of an ACME server`);
  }

  /**
   * Creates the order. For a renewal, `replaces` names the old certificate. The server may not recognise that
   * certificate, or may have replaced it already. In that case the order is sent again without `replaces`.
   */
  async #createOrder(directory: Directory, host: string): Promise<AcmeResponse> {
    const payload = { identifiers: [{ type: "dns", value: host }] };
    const { replacedCertificatePem } = this.#request;
    const id =
      replacedCertificatePem === undefined || directory.renewalInfo === undefined
        ? undefined
        : renewalIdOf(replacedCertificatePem);
    if (id === undefined) return await this.#postOrder(directory, payload);
    try {
      return await this.#postOrder(directory, { ...payload, replaces: id });
    } catch (error) {
      if (!(error instanceof AcmeProblemError) || error.problem.type?.endsWith(":rateLimited") === true) throw error;
      return await this.#postOrder(directory, payload);
    }
  }

  /**
   * Posts the order, registering the account first if needed. If the server no longer has the account, registers a new
   * account and retries.
   */
  async #postOrder(directory: Directory, payload: object): Promise<AcmeResponse> {
    const hasAccount = this.#accountUrl !== undefined;
    if (!hasAccount) await this.#register(directory);
    try {
      return await this.#post(directory.newOrder, payload);
    } catch (error) {
      const isAccountMissing =
        error instanceof AcmeProblemError && error.problem.type?.endsWith(":accountDoesNotExist") === true;
      if (!hasAccount || !isAccountMissing) throw error;
      await this.#register(directory);
      return await this.#post(directory.newOrder, payload);
    }
  }

  async #register(directory: Directory): Promise<void> {
    this.#accountUrl = undefined;
    const { email } = this.#settings;
    const contact = email === undefined ? {} : { contact: [`mailto:${email}`] };
    const response = await this.#post(directory.newAccount, { termsOfServiceAgreed: true, ...contact });
    const url = response.headers.get("location");
    if (url === null) throw this.#createError("it returned no account URL");
    await this.#request.account.saveAccountUrl(url);
    this.#accountUrl = url;
  }

  async #authorize(url: string): Promise<void> {
    const authorization = JSON.parse((await this.#post(url)).text) as Authorization;
    if (authorization.status === "valid") return;
    const type = this.#settings.useDnsChallenge ? "dns-01" : "http-01";
    const challenge = authorization.challenges.find((each) => each.type === type);
    if (challenge === undefined) {
      const offeredTypes = authorization.challenges.map((each) => each.type).join(", ");
      throw this.#createError(`it offers no ${type} challenge, only ${offeredTypes}`);
    }
    await this.#request.publishChallenge(await this.#buildChallengeResponse(challenge));
    await this.#post(challenge.url, {});
    const deadlineMs = this.#clock.bootMs() + POLL_TIMEOUT_MS;
    for (;;) {
      const response = await this.#post(url);
      const { status, challenges } = JSON.parse(response.text) as Authorization;
      if (status === "valid") return;
      if (status !== "pending") {
        const problem = challenges.find(({ error }) => error !== undefined)?.error;
        throw this.#createError(problem === undefined ? `the challenge is ${status}` : formatProblem(problem));
      }
      if (this.#clock.bootMs() > deadlineMs) throw this.#createError("it did not validate the challenge in time");
      await this.#sleepBeforePoll(response, deadlineMs);
    }
  }

  async #buildChallengeResponse({ token }: Challenge): Promise<ChallengeResponse> {
    // Validate the token (RFC 8555, section 8.1), because it is inserted into a line of text that every node's proxy
    // parses.
    if (!/^[\w-]{1,512}$/.test(token)) throw this.#createError("its challenge has a token that is not base64url");
    const keyAuthorization = `${token}.${await calculateJwkThumbprint(await this.#publicJwk())}`;
    if (!this.#settings.useDnsChallenge) return { kind: "http", token, keyAuthorization };
    const value = createHash("sha256").update(keyAuthorization).digest("base64url");
    return { kind: "dns", name: `_acme-challenge.${this.#request.host.replace(/^\*\./, "")}`, value };
  }

  async #waitForStatus(url: string, statuses: readonly string[]): Promise<Order> {
    const deadlineMs = this.#clock.bootMs() + POLL_TIMEOUT_MS;
    for (;;) {
      const response = await this.#post(url);
      const order = JSON.parse(response.text) as Order;
      if (statuses.includes(order.status)) return order;
      if (order.status === "invalid")
        throw this.#createError(order.error === undefined ? "its order is invalid" : formatProblem(order.error));
      if (this.#clock.bootMs() > deadlineMs) throw this.#createError(`its order is still ${order.status}`);
      await this.#sleepBeforePoll(response, deadlineMs);
    }
  }

  /** Sleeps for the server's Retry-After, but not past the deadline. */
  async #sleepBeforePoll({ headers }: AcmeResponse, deadlineMs: number): Promise<void> {
    const delayMs = Math.max(retryAfterOf(headers, this.#clock.nowMs()) ?? 0, POLL_INTERVAL_MS);
    await this.#clock.sleep(Math.min(delayMs, Math.max(deadlineMs - this.#clock.bootMs(), POLL_INTERVAL_MS)));
  }

  /** Sends a POST signed with the account key. Without a payload it only reads the resource (POST-as-GET). */
  async #post(url: string, payload?: unknown): Promise<AcmeResponse> {
    for (let attempt = 1; ; attempt++) {
      const nonce = this.#nonce ?? (await this.#newNonce());
      this.#nonce = undefined;
      const key = await importPKCS8(this.#request.account.keyPem, "ES256");
      const keyHeader = this.#accountUrl === undefined ? { jwk: await this.#publicJwk() } : { kid: this.#accountUrl };
      const text = payload === undefined ? "" : JSON.stringify(payload);
      const jws = await new FlattenedSign(new TextEncoder().encode(text))
        .setProtectedHeader({ alg: "ES256", nonce, url, ...keyHeader })
        .sign(key);
      const headers = { "content-type": "application/jose+json" };
      try {
        return await this.#fetch(url, { method: "POST", headers, body: JSON.stringify(jws) });
      } catch (error) {
        const isBadNonce = error instanceof AcmeProblemError && error.problem.type?.endsWith(":badNonce") === true;
        if (!isBadNonce || attempt >= MAX_NONCE_ATTEMPTS) throw error;
      }
    }
  }

  async #newNonce(): Promise<string> {
    const url = this.#directory?.newNonce ?? "";
    await this.#fetch(url, { method: "HEAD" });
    if (this.#nonce === undefined) throw this.#createError("it returned no nonce");
    return this.#nonce;
  }

  async #fetch(url: string, init: RequestInit): Promise<AcmeResponse> {
    let response: Response;
    let text: string;
    try {
      response = await sendRequest(this.#settings, url, init);
      text = await response.text();
    } catch (error) {
      throw this.#createError(`it does not answer: ${reasonOf(error)}`);
    }
    this.#nonce = response.headers.get("replay-nonce") ?? this.#nonce;
    if (response.ok) return { headers: response.headers, text };
    const retryAfterMs = retryAfterOf(response.headers, this.#clock.nowMs());
    throw new AcmeProblemError(this.#createError("").message, parseProblem(text, response.status), retryAfterMs);
  }

  async #publicJwk(): Promise<JWK> {
    return await exportJWK(createPublicKey(this.#request.account.keyPem));
  }

  #createError(reason: string): DavitError {
    const { host } = new URL(this.#settings.directoryUrl);
    return new DavitError("unavailable", `cannot get a certificate for ${this.#request.host} from ${host}: ${reason}`);
  }
}

/** An error response with a problem document (RFC 7807). */
class AcmeProblemError extends IssueRefusedError {
  readonly problem: Problem;

  constructor(prefix: string, problem: Problem, retryAfterMs: number | undefined) {
    super(`${prefix}${formatProblem(problem)}`, retryAfterMs);
    this.problem = problem;
  }
}

function parseProblem(text: string, status: number): Problem {
  try {
    return JSON.parse(text) as Problem;
  } catch {
    return { detail: `status ${status} ${text.slice(0, 200)}` };
  }
}

/** Formats a problem document, for example "DNS problem: NXDOMAIN looking up A for shop.example.com (dns)". */
function formatProblem(problem: Problem): string {
  const kind = problem.type?.replace("urn:ietf:params:acme:error:", "");
  return `${problem.detail ?? "no reason given"}${kind === undefined ? "" : ` (${kind})`}`;
}
