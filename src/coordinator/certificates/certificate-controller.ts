// Issues a certificate for every host name in a route, and renews it before it expires. The internal CA issues
// certificates immediately. Orders to the ACME server run one at a time. `planCertificates` decides which certificates
// are due. Results are stored, so the work continues after a restart.

import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { isRehearsal } from "#core/facts/cluster/rebuild.ts";
import {
  classifyCertificate,
  type FailureText,
  recordCertificateFailure,
  removeCertificateRecords,
  recordIssuedCertificate,
  recordChallenge,
  switchSpares,
} from "#core/ingress/certificate-changes.ts";
import { type RequiredCertificate, planCertificates } from "#core/ingress/plan-certificates.ts";
import type {
  AcmeAccount,
  CertificateAuthority,
  Certificate,
  EncryptedCertificate,
} from "#core/model/network/certificate.ts";
import type { Change } from "#core/model/records.ts";
import { findCluster } from "#core/model/world.ts";
import {
  type CertificateIssuer,
  type CertificateFactory,
  type DnsHook,
  IssueRefusedError,
  type ChallengeResponse,
  type RenewalInfo,
} from "#ports/certificate-issuer.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const DAY_MS = 86_400_000;
const CA_LIFETIME_MS = 3_650 * DAY_MS;
const INTERNAL_CERTIFICATE_LIFETIME_MS = 90 * DAY_MS;
/** How long to wait for all nodes to serve a challenge before validation starts anyway. */
const CHALLENGE_PROPAGATION_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 100;
/** Delay after a failed run, for example because the disk was full. */
const RETRY_MS = 30_000;
/** Maximum time between runs. Timers cannot handle very long delays, and regular wake-ups also catch clock jumps. */
const MAX_SLEEP_MS = 3_600_000;

/**
 * How long to wait before asking again if the ACME server gave no renewal advice. Renewal advice is the time window in
 * which the server suggests renewing a certificate. Requests for advice are always at least `MIN_ADVICE_INTERVAL_MS`
 * apart.
 */
const ADVICE_RETRY_MS = 6 * 3_600_000;
const MIN_ADVICE_INTERVAL_MS = 600_000;

type CachedAdvice = {
  /** Identifies the certificate that the advice applies to. */
  readonly notBeforeMs: number | undefined;
  readonly window: RenewalInfo | undefined;
  readonly fetchedAtMs: number;
  readonly expiresAtMs: number;
};

export type CertificateControllerInput = {
  readonly issuer: CertificateIssuer;
  readonly factory: CertificateFactory;
  readonly dnsHook?: DnsHook | undefined;
  /** Encrypts a value for storage. `decrypt` decrypts it. */
  readonly encrypt: (text: string) => string;
  readonly decrypt: (encrypted: string) => string;
  /** Maps a name to a stable number from 0 to 1. */
  readonly jitterOf: (name: string) => number;
  /** Returns the names of the connected nodes that have not yet applied the routes of a revision. */
  readonly laggingNodes: (revision: number) => readonly string[];
  /** Returns the errors that keep nodes from serving HTTP, keyed by node name. */
  readonly networkErrors: () => ReadonlyMap<string, string>;
};

export class CertificateController extends Controller {
  readonly #input: CertificateControllerInput;
  /**
   * The ACME server's renewal advice, keyed by certificate name. It is kept only in memory and fetched again after a
   * restart.
   */
  readonly #advice = new Map<string, CachedAdvice>();
  /** An order runs beside the issuing of internal certificates, and the two must not each create a CA. */
  readonly #authorityQueue = new SerialQueue();

  constructor(context: ControllerContext, input: CertificateControllerInput) {
    super(context, { name: "certificates", wakeOn: affectsCertificates, retryMs: RETRY_MS });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    const { jitterOf } = this.#input;
    const { toObtain, toDelete, toSwitch, nextCheckAtMs } = planCertificates(
      queue.state,
      clock.nowMs(),
      jitterOf,
      (record) => this.#adviceFor(record),
    );
    if (toSwitch.length > 0) {
      await queue.commit((state) => switchSpares(state, toSwitch));
      return 0;
    }
    const usesAcme = !isRehearsal(queue.state);
    const [nextAcmeOrder] = toObtain.filter(({ source }) => usesAcme && source === "acme");
    // Run one order at a time, because public ACME servers have rate limits. This comes before any await: an order
    // that ended meanwhile would still be in the plan, and be repeated.
    if (nextAcmeOrder !== undefined) this.jobs.run("order", () => this.#issueAcme(nextAcmeOrder));
    if (toDelete.length > 0) await queue.commit((state) => removeCertificateRecords(state, toDelete));
    for (const requiredCertificate of toObtain.filter(({ source }) => source === "internal"))
      await this.#issueInternal(requiredCertificate);
    for (const id of this.#advice.keys()) if (!queue.state.certificate.has(id)) this.#advice.delete(id);
    const needingAdvice = [...queue.state.certificate.values()].filter(
      (record) => usesAcme && this.#needsAdvice(record),
    );
    if (needingAdvice.length > 0) this.jobs.run("renewal advice", () => this.#refreshAdvice(needingAdvice));
    return nextCheckAtMs === undefined ? undefined : Math.min(Math.max(nextCheckAtMs - clock.nowMs(), 0), MAX_SLEEP_MS);
  }

  #adviceFor({ id, notBeforeMs }: Certificate): RenewalInfo | undefined {
    const advice = this.#advice.get(id);
    return advice?.notBeforeMs === notBeforeMs ? advice?.window : undefined;
  }

  /**
   * Fetches renewal advice for these certificates. A failed request is retried later, and renewal also works without
   * advice.
   */
  async #refreshAdvice(records: readonly Certificate[]): Promise<undefined> {
    for (const record of records) if (!this.isStopped) await this.#fetchAdvice(record);
  }

  #needsAdvice({ id, source, encryptedPem, notBeforeMs }: Certificate): boolean {
    const cached = this.#advice.get(id);
    const nowMs = this.context.clock.nowMs();
    // The minimum interval also applies to a new certificate. Otherwise a server that always advises renewal would
    // cause endless orders.
    if (cached !== undefined && nowMs < cached.fetchedAtMs + MIN_ADVICE_INTERVAL_MS) return false;
    const isFresh = cached?.notBeforeMs === notBeforeMs && nowMs < (cached?.expiresAtMs ?? 0);
    return source === "acme" && encryptedPem !== undefined && !isFresh;
  }

  async #fetchAdvice({ id, encryptedPem = "", notBeforeMs }: Certificate): Promise<void> {
    const { clock, log } = this.context;
    const { issuer, decrypt } = this.#input;
    let window: RenewalInfo | undefined;
    try {
      window = await issuer.renewalInfo(decrypt(encryptedPem));
    } catch (error) {
      log.info("cannot fetch renewal advice for a certificate", { host: id, reason: reasonOf(error) });
    }
    const validForMs = Math.max(window?.validForMs ?? ADVICE_RETRY_MS, MIN_ADVICE_INTERVAL_MS);
    this.#advice.set(id, { notBeforeMs, window, fetchedAtMs: clock.nowMs(), expiresAtMs: clock.nowMs() + validForMs });
  }

  /** Issues a certificate from the cluster's internal CA. */
  async #issueInternal(requiredCertificate: RequiredCertificate): Promise<void> {
    const encrypted = await this.#signInternally(requiredCertificate);
    await this.context.queue.commit((state) => recordIssuedCertificate(state, requiredCertificate, encrypted));
  }

  async #signInternally(requiredCertificate: RequiredCertificate): Promise<EncryptedCertificate> {
    const { clock } = this.context;
    const { factory, encrypt, decrypt } = this.#input;
    const authority = await this.#authorityQueue.run(() => this.#ensureAuthority());
    const keyPem = factory.newKey();
    const chainPem = factory.newCertificate({
      hosts: [requiredCertificate.name],
      keyPem,
      authority: { certificatePem: authority.certificatePem, keyPem: decrypt(authority.encryptedKey) },
      nowMs: clock.nowMs(),
      lifetimeMs: INTERNAL_CERTIFICATE_LIFETIME_MS,
    });
    return { ...factory.describe(chainPem), encryptedPem: encrypt(`${chainPem}${keyPem}`) };
  }

  async #ensureAuthority(): Promise<CertificateAuthority> {
    const { queue, clock } = this.context;
    const { factory, encrypt } = this.#input;
    const existingAuthority = queue.state.authority.get("internal");
    if (existingAuthority !== undefined) return existingAuthority;
    const keyPem = factory.newKey();
    const cluster = findCluster(queue.state);
    const name = `davit ${cluster?.name ?? "cluster"} ${cluster?.id.slice(0, 8) ?? ""}`.trim();
    const record: CertificateAuthority = {
      id: "internal",
      certificatePem: factory.newAuthority(name, keyPem, clock.nowMs(), CA_LIFETIME_MS),
      encryptedKey: encrypt(keyPem),
      notAfterMs: clock.nowMs() + CA_LIFETIME_MS,
    };
    await queue.commit(() => ({ changes: [{ op: "put", kind: "authority", record }], result: undefined }));
    return record;
  }

  async #issueAcme(requiredCertificate: RequiredCertificate): Promise<undefined> {
    const { queue, clock, log } = this.context;
    const { issuer, factory, encrypt, decrypt } = this.#input;
    const { directoryUrl } = issuer;
    const account = queue.state.acmeAccount.get(directoryUrl);
    const accountKey = account === undefined ? factory.newKey() : decrypt(account.encryptedKey);
    const cleanups: (() => Promise<void>)[] = [];
    const currentCertificate = queue.state.certificate.get(requiredCertificate.name);
    const replacedCertificateField =
      currentCertificate?.source === "acme" && currentCertificate.encryptedPem !== undefined
        ? { replacedCertificatePem: decrypt(currentCertificate.encryptedPem) }
        : {};
    let nodeProblems: readonly FailureText[] = [];
    try {
      const keyPem = factory.newKey();
      const chainPem = await issuer.issue({
        host: requiredCertificate.name,
        keyPem,
        ...replacedCertificateField,
        account: {
          keyPem: accountKey,
          ...(account === undefined ? {} : { url: account.url }),
          saveAccountUrl: async (url) => {
            const record: AcmeAccount = { id: directoryUrl, url, encryptedKey: encrypt(accountKey) };
            await queue.commit(() => ({ changes: [{ op: "put", kind: "acmeAccount", record }], result: undefined }));
          },
        },
        publishChallenge: async (response) => {
          nodeProblems = await this.#publishChallenge(requiredCertificate, response, cleanups);
        },
      });
      const encrypted: EncryptedCertificate = {
        ...factory.describe(chainPem),
        encryptedPem: encrypt(`${chainPem}${keyPem}`),
      };
      await queue.commit((state) => recordIssuedCertificate(state, requiredCertificate, encrypted));
      log.info("a certificate was issued", { host: requiredCertificate.name });
    } catch (error) {
      const reason = [reasonOf(error), ...nodeProblems.map(({ full }) => full)].join("; ");
      const brief = [reasonOf(error), ...nodeProblems.map((problem) => problem.brief)].join("; ");
      log.warn("cannot obtain a certificate", { host: requiredCertificate.name, reason });
      const waitMs = error instanceof IssueRefusedError ? error.retryAfterMs : undefined;
      await queue.commit((state) =>
        recordCertificateFailure(state, requiredCertificate, { full: reason, brief }, clock.nowMs(), waitMs),
      );
    } finally {
      for (const cleanup of cleanups)
        await cleanup().catch((error: unknown) =>
          log.warn("cannot clean up an ACME challenge", { reason: reasonOf(error) }),
        );
    }
  }

  /**
   * Publishes the challenge response and resolves when the ACME server can validate it. Returns the
   * nodes' problems. The caller appends them to the error message if the order fails.
   */
  async #publishChallenge(
    requiredCertificate: RequiredCertificate,
    response: ChallengeResponse,
    cleanups: (() => Promise<void>)[],
  ): Promise<readonly FailureText[]> {
    const { queue, clock } = this.context;
    const { laggingNodes, networkErrors, dnsHook } = this.#input;
    if (response.kind === "dns") {
      cleanups.push(async () => dnsHook?.("cleanup", response.name, response.value));
      await dnsHook?.("present", response.name, response.value);
      return [];
    }
    const isFirst = queue.state.certificate.get(requiredCertificate.name)?.encryptedPem === undefined;
    const interim = isFirst ? await this.#signInternally(requiredCertificate) : undefined;
    const { revision } = await queue.commit((state) =>
      recordChallenge(state, requiredCertificate, response, interim?.encryptedPem),
    );
    const deadlineMs = clock.bootMs() + CHALLENGE_PROPAGATION_TIMEOUT_MS;
    while (laggingNodes(revision).length > 0 && clock.bootMs() < deadlineMs) await clock.sleep(POLL_INTERVAL_MS);
    const laggingMessages = laggingNodes(revision).map((node) => `${node} has not applied the challenge response`);
    const errors = [...networkErrors()].map(([node, reason]) => ({
      full: `on ${node}: ${reason}`,
      brief: `${node} reports a network problem`,
    }));
    return [...laggingMessages.map((message) => ({ full: message, brief: message })), ...errors];
  }
}

/** True if the change may require a certificate to be issued, renewed or deleted. */
function affectsCertificates(change: Change): boolean {
  if (change.kind === "certificate")
    return change.op === "delete" || classifyCertificate(change.record) === "renewalRequested";
  // The cluster's record holds the host name of the dashboard.
  return change.kind === "service" || change.kind === "serviceVersion" || change.kind === "cluster";
}
