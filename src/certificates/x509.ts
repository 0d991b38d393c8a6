// Creates certificate signing requests (RFC 2986) and the certificates of the cluster's own CA (RFC 5280). All keys use
// the curve P-256.

import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  sign,
  X509Certificate,
} from "node:crypto";
import { bitString, der, integer, octetString, oid, pem, sequence, tagged, time, booleanTrue, utf8 } from "./der.ts";

const ECDSA_SHA256 = sequence(oid("1.2.840.10045.4.3.2"));
const COMMON_NAME = "2.5.4.3";
const EXTENSION = {
  alternativeNames: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  keyUsage: "2.5.29.15",
  extendedKeyUsage: "2.5.29.37",
  subjectKeyId: "2.5.29.14",
  authorityKeyId: "2.5.29.35",
} as const;
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
const EXTENSION_REQUEST = "1.2.840.113549.1.9.14";
/** How far new certificates are backdated, so that a client whose clock is slightly behind accepts them. */
const BACKDATE_MS = 3_600_000;

/** Generates a P-256 key and returns it as PKCS #8 PEM. */
export function newKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  return privateKey.export({ format: "pem", type: "pkcs8" });
}

/** Returns a DER certificate signing request for the hosts, signed with the certificate's key. */
export function certificateRequest(hosts: readonly string[], keyPem: string): Uint8Array {
  const extensions = sequence(alternativeNames(hosts, false));
  const attributes = tagged(0, sequence(oid(EXTENSION_REQUEST), der(0x31, extensions)));
  const info = sequence(integer(Buffer.from([0])), sequence(), publicKeyOf(keyPem), attributes);
  return withSignature(info, keyPem);
}

/** Creates a self-signed CA certificate that is valid for `lifetimeMs`. Returns PEM. */
export function newCaCertificate(name: string, keyPem: string, nowMs: number, lifetimeMs: number): string {
  const subject = distinguishedName(name);
  const extensions = [
    extension(EXTENSION.basicConstraints, true, sequence(booleanTrue(), integer(Buffer.from([0])))),
    // keyCertSign and cRLSign
    extension(EXTENSION.keyUsage, true, der(0x03, Buffer.from([1, 0x06]))),
    extension(EXTENSION.subjectKeyId, false, octetString(keyId(keyPem))),
  ];
  return issue({ issuer: subject, issuerKey: keyPem, subject, keyPem, extensions, nowMs, lifetimeMs });
}

/** Creates a server certificate for the hosts, signed by davit's own CA. Returns PEM. */
export function newCertificate(input: {
  readonly hosts: readonly string[];
  readonly keyPem: string;
  readonly authority: { readonly certificatePem: string; readonly keyPem: string };
  readonly nowMs: number;
  readonly lifetimeMs: number;
}): string {
  const { hosts, keyPem, authority, nowMs, lifetimeMs } = input;
  const extensions = [
    extension(EXTENSION.basicConstraints, true, sequence()),
    // digitalSignature
    extension(EXTENSION.keyUsage, true, der(0x03, Buffer.from([7, 0x80]))),
    extension(EXTENSION.extendedKeyUsage, false, sequence(oid(SERVER_AUTH))),
    alternativeNames(hosts, true),
    extension(EXTENSION.authorityKeyId, false, sequence(der(0x80, keyId(authority.keyPem)))),
  ];
  const [, issuerName = ""] = /CN=(.*)/.exec(new X509Certificate(authority.certificatePem).subject) ?? [];
  return issue({
    issuer: distinguishedName(issuerName),
    issuerKey: authority.keyPem,
    subject: sequence(),
    keyPem,
    extensions,
    nowMs,
    lifetimeMs,
  });
}

function issue(input: {
  readonly issuer: Uint8Array;
  readonly issuerKey: string;
  readonly subject: Uint8Array;
  readonly keyPem: string;
  readonly extensions: readonly Uint8Array[];
  readonly nowMs: number;
  readonly lifetimeMs: number;
}): string {
  const { issuer, issuerKey, subject, keyPem, extensions, nowMs, lifetimeMs } = input;
  const serial = randomBytes(16);
  const body = sequence(
    tagged(0, integer(Buffer.from([2]))),
    integer(serial),
    ECDSA_SHA256,
    issuer,
    sequence(time(nowMs - BACKDATE_MS), time(nowMs + lifetimeMs)),
    subject,
    publicKeyOf(keyPem),
    tagged(3, sequence(...extensions)),
  );
  return pem("CERTIFICATE", withSignature(body, issuerKey));
}

function withSignature(body: Uint8Array, keyPem: string): Uint8Array {
  return sequence(body, ECDSA_SHA256, bitString(sign("sha256", body, createPrivateKey(keyPem))));
}

function publicKeyOf(keyPem: string): Uint8Array {
  return createPublicKey(createPrivateKey(keyPem)).export({ format: "der", type: "spki" });
}

/** Uses 20 bytes of the public key's curve point as the key id. Any stable value is allowed (RFC 7093). */
function keyId(keyPem: string): Uint8Array {
  return publicKeyOf(keyPem).subarray(-64, -44);
}

function distinguishedName(name: string): Uint8Array {
  return sequence(der(0x31, sequence(oid(COMMON_NAME), utf8(name))));
}

function extension(id: string, isCritical: boolean, value: Uint8Array): Uint8Array {
  return sequence(oid(id), ...(isCritical ? [booleanTrue()] : []), octetString(value));
}

/** Builds the subjectAltName extension. RFC 5280 requires it to be critical if the subject is empty. */
function alternativeNames(hosts: readonly string[], isCritical: boolean): Uint8Array {
  return extension(
    EXTENSION.alternativeNames,
    isCritical,
    sequence(...hosts.map((host) => der(0x82, Buffer.from(host)))),
  );
}
