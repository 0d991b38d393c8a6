// Tests certificate planning: which certificates routes need, when they are renewed, how failures delay retries, and
// which are removed.

import { describe, expect, test } from "vitest";
import {
  recordCertificateFailure,
  removeCertificateRecords,
  switchSpares,
  recordIssuedCertificate,
  recordChallenge,
} from "#core/ingress/certificate-changes.ts";
import { planCertificates, renewalAt, retryDelayMs } from "#core/ingress/plan-certificates.ts";
import type { Certificate } from "#core/model/network/certificate.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { applyChanges, emptyState, type MutableState } from "#core/model/world.ts";

const DAY = 86_400_000;
const failure = (text: string) => ({ full: text, brief: text });
const NOW = 1_800_000_000_000;
const half = (): number => 0.5;

function stateWith(routes: readonly Pick<IngressSpec, "host" | "tls">[]): MutableState {
  const state = emptyState();
  const ingress = routes.map((route) => ({ path: "/", port: 80, ...route }));
  state.service.set("s1", { id: "s1", version: 1, name: "web" } as never);
  state.serviceVersion.set("s1/1", { id: "s1/1", serviceId: "s1", version: 1, spec: { ingress } } as never);
  return state;
}

const encrypted = (fromMs: number, days: number) => ({
  encryptedPem: "v1.x",
  issuer: "test",
  notBeforeMs: fromMs,
  notAfterMs: fromMs + days * DAY,
});

describe("certificate plan", () => {
  test("public hosts get ACME certificates, internal hosts get one from the cluster's CA, and hosts without TLS or with a user's certificate get none", () => {
    const state = stateWith([
      { host: "shop.example.com", tls: "auto" },
      { host: "shop.internal", tls: "auto" },
      { host: "wiki.example.com", tls: "internal" },
      { host: "plain.example.com", tls: "off" },
      { host: "mine.example.com", tls: { certificate: "mine" } },
    ]);
    expect(planCertificates(state, NOW, half).toObtain).toEqual([
      { name: "shop.internal", source: "internal" },
      { name: "wiki.example.com", source: "internal" },
      { name: "shop.example.com", source: "acme" },
    ]);
  });

  test("a certificate is renewed once a third of its lifetime is left, with a jitter that depends on its name", () => {
    const state = stateWith([{ host: "shop.example.com", tls: "auto" }]);
    const need = { name: "shop.example.com", source: "acme" } as const;
    applyChanges(state, recordIssuedCertificate(state, need, encrypted(NOW, 90)).changes);
    const plan = planCertificates(state, NOW + DAY, half);
    expect(plan.toObtain).toEqual([]);
    expect(plan.nextCheckAtMs).toBe(renewalAt(NOW, NOW + 90 * DAY, 0.5));
    expect(planCertificates(state, plan.nextCheckAtMs ?? 0, half).toObtain).toEqual([need]);
    expect(renewalAt(0, 90 * DAY, 0)).toBeGreaterThan(renewalAt(0, 90 * DAY, 1));
  });

  test("certificate renewal follows the window that the CA suggests, but leaves a tenth of the lifetime for retries", () => {
    const state = stateWith([{ host: "shop.example.com", tls: "auto" }]);
    const need = { name: "shop.example.com", source: "acme" } as const;
    applyChanges(state, recordIssuedCertificate(state, need, encrypted(NOW, 90)).changes);
    const nextBy = (fromDay: number, untilDay: number): number | undefined => {
      const advice = { fromMs: NOW + fromDay * DAY, untilMs: NOW + untilDay * DAY };
      return planCertificates(state, NOW + DAY, half, () => advice).nextCheckAtMs;
    };
    expect(nextBy(10, 12)).toBe(NOW + 11 * DAY);
    expect(nextBy(88, 90)).toBe(NOW + 81 * DAY);
    const revoked = { fromMs: NOW - 2 * DAY, untilMs: NOW - DAY };
    expect(planCertificates(state, NOW + DAY, half, () => revoked).toObtain).toEqual([need]);
  });

  test("a failed certificate request is retried after the delay that the server asks for, but after one week at most", () => {
    const state = stateWith([{ host: "shop.example.com", tls: "auto" }]);
    const need = { name: "shop.example.com", source: "acme" } as const;
    applyChanges(state, recordCertificateFailure(state, need, failure("too many"), NOW, 2 * DAY).changes);
    expect(planCertificates(state, NOW, half).nextCheckAtMs).toBe(NOW + 2 * DAY);
    applyChanges(state, recordCertificateFailure(state, need, failure("too many"), NOW, 99 * DAY).changes);
    expect(planCertificates(state, NOW, half).nextCheckAtMs).toBe(NOW + 7 * DAY);
  });

  test("failed certificate requests back off and keep the current certificate, and a manual renewal skips the backoff", () => {
    const state = stateWith([{ host: "shop.example.com", tls: "auto" }]);
    const need = { name: "shop.example.com", source: "acme" } as const;
    applyChanges(state, recordCertificateFailure(state, need, failure("no such name"), NOW).changes);
    expect(planCertificates(state, NOW + 59_000, half)).toMatchObject({ toObtain: [], nextCheckAtMs: NOW + 60_000 });
    expect(planCertificates(state, NOW + 60_000, half).toObtain).toEqual([need]);
    expect([1, 2, 9].map((failures) => retryDelayMs(failures) / 60_000)).toEqual([1, 5, 240]);
    applyChanges(state, recordIssuedCertificate(state, need, encrypted(NOW, 90)).changes);
    applyChanges(state, recordChallenge(state, need, { token: "t", keyAuthorization: "t.x" }).changes);
    applyChanges(state, recordCertificateFailure(state, need, failure("no"), NOW).changes);
    const record = state.certificate.get("shop.example.com");
    expect(record).toMatchObject({ encryptedPem: "v1.x", failures: 1, lastError: "no" });
    expect(record?.challenges).toBeUndefined();
    state.certificate.set("shop.example.com", { ...(record as Certificate), isRenewalRequested: true });
    expect(planCertificates(state, NOW, half).toObtain).toEqual([need]);
  });

  test("when a host name switches to another certificate issuer, a new certificate is requested immediately and the old one is used until then", () => {
    const state = stateWith([{ host: "shop.example.com", tls: "auto" }]);
    applyChanges(
      state,
      recordIssuedCertificate(state, { name: "shop.example.com", source: "internal" }, encrypted(NOW, 90)).changes,
    );
    const need = { name: "shop.example.com", source: "acme" } as const;
    expect(planCertificates(state, NOW, half).toObtain).toEqual([need]);
    applyChanges(state, recordCertificateFailure(state, need, failure("no"), NOW).changes);
    expect(state.certificate.get("shop.example.com")).toMatchObject({ source: "internal", encryptedPem: "v1.x" });
    expect(planCertificates(state, NOW, half)).toMatchObject({ toObtain: [], nextCheckAtMs: NOW + 60_000 });
  });

  test("certificates that no ingress route uses are removed, except those that a user uploaded", () => {
    const state = stateWith([]);
    const record = (id: string, source: Certificate["source"]): Certificate => ({ id, index: 1, source, hosts: [id] });
    state.certificate.set("gone.example.com", record("gone.example.com", "acme"));
    state.certificate.set("mine", record("mine", "own"));
    const { toDelete } = planCertificates(state, NOW, half);
    applyChanges(state, removeCertificateRecords(state, toDelete).changes);
    expect([...state.certificate.keys()]).toEqual(["mine"]);
    expect(planCertificates(state, NOW, half)).toEqual({
      toObtain: [],
      toDelete: [],
      toSwitch: [],
      nextCheckAtMs: undefined,
    });
  });
});

test("of the unused ACME certificates, the thousand that last longest become spares", () => {
  const state = stateWith([]);
  for (let number = 1; number <= 1_001; number++) {
    const id = `pr${number}.example.com`;
    state.certificate.set(id, {
      id,
      index: 1,
      source: "acme",
      hosts: [id],
      encryptedPem: "x",
      notAfterMs: NOW + number,
    });
  }
  const { toDelete, toSwitch } = planCertificates(state, NOW, half);
  expect(toDelete.map(({ id }) => id)).toEqual(["pr1.example.com"]);
  applyChanges(state, [...switchSpares(state, toSwitch).changes, ...removeCertificateRecords(state, toDelete).changes]);
  expect(planCertificates(state, NOW, half)).toEqual({
    toObtain: [],
    toDelete: [],
    toSwitch: [],
    nextCheckAtMs: NOW + 2,
  });
});
