// Issues a certificate for every host name in a route, and renews it before it expires. The internal CA issues
// immediately, while ACME orders run one at a time. A pure function decides which certificates are due. Results are
// stored, so the work continues after a restart.

import { certificateKeyOf, failed, forgotten, issued, proving, type Sealed } from "../../core/ingress/changes.ts";
import { type CertificateNeed, planCertificates } from "../../core/ingress/plan-certificates.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { AcmeAccount, Authority, Certificate } from "../../core/model/certificate.ts";
import type { Change } from "../../core/model/records.ts";
import {
  type CertificateIssuer,
  type CertificateMaker,
  type DnsHook,
  IssueRefused,
  type Proof,
  type RenewalAdvice,
} from "../../ports/certificate-issuer.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const DAY_MS = 86_400_000;
const AUTHORITY_LIFE_MS = 3_650 * DAY_MS;
const OWN_LIFE_MS = 90 * DAY_MS;
/** How long to wait for all nodes to serve a challenge before validation starts anyway. */
const IN_FORCE_WITHIN_MS = 10_000;
const LOOK_MS = 100;
/** Delay after a failed run, for example because the disk was full. */
const RETRY_MS = 30_000;
/** Timers cannot handle very long delays, and regular wake-ups also catch clock jumps. */
const MAX_SLEEP_MS = 3_600_000;

/**
 * Delay before asking again if the ACME server gave no renewal advice. `MIN_ADVICE_INTERVAL_MS` is the shortest
 * interval in any case.
 */
const ADVICE_RETRY_MS = 6 * 3_600_000;
const MIN_ADVICE_MS = 600_000;

type Advice = {
  /** Identifies the certificate that the advice applies to. */
  readonly notBeforeMs: number | undefined;
  readonly window: RenewalAdvice | undefined;
  readonly askedAtMs: number;
  readonly goodUntilMs: number;
};

export type CertificateLoopInput = {
  readonly issuer: CertificateIssuer;
  readonly maker: CertificateMaker;
  readonly dnsHook?: DnsHook | undefined;
  readonly seal: (text: string) => string;
  readonly unseal: (sealed: string) => string;
  /** Maps a name to a stable number from 0 to 1. */
  readonly unitOf: (name: string) => number;
  /** Returns the names of the connected nodes that have not yet applied the routes of a revision. */
  readonly lagging: (revision: number) => readonly string[];
  /** Returns the errors that keep nodes from serving HTTP, keyed by node name. */
  readonly troubles: () => ReadonlyMap<string, string>;
};

export class CertificateLoop extends Controller {
  readonly #input: CertificateLoopInput;
  /**
   * The ACME server's renewal advice, keyed by certificate name. It is kept only in memory and fetched again after a
   * restart.
   */
  readonly #advice = new Map<string, Advice>();

  constructor(context: ControllerContext, input: CertificateLoopInput) {
    super(context, { name: "certificates", wakeOn: isOfInterest, retryMs: RETRY_MS });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    const { unitOf } = this.#input;
    const { get, forget, nextMs } = planCertificates(queue.state, clock.nowMs(), unitOf, (record) =>
      this.#adviceFor(record),
    );
    if (forget.length > 0) await queue.commit((state) => forgotten(state, forget));
    for (const need of get.filter(({ source }) => source === "internal")) await this.#vouch(need);
    const [first] = get.filter(({ source }) => source === "acme");
    // Run one order at a time, because public ACME servers have rate limits.
    if (first !== undefined) this.jobs.run("order", () => this.#issue(first));
    for (const id of this.#advice.keys()) if (!queue.state.certificate.has(id)) this.#advice.delete(id);
    const unadvised = [...queue.state.certificate.values()].filter((record) => this.#needsAdvice(record));
    if (unadvised.length > 0) this.jobs.run("renewal advice", () => this.#askAdvice(unadvised));
    return nextMs === undefined ? undefined : Math.min(Math.max(nextMs - clock.nowMs(), 0), MAX_SLEEP_MS);
  }

  #adviceFor({ id, notBeforeMs }: Certificate): RenewalAdvice | undefined {
    const advice = this.#advice.get(id);
    return advice?.notBeforeMs === notBeforeMs ? advice?.window : undefined;
  }

  /**
   * Fetches renewal advice for these certificates. A failed request is retried later, and renewal also works without
   * advice.
   */
  async #askAdvice(records: readonly Certificate[]): Promise<undefined> {
    for (const record of records) if (!this.isStopped) await this.#askAbout(record);
  }

  #needsAdvice({ id, source, sealedPem, notBeforeMs }: Certificate): boolean {
    const known = this.#advice.get(id);
    const nowMs = this.context.clock.nowMs();
    // This also applies to a new certificate, so that a server that always advises renewal cannot cause endless orders.
    if (known !== undefined && nowMs < known.askedAtMs + MIN_ADVICE_MS) return false;
    const isGood = known?.notBeforeMs === notBeforeMs && nowMs < (known?.goodUntilMs ?? 0);
    return source === "acme" && sealedPem !== undefined && !isGood;
  }

  async #askAbout({ id, sealedPem = "", notBeforeMs }: Certificate): Promise<void> {
    const { clock, log } = this.context;
    const { issuer, unseal } = this.#input;
    let window: RenewalAdvice | undefined;
    try {
      window = await issuer.renewal(unseal(sealedPem));
    } catch (error) {
      log.info("no advice on a certificate's renewal", { host: id, reason: reasonOf(error) });
    }
    const goodForMs = Math.max(window?.goodForMs ?? ADVICE_RETRY_MS, MIN_ADVICE_MS);
    this.#advice.set(id, { notBeforeMs, window, askedAtMs: clock.nowMs(), goodUntilMs: clock.nowMs() + goodForMs });
  }

  /** Issues a certificate from the cluster's internal CA. */
  async #vouch(need: CertificateNeed): Promise<void> {
    const { queue, clock } = this.context;
    const { maker, seal, unseal } = this.#input;
    const authority = await this.#authority();
    const keyPem = maker.newKey();
    const chainPem = maker.newCertificate({
      hosts: [need.name],
      keyPem,
      authority: { certificatePem: authority.certificatePem, keyPem: unseal(authority.sealedKey) },
      nowMs: clock.nowMs(),
      lifetimeMs: OWN_LIFE_MS,
    });
    const sealed: Sealed = { ...maker.describe(chainPem), sealedPem: seal(`${chainPem}${keyPem}`) };
    await queue.commit((state) => issued(state, need, sealed));
  }

  async #authority(): Promise<Authority> {
    const { queue, clock } = this.context;
    const { maker, seal } = this.#input;
    const known = queue.state.authority.get("internal");
    if (known !== undefined) return known;
    const keyPem = maker.newKey();
    const [cluster] = queue.state.cluster.values();
    const name = `davit ${cluster?.name ?? "cluster"} ${cluster?.id.slice(0, 8) ?? ""}`.trim();
    const record: Authority = {
      id: "internal",
      certificatePem: maker.newAuthority(name, keyPem, clock.nowMs(), AUTHORITY_LIFE_MS),
      sealedKey: seal(keyPem),
      notAfterMs: clock.nowMs() + AUTHORITY_LIFE_MS,
    };
    await queue.commit(() => ({ changes: [{ op: "put", kind: "authority", record }], result: undefined }));
    return record;
  }

  async #issue(need: CertificateNeed): Promise<undefined> {
    const { queue, clock, log } = this.context;
    const { issuer, maker, seal, unseal } = this.#input;
    const { directoryUrl } = issuer;
    const account = queue.state.acmeAccount.get(directoryUrl);
    const accountKey = account === undefined ? maker.newKey() : unseal(account.sealedKey);
    const cleanups: (() => Promise<void>)[] = [];
    const before = queue.state.certificate.get(need.name);
    const replaces =
      before?.source === "acme" && before.sealedPem !== undefined ? { replaces: unseal(before.sealedPem) } : {};
    let hint = "";
    try {
      const keyPem = maker.newKey();
      const chainPem = await issuer.issue({
        host: need.name,
        keyPem,
        ...replaces,
        account: {
          keyPem: accountKey,
          ...(account === undefined ? {} : { url: account.url }),
          registered: async (url) => {
            const record: AcmeAccount = { id: directoryUrl, url, sealedKey: seal(accountKey) };
            await queue.commit(() => ({ changes: [{ op: "put", kind: "acmeAccount", record }], result: undefined }));
          },
        },
        prove: async (proof) => {
          hint = await this.#prove(need, proof, cleanups);
        },
      });
      const sealed: Sealed = { ...maker.describe(chainPem), sealedPem: seal(`${chainPem}${keyPem}`) };
      await queue.commit((state) => issued(state, need, sealed));
      log.info("a certificate was issued", { host: need.name });
    } catch (error) {
      const reason = `${reasonOf(error)}${hint}`;
      log.warn("no certificate", { host: need.name, reason });
      const waitMs = error instanceof IssueRefused ? error.retryAfterMs : undefined;
      await queue.commit((state) => failed(state, need, reason, clock.nowMs(), waitMs));
    } finally {
      for (const cleanup of cleanups)
        await cleanup().catch((error: unknown) => log.warn("take a proof away", { reason: reasonOf(error) }));
    }
  }

  /**
   * Publishes the challenge response and resolves when the ACME server can validate it. Returns text about problems on
   * nodes, to append to an error message.
   */
  async #prove(need: CertificateNeed, proof: Proof, cleanups: (() => Promise<void>)[]): Promise<string> {
    const { queue, clock } = this.context;
    const { lagging, troubles, dnsHook } = this.#input;
    if (proof.kind === "dns") {
      cleanups.push(async () => dnsHook?.("cleanup", proof.name, proof.value));
      await dnsHook?.("present", proof.name, proof.value);
      return "";
    }
    const { revision } = await queue.commit((state) => proving(state, need, proof));
    const endMs = clock.bootMs() + IN_FORCE_WITHIN_MS;
    while (lagging(revision).length > 0 && clock.bootMs() < endMs) await clock.sleep(LOOK_MS);
    const late = lagging(revision).map((node) => `${node} has not taken over what to answer`);
    const broken = [...troubles()].map(([node, why]) => `${node}: ${why}`);
    return [...late, ...broken].map((each) => `; on ${each}`).join("");
  }
}

function isOfInterest(change: Change): boolean {
  if (change.kind === "certificate") return change.op === "delete" || certificateKeyOf(change.record) === "asked";
  return change.kind === "service" || change.kind === "serviceVersion";
}
