// Tests that certificates from the cluster's own CA are valid X.509, and how a user's certificate is validated before
// it is stored.

import { X509Certificate } from "node:crypto";
import { describe, expect, test } from "vitest";
import { inspectCertificate } from "#certificates/inspect.ts";
import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { DavitError } from "#core/base/errors.ts";

const NOW = Date.UTC(2026, 10, 25);
const YEAR = 365 * 86_400_000;
const authorityKey = newKey();
const authority = {
  certificatePem: newCaCertificate("davit test", authorityKey, NOW, 10 * YEAR),
  keyPem: authorityKey,
};
const key = newKey();

function certificate(hosts: readonly string[], nowMs = NOW, lifetimeMs = YEAR): string {
  return newCertificate({ hosts, keyPem: key, authority, nowMs, lifetimeMs });
}

function validationErrors(certificates: string, keyPem: string): readonly string[] {
  try {
    inspectCertificate("mine", certificates, keyPem, NOW);
    return [];
  } catch (error) {
    return error instanceof DavitError
      ? error.details.map(({ where, message }) => `${where}: ${message}`)
      : [String(error)];
  }
}

describe("the cluster's own CA", () => {
  test("a certificate from the cluster's CA verifies against the CA certificate and covers exactly the requested names", () => {
    const [leaf, root] = [
      new X509Certificate(certificate(["a.test", "*.b.test"])),
      new X509Certificate(authority.certificatePem),
    ];
    expect(leaf.verify(root.publicKey)).toBe(true);
    expect(leaf.checkIssued(root)).toBe(true);
    expect(["a.test", "x.b.test", "c.test"].map((name) => leaf.checkHost(name) !== undefined)).toEqual([
      true,
      true,
      false,
    ]);
    expect([root.ca, leaf.ca]).toEqual([true, false]);
    expect(Date.parse(leaf.validTo)).toBe(NOW + YEAR);
  });

  test("a certificate that expires after 2049 has a date that other X.509 parsers read correctly", () => {
    const far = new X509Certificate(newCaCertificate("far", authorityKey, Date.UTC(2049, 11, 1), YEAR));
    expect(new Date(far.validTo).getUTCFullYear()).toBe(2050);
  });
});

describe("user-supplied certificates", () => {
  test("an uploaded certificate is accepted with its chain in any order, and is stored with the leaf certificate first", () => {
    const taken = inspectCertificate(
      "mine",
      `${authority.certificatePem}${certificate(["*.b.test", "a.test"])}`,
      key,
      NOW,
    );
    expect(taken.hosts).toEqual(["*.b.test", "a.test"]);
    expect(taken.issuer).toBe("davit test");
    expect(new X509Certificate(taken.pem).subjectAltName).toContain("a.test");
    expect(taken.pem.match(/-----BEGIN/g)).toHaveLength(3);
  });

  test.each([
    ["a key of another", certificate(["a.test"]), newKey(), "key: belongs to none of the certificates"],
    ["no certificate", "hello", key, "certificate: is not a PEM file"],
    [
      "a damaged one",
      "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----",
      key,
      "certificate: number 1 cannot be read",
    ],
    ["no key", certificate(["a.test"]), "hello", "key: is not a PEM file"],
    ["an expired one", certificate(["a.test"], NOW - 2 * YEAR), key, "certificate: expired on"],
    [
      "a chain of strangers",
      `${certificate(["a.test"])}${newCaCertificate("other", newKey(), NOW, YEAR)}`,
      key,
      "chain: 1 of its certificates did not sign",
    ],
    ["no host name", authority.certificatePem, authorityKey, "certificate: names no host"],
  ])("a certificate upload with %s is rejected with a clear message", (_, certificates, keyPem, fault) => {
    expect(validationErrors(certificates, keyPem).some((each) => each.startsWith(fault))).toBe(true);
  });
});
