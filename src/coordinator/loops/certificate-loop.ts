// Sees to it that every host name of a route has its certificate: the cluster's own at once, an ACME server's one at a time, each renewed
// before it ends. What is due is decided by a pure plan over the state; what became of it is a record, so a restart goes on from there.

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
/** A node that has not taken over a challenge by then is asked in vain. */
const IN_FORCE_WITHIN_MS = 10_000;
const LOOK_MS = 100;
/** After a look that failed, say because the disk was full. */
const RETRY_MS = 30_000;
/** Timers bear no more; and a clock that was set is noticed. */
const MAX_SLEEP_MS = 3_600_000;

/** A server without advice is asked again after so long, and one with it not more often than this. */
const ADVICE_RETRY_MS = 6 * 3_600_000;
const MIN_ADVICE_MS = 600_000;

type Advice = {
  /** Of the certificate that it is about. */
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
  /** A number from 0 to 1, always the same for a name. */
  readonly unitOf: (name: string) => number;
  /** Names of the nodes in reach that have not applied the routes of a revision. */
  readonly lagging: (revision: number) => readonly string[];
  /** Why nodes do not serve HTTP, by name. */
  readonly troubles: () => ReadonlyMap<string, string>;
};

export class CertificateLoop extends Controller {
  readonly #input: CertificateLoopInput;
  /** What its server advises for each certificate, by name, and until when that is good. Forgotten with a restart: then it is asked again. */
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
    // one order at a time, because public servers limit the rate of requests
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

  /** Asks about each certificate whose advice is old. What does not answer is asked again later; renewal does without. */
  async #askAdvice(records: readonly Certificate[]): Promise<undefined> {
    for (const record of records) if (!this.isStopped) await this.#askAbout(record);
  }

  #needsAdvice({ id, source, sealedPem, notBeforeMs }: Certificate): boolean {
    const known = this.#advice.get(id);
    const nowMs = this.context.clock.nowMs();
    // also for a new certificate: a server that always advises a renewal must not cause an endless series of orders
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

  /** A certificate of the cluster's own authority. */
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

  /** Resolves when it can be looked at, with what may be in its way. */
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
