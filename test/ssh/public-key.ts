// Derives the public key from a private one, for tests that set up hosts or compare keys.

import ssh2 from "ssh2";

/** Returns the public key of an unencrypted private key as an OpenSSH line. */
export function publicKeyLine(privateKey: string): string {
  const key = ssh2.utils.parseKey(privateKey);
  if (key instanceof Error) throw key;
  return `${key.type} ${key.getPublicSSH().toString("base64")}`;
}
