// Creates the certificate controller from the options of `davit up`: the ACME server, its CA file, and the DNS hook.

import { readFileSync } from "node:fs";
import { encrypt, decrypt } from "#auth/encryption.ts";
import { createAcmeIssuer } from "#certificates/acme.ts";
import { createDnsHook } from "#certificates/dns-hook.ts";
import { describePem } from "#certificates/inspect.ts";
import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { CertificateIssuer, CertificateFactory } from "#ports/certificate-issuer.ts";
import type { Clock } from "#ports/clock.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { UpOptions } from "../base/options.ts";
import type { Coordinator } from "../control/coordinator.ts";
import type { ControllerContext } from "../controllers/controller.ts";
import { CertificateController } from "./certificate-controller.ts";

const CERTIFICATE_FACTORY: CertificateFactory = {
  newKey,
  newAuthority: newCaCertificate,
  newCertificate,
  describe: describePem,
};

/** Throws `invalid_input` if a file in the options cannot be read. */
export function createCertificateController(input: {
  readonly options: UpOptions;
  readonly context: ControllerContext;
  readonly hasher: Hasher;
  readonly coordinator: Coordinator;
  readonly secretKey: Uint8Array;
  /** Returns false once a standby coordinator may have taken over. This coordinator must then order no certificates. */
  readonly isActingPrimary: () => boolean;
}): CertificateController {
  const { options, context, hasher, coordinator, secretKey, isActingPrimary } = input;
  const issuer = acmeIssuer(options, context.clock);
  const issue: CertificateIssuer["issue"] = (request) =>
    isActingPrimary()
      ? issuer.issue(request)
      : Promise.reject(new DavitError("unavailable", "this coordinator is no longer the primary"));
  return new CertificateController(context, {
    issuer: { ...issuer, issue },
    factory: CERTIFICATE_FACTORY,
    dnsHook: options.acme.dnsHook === undefined ? undefined : createDnsHook(options.acme.dnsHook),
    encrypt: (text) => encrypt(secretKey, text),
    decrypt: (encrypted) => decrypt(secretKey, encrypted),
    jitterOf: createJitter(hasher),
    laggingNodes: (revision) => coordinator.laggingNodes(revision),
    networkErrors: () => coordinator.networkErrors(),
  });
}

function acmeIssuer({ acme }: UpOptions, clock: Clock): CertificateIssuer {
  const { directoryUrl, email, caFile, dnsHook } = acme;
  return createAcmeIssuer(
    {
      directoryUrl,
      email,
      caPem: caFile === undefined ? undefined : readCa(caFile),
      useDnsChallenge: dnsHook !== undefined,
    },
    clock,
  );
}

function readCa(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot read ${path}, the file given with --acme-ca: ${reasonOf(cause)}`, {
      cause,
    });
  }
}

/** Returns a function that maps a name to a stable number from 0 to 1. */
export function createJitter(hasher: Hasher): (name: string) => number {
  return (name) => Number.parseInt(hasher.hash(name).slice(0, 8), 16) / 0xffffffff;
}
