// Runs the remedies for the problems of certificates.

import { onTestFinished, test } from "vitest";
import { describePem } from "#certificates/inspect.ts";
import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { CertificateController } from "#coordinator/certificates/certificate-controller.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { expectRemedyEnds } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

const HOST = "shop.example.com";
const KEY = newKey();

function certificateFor(days: number, nowMs: number): string {
  const lifetimeMs = days * 86_400_000;
  const authority = { certificatePem: newCaCertificate("other", KEY, nowMs, lifetimeMs), keyPem: KEY };
  return newCertificate({ hosts: [HOST, "*.example.com"], keyPem: KEY, authority, nowMs, lifetimeMs });
}

test.each([HOST, "*.example.com"])("the remedy for the expiring certificate %s replaces it", async (name) => {
  const serving = await serveServices();
  const { nowMs } = serving.backend.model;
  const body = { certificatePem: certificateFor(3, nowMs), keyPem: KEY };
  await serving.client("PUT /v1/certificates/{name}", { name, body });
  await expectRemedyEnds(serving, "certificate_expiring", {
    cwd: folderWith({ "new.pem": certificateFor(90, nowMs), "new.key": KEY }),
    values: { CERT_FILE: "new.pem", KEY_FILE: "new.key" },
  });
});

test("the remedy for a certificate that was not issued orders it at once", async () => {
  const ingress = [{ host: HOST, path: "/", port: 80, tls: "auto", sticky: false } as const];
  const serving = await serveServices({ ...serviceOf("shop", "web"), ingress });
  const { model } = serving.backend;
  const clock = new FakeClock(0, model.nowMs);
  let isPortOpen = false;
  const controller = new CertificateController(controllerContext(clock, model), {
    issuer: {
      directoryUrl: "https://acme.test/directory",
      challengeKind: () => "http",
      issue: async () => (isPortOpen ? certificateFor(90, model.nowMs) : Promise.reject(new Error("no answer"))),
      renewalInfo: async () => undefined,
    },
    factory: { newKey, newAuthority: newCaCertificate, newCertificate, describe: describePem },
    encrypt: (text) => text,
    decrypt: (text) => text,
    jitterOf: () => 0.5,
    laggingNodes: () => [],
    networkErrors: () => new Map(),
  });
  controller.start();
  onTestFinished(() => controller.stop());
  const work = async (): Promise<void> => {
    controller.wake();
    await clock.advance(0);
  };
  await work();
  isPortOpen = true;
  await work();
  await expectRemedyEnds(serving, "certificate_not_issued", { work });
});
