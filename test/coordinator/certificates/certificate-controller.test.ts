// Tests the certificate loop against an in-memory certificate authority: when it renews, and what its requests contain.

import { expect, onTestFinished, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { CertificateController } from "#coordinator/certificates/certificate-controller.ts";
import { renewCertificate, validateCertificateReferences } from "#core/commands/network/certificates.ts";
import { clusterOf, putCluster } from "#core/facts/nodes/nodes.ts";
import { emptyState } from "#core/model/world.ts";
import { buildCertificateSection } from "#core/routes/ingress-routes.ts";
import { type CertificateIssuer, IssueRefusedError, type IssueRequest } from "#ports/certificate-issuer.ts";
import type { Store } from "#ports/store.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { initialState } from "#test/fakes/world-model.ts";

const DAY_MS = 86_400_000;
const HOST = "shop.example.com";

/** A fake authority. Its certificates contain the time of issue, and the test sets its renewal advice. */
class Authority implements CertificateIssuer {
  readonly directoryUrl = "https://acme.test/directory";
  readonly challengeKind = () => "http" as const;
  readonly requests: IssueRequest[] = [];
  advice: { readonly fromMs: number; readonly untilMs: number; readonly validForMs: number } | undefined;
  refusal: IssueRefusedError | undefined;
  orderMs = 0;
  readonly #clock: FakeClock;

  constructor(clock: FakeClock) {
    this.#clock = clock;
  }

  async issue(request: IssueRequest): Promise<string> {
    this.requests.push(request);
    if (this.orderMs > 0) await this.#clock.sleep(this.orderMs);
    if (this.refusal === undefined) return `${this.#clock.nowMs()}|`;
    await request.publishChallenge({ kind: "http", token: "t", keyAuthorization: "t.key" });
    throw this.refusal;
  }

  renewalInfo = () => Promise.resolve(this.advice);
}

function start(
  refusal?: IssueRefusedError,
  { orderMs = 0, commitMs = 0 } = {},
): {
  readonly clock: FakeClock;
  readonly authority: Authority;
  readonly loop: CertificateController;
  readonly queue: CommitQueue;
} {
  const clock = new FakeClock();
  const authority = new Authority(clock);
  authority.refusal = refusal;
  authority.orderMs = orderMs;
  let revision = 0;
  const store: Pick<Store, "commit"> = {
    commit: async () => {
      if (commitMs > 0) await clock.sleep(commitMs);
      return { revision: ++revision, events: [] };
    },
  };
  const state = emptyState();
  const ingress = [{ host: HOST, path: "/", port: 80, tls: "auto" }];
  state.service.set("s1", { id: "s1", version: 1, name: "web" } as never);
  state.serviceVersion.set("s1/1", { id: "s1/1", serviceId: "s1", version: 1, spec: { ingress } } as never);
  const queue = new CommitQueue({
    store: store as Store,
    clock,
    epoch: 1,
    state,
    revision: 0,
    onFatalError: () => undefined,
  });
  const context = { ...controllerContext(clock), queue };
  const loop = new CertificateController(context, {
    issuer: authority,
    factory: {
      newKey: () => "key",
      newAuthority: () => "",
      newCertificate: () => "",
      describe: (pem) => {
        const notBeforeMs = Number(pem.split("|")[0]);
        return { issuer: "test", notBeforeMs, notAfterMs: notBeforeMs + 90 * DAY_MS };
      },
    },
    encrypt: (text) => text,
    decrypt: (encrypted) => encrypted,
    jitterOf: () => 0.5,
    laggingNodes: () => [],
    networkErrors: () => new Map([["n1", "route other.test/ is left out"]]),
  });
  loop.start();
  return { clock, authority, loop, queue };
}

test("a certificate is renewed within hours when its authority asks for an early replacement", async () => {
  const { clock, authority, loop } = start();
  await clock.advance(0);
  expect(authority.requests).toHaveLength(1);
  expect(authority.requests[0]).not.toHaveProperty("replacedCertificatePem");
  const first = `${clock.nowMs()}|key`;
  await clock.advance(DAY_MS);
  expect(authority.requests).toHaveLength(1);
  // The renewal window has already passed, as after a mass revocation.
  authority.advice = { fromMs: clock.nowMs() - 2_000, untilMs: clock.nowMs() - 1_000, validForMs: 6 * 3_600_000 };
  await clock.advance(7 * 3_600_000);
  expect(authority.requests.length).toBeGreaterThanOrEqual(2);
  // The advised window stays in the past. This must not cause a tight loop of orders.
  expect(authority.requests.length).toBeLessThan(10);
  expect(authority.requests[1]).toMatchObject({ host: HOST, replacedCertificatePem: first });
  loop.stop();
});

test("a rehearsal orders no certificate, until it ends", async () => {
  const { clock, authority, loop, queue } = start();
  onTestFinished(() => loop.stop());
  const setCluster = (fields: object): Promise<unknown> =>
    queue.commit(() => ({ changes: [putCluster({ ...clusterOf(initialState()), ...fields })], result: undefined }));
  await clock.advance(0);
  await setCluster({ rebuild: { backupAtMs: 0, isRehearsal: true, oldNodes: [], items: [], notes: [] } });
  clock.stepWall(80 * DAY_MS);
  await clock.advance(DAY_MS);
  expect(authority.requests).toHaveLength(1);
  await setCluster({});
  await clock.advance(DAY_MS);
  expect(authority.requests).toHaveLength(2);
});

test("an order that ends while other certificates are being stored is not repeated", async () => {
  const { clock, authority, loop, queue } = start(undefined, { orderMs: 150, commitMs: 100 });
  onTestFinished(() => loop.stop());
  await clock.advance(0);
  const ingress = [HOST, "a.test", "b.test"].map((host) => ({ host, path: "/", port: 80, tls: "auto" }));
  const record = { id: "s1/1", serviceId: "s1", version: 1, spec: { ingress } } as never;
  void queue.commit(() => ({ changes: [{ op: "put", kind: "serviceVersion", record }], result: undefined }));
  await clock.advance(5_000);
  expect(queue.state.certificate.size).toBe(3);
  expect(authority.requests).toHaveLength(1);
});

test("a rate-limited certificate order is not retried before the time that the certificate authority specifies", async () => {
  const { clock, authority, loop } = start(new IssueRefusedError("too many certificates", 5 * 3_600_000));
  await clock.advance(5 * 3_600_000 - 1_000);
  expect(authority.requests).toHaveLength(1);
  await clock.advance(2_000);
  expect(authority.requests).toHaveLength(2);
  loop.stop();
});

test("a failed order is recorded with the nodes' network errors, and without them for confined tokens", async () => {
  const { clock, loop, queue } = start(new IssueRefusedError("refused", 60_000));
  await clock.advance(1_000);
  expect(queue.state.certificate.get(HOST)).toMatchObject({
    lastError: "refused; on n1: route other.test/ is left out",
    briefError: "refused; n1 reports a network problem",
  });
  loop.stop();
});

/** Starts with an issued certificate. `route` sets the `tls` of the only route, or removes the route. */
async function startWithCertificate() {
  const started = start();
  const { clock, loop, queue } = started;
  onTestFinished(() => loop.stop());
  await clock.advance(0);
  const route = async (tls?: string): Promise<void> => {
    const ingress = tls === undefined ? [] : [{ host: HOST, path: "/", port: 80, tls }];
    const record = { id: "s1/1", serviceId: "s1", version: 1, spec: { ingress } } as never;
    await queue.commit(() => ({ changes: [{ op: "put", kind: "serviceVersion", record }], result: undefined }));
    await clock.advance(1_000);
  };
  const served = () =>
    [...queue.state.certificate.values()].flatMap((record) => buildCertificateSection(record, String)?.pem ?? []);
  return { ...started, route, served };
}

test("a route that is removed and deployed six times needs one order", async () => {
  const { authority, route, served } = await startWithCertificate();
  const [first] = served();
  for (let round = 0; round < 6; round++) {
    await route();
    await route("auto");
  }
  expect(authority.requests).toHaveLength(1);
  expect(served()).toEqual([first]);
});

test("an unused certificate reaches no node, cannot be named, is not renewed, and is deleted when it expires", async () => {
  const { authority, route, served, clock, queue } = await startWithCertificate();
  await route();
  expect(served()).toEqual([]);
  const ingress = [{ host: HOST, path: "/", port: 80, sticky: false, tls: { certificate: HOST } }];
  expect(JSON.stringify(validateCertificateReferences([{ name: "other", ingress }], queue.state))).toContain(
    "add it first",
  );
  expect(() => renewCertificate(HOST)(queue.state, {} as never)).toThrow("there is no certificate");
  await clock.advance(89 * DAY_MS);
  expect(queue.state.certificate.size).toBe(1);
  await clock.advance(DAY_MS);
  expect([queue.state.certificate.size, authority.requests.length]).toEqual([0, 1]);
});

test("a certificate that returns after its renewal time is served while its renewal fails", async () => {
  const { authority, route, served, clock } = await startWithCertificate();
  const [first] = served();
  await route();
  await clock.advance(70 * DAY_MS);
  authority.refusal = new IssueRefusedError("refused", 60_000);
  await route("auto");
  expect([served(), authority.requests.length]).toEqual([[first], 2]);
});

test("nodes present an internal certificate during the first challenge, which does not count as issued", async () => {
  const { clock, authority, loop, queue } = start(new IssueRefusedError("no", undefined));
  onTestFinished(() => loop.stop());
  const record = () => queue.state.certificate.get(HOST) ?? expect.fail("no record");
  await clock.advance(0);
  expect(buildCertificateSection(record(), String)).toBeUndefined();

  await authority.requests[0]?.publishChallenge({ kind: "http", token: "t", keyAuthorization: "t.key" });

  expect(buildCertificateSection(record(), String)).toMatchObject({ hosts: [HOST], pem: "key" });
  expect(record().encryptedPem).toBeUndefined();
});
