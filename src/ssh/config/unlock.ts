// Decrypts a private key in memory, so that a key file with a passphrase can be used without an ssh-agent. The result
// is an unencrypted key in a format that ssh2 reads. This module is imported only when the user has entered a
// passphrase.

import { createPrivateKey } from "node:crypto";
import { utils } from "ssh2";
import { DavitError } from "#core/base/errors.ts";
import { renderPrivateKey } from "../base/key-pair.ts";

/** Returns the decrypted key. Throws `invalid_input` if the passphrase is wrong or the key type is unknown. */
export function unlockKey(path: string, keyText: string, passphrase: string): string {
  const parsed = utils.parseKey(keyText, passphrase);
  const key = Array.isArray(parsed) ? parsed[0] : parsed;
  if (key === undefined || key instanceof Error) {
    throw new DavitError("invalid_input", `cannot unlock ${path}: ${key?.message ?? "the file has no key"}`, {
      hint: `check the passphrase with: \`ssh-keygen -y -f ${path}\``,
    });
  }
  const pem = key.getPrivatePEM();
  if (key.type !== "ssh-ed25519") return pem;
  const { x, d } = createPrivateKey(pem).export({ format: "jwk" });
  return renderPrivateKey(Buffer.from(x ?? "", "base64url"), Buffer.from(d ?? "", "base64url"), key.comment);
}
