// Maps davit secrets to Kubernetes Secrets. The manifests only refer to the Secrets, and the user must create them. So
// no secret value is written to a file. Pure.

import type { ServiceContext } from "../base/context.ts";
import { dnsLabel } from "../base/names.ts";

/** The key under which a Secret stores the value. */
export const SECRET_KEY = "value";

/** Returns the name of the Kubernetes Secret for a davit secret. */
export function secretName(secret: string): string {
  return dnsLabel(secret);
}

/** Adds a note that explains how to create the Secret. */
export function addSecretNote({ addNote }: ServiceContext, secret: string): void {
  addNote(
    "secrets",
    `the value of ${secret} is not in the manifests`,
    `create it in the cluster: \`kubectl create secret generic ${secretName(secret)} --from-file=${SECRET_KEY}=FILE\``,
  );
}
