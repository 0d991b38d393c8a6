// Validates a user's own certificate before it is stored: checks its key, chain, host names and expiry, and reports
// each problem in a clear message.

import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { DavitError, type ErrorDetail, reasonOf } from "#core/base/errors.ts";
import { hostNameError } from "#core/model/network/ingress.ts";

/** Maximum size of the PEM. The proxy on each node must receive the PEM and some surrounding text in a single read. */
const MAX_PEM_BYTES = 14_000;

export type InspectedCertificate = {
  /** Certificate, chain and key, in the order that the proxies require. */
  readonly pem: string;
  readonly hosts: readonly string[];
  readonly issuer: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
};

/**
 * Validates a certificate, or throws `invalid_input` with all problems. `certificates` is the PEM of the certificate
 * and its chain, in any order. `key` is the PEM of its private key.
 */
export function inspectCertificate(
  name: string,
  certificates: string,
  key: string,
  nowMs: number,
): InspectedCertificate {
  const problems: ErrorDetail[] = [];
  const privateKey = readKey(key, problems);
  const allCertificates = readCertificates(certificates, problems);
  if (privateKey === undefined || allCertificates.length === 0) throw invalidCertificateError(name, problems);
  const leaf = allCertificates.find((certificate) => certificate.checkPrivateKey(privateKey));
  if (leaf === undefined) {
    const subjects = allCertificates.map(subjectOf).join("; ");
    problems.push({ where: "key", message: `belongs to none of the certificates (${subjects})` });
    throw invalidCertificateError(name, problems);
  }
  const hosts = hostNamesOf(leaf);
  if (hosts.length === 0)
    problems.push({
      where: "certificate",
      message: "names no host: it has no DNS name in its subject alternative names",
    });
  if (Date.parse(leaf.validTo) <= nowMs) problems.push({ where: "certificate", message: `expired on ${leaf.validTo}` });
  const chain = chainOf(leaf, allCertificates);
  const unused = allCertificates.filter((certificate) => certificate !== leaf && !chain.includes(certificate));
  if (unused.length > 0)
    problems.push({
      where: "chain",
      message: `${unused.length} of its certificates did not sign any other: the chain is broken`,
    });
  for (const certificate of chain)
    if (Date.parse(certificate.validTo) <= nowMs)
      problems.push({
        where: "chain",
        message: `${subjectOf(certificate)} expired on ${certificate.validTo}`,
      });
  const pem = [leaf, ...chain].map(String).concat(exportKey(privateKey)).join("");
  if (pem.length > MAX_PEM_BYTES)
    problems.push({ where: "chain", message: `is too long: ${pem.length} bytes, at most ${MAX_PEM_BYTES}` });
  if (problems.length > 0) throw invalidCertificateError(name, problems);
  return { pem, hosts, ...issuerAndValidity(leaf) };
}

/** Returns the issuer and validity period of the first certificate in a PEM. */
export function describePem(pem: string): Pick<InspectedCertificate, "issuer" | "notBeforeMs" | "notAfterMs"> {
  return issuerAndValidity(new X509Certificate(pem));
}

/**
 * Start of the authority key identifier extension: OID 2.5.29.35, then an octet string. The string holds a sequence
 * whose first element is the key id.
 */
const AUTHORITY_KEY_ID_PREFIX = Buffer.from([0x06, 0x03, 0x55, 0x1d, 0x23, 0x04]);

/**
 * Returns the ACME renewal id (RFC 9773, 4.1) of the first certificate in a PEM, or undefined if it has no authority
 * key identifier.
 */
export function renewalIdOf(pem: string): string | undefined {
  const { raw, serialNumber } = new X509Certificate(pem);
  const offset = raw.indexOf(AUTHORITY_KEY_ID_PREFIX) + AUTHORITY_KEY_ID_PREFIX.length;
  const [, tag, , keyTag, length = 0] = raw.subarray(offset, offset + 5);
  if (offset < AUTHORITY_KEY_ID_PREFIX.length || tag !== 0x30 || keyTag !== 0x80) return undefined;
  return renewalId(raw.subarray(offset + 5, offset + 5 + length), serialNumber);
}

/**
 * Builds a renewal id from the authority key identifier and the serial number in hex. The serial number is encoded as a
 * non-negative DER integer.
 */
export function renewalId(keyId: Uint8Array, serialNumber: string): string {
  const digits = serialNumber.replace(/^0+(?=.)/, "");
  const padded = digits.length % 2 === 0 ? digits : `0${digits}`;
  const serial = Buffer.from(/^[89a-f]/i.test(padded) ? `00${padded}` : padded, "hex");
  return `${Buffer.from(keyId).toString("base64url")}.${serial.toString("base64url")}`;
}

function issuerAndValidity(
  certificate: X509Certificate,
): Pick<InspectedCertificate, "issuer" | "notBeforeMs" | "notAfterMs"> {
  const issuer = /CN=(.*)/.exec(certificate.issuer)?.[1] ?? certificate.issuer.replaceAll("\n", ", ");
  return { issuer, notBeforeMs: Date.parse(certificate.validFrom), notAfterMs: Date.parse(certificate.validTo) };
}

/** Returns a name for messages. Newer certificates have no subject, so this falls back to the alternative names. */
function subjectOf(certificate: X509Certificate): string {
  const subject: string | undefined = certificate.subject;
  return subject === undefined || subject === ""
    ? (certificate.subjectAltName ?? "an unnamed certificate")
    : subject.replaceAll("\n", ", ");
}

function readKey(key: string, problems: ErrorDetail[]): KeyObject | undefined {
  try {
    return createPrivateKey(key);
  } catch (error) {
    const isEncrypted = key.includes("ENCRYPTED");
    const message = isEncrypted
      ? "has a passphrase: write it without one (openssl pkey)"
      : key.includes("-----BEGIN ")
        ? `cannot be read: ${reasonOf(error)}`
        : "is not a PEM file: it has no line that starts with -----BEGIN";
    problems.push({ where: "key", message });
    return undefined;
  }
}

function readCertificates(text: string, problems: ErrorDetail[]): readonly X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  if (blocks.length === 0)
    problems.push({ where: "certificate", message: "is not a PEM file: it has no line -----BEGIN CERTIFICATE-----" });
  return blocks.flatMap((block, index) => {
    try {
      return [new X509Certificate(block)];
    } catch (error) {
      problems.push({ where: "certificate", message: `number ${index + 1} cannot be read: ${reasonOf(error)}` });
      return [];
    }
  });
}

/** Returns the certificate's DNS names that are valid as the host of a route. */
function hostNamesOf(certificate: X509Certificate): readonly string[] {
  const names = (certificate.subjectAltName ?? "").split(/,\s*/).filter((name) => name.startsWith("DNS:"));
  return [...new Set(names.map((name) => name.slice(4).toLowerCase()))]
    .filter((name) => hostNameError(name) === undefined)
    .sort();
}

/** Builds the chain upwards from the leaf, until the next signer is not in `allCertificates`. */
function chainOf(leaf: X509Certificate, allCertificates: readonly X509Certificate[]): readonly X509Certificate[] {
  const chain: X509Certificate[] = [];
  let last = leaf;
  for (;;) {
    const signer = allCertificates.find(
      (candidate) =>
        candidate !== last &&
        !chain.includes(candidate) &&
        last.checkIssued(candidate) &&
        last.verify(candidate.publicKey),
    );
    if (signer === undefined) return chain;
    chain.push(signer);
    last = signer;
  }
}

function exportKey(key: KeyObject): string {
  return key.export({ format: "pem", type: "pkcs8" });
}

function invalidCertificateError(name: string, problems: readonly ErrorDetail[]): DavitError {
  const [first] = problems;
  const message =
    problems.length === 1 ? `${first?.where ?? ""}: ${first?.message ?? ""}` : `${problems.length} problems`;
  return new DavitError("invalid_input", `cannot add certificate ${name}: ${message}`, { details: problems });
}
