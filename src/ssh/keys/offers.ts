// Chooses the keys to offer to an SSH server, and their order. Those that the user has named come first, because the
// server limits the number of offers (MaxAuthTries, default: 6).

import { type ParsedKey, utils } from "ssh2";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { ConnectError } from "../base/connect-error.ts";
import { blobOfLine, typeOfKey, skipStrings } from "../base/key-encoding.ts";
import type { Credentials, SshTarget } from "../base/target.ts";
import { listAgentKeys, type SigningKey } from "./agent-protocol.ts";
import { fingerprint } from "./host-keys.ts";
import { signWithPrivateKey } from "./signed-login.ts";

export type KeyOffer = SigningKey & {
  readonly source: "key file" | "agent key" | "certificate";
  /** Set if the key can sign without an agent or a person. */
  readonly privateKey?: ParsedKey;
};

/**
 * Collects the keys to offer. Unreadable keys are skipped, because another key may work. Rejects if no key is left.
 * The error code is then `invalid_input` if a key was unreadable, and `ssh_failed` otherwise.
 */
export async function collectOffers(target: SshTarget, credentials: Credentials): Promise<readonly KeyOffer[]> {
  const { identities, identitiesOnly, agentSocket } = credentials;
  const parsed = identities.filter((text) => blobOfLine(text) === undefined).map((text) => parseKey(text));
  const keys = parsed.flatMap((key) => (key instanceof DavitError ? [] : [key]));
  const named = [...keys.map((key) => key.getPublicSSH()), ...identities.flatMap((text) => blobOfLine(text) ?? [])];
  let problem = "";
  const noteProblem = (error: unknown): [] => ((problem = `the ssh-agent did not answer: ${reasonOf(error)}`), []);
  const agentKeys = agentSocket === undefined ? [] : await listAgentKeys(agentSocket).catch(noteProblem);
  const inFiles = keys.filter((key) => key.isPrivateKey()).map(offerOf);
  const inAgent = agentKeys.map((key): KeyOffer => ({ ...key, source: "agent key" }));
  const needsTouch = ({ blob }: KeyOffer): number => Number(typeOfKey(blob).startsWith("sk-"));
  const offers = withoutRepeats([
    ...inFiles,
    ...named.flatMap((blob) => inAgent.filter((offer) => offer.blob.equals(blob))),
    ...certificateOffers(identities, [...inFiles, ...inAgent]),
    ...(identitiesOnly === true ? [] : inAgent.toSorted((left, right) => needsTouch(left) - needsTouch(right))),
  ]);
  if (offers.length > 0) return offers;
  throw parsed.find((key) => key instanceof DavitError) ?? noKeysError(target, credentials, problem);
}

/** Returns an offer for each certificate whose key is among `keys`. A certificate contains its key's numbers. */
export function certificateOffers(identities: readonly string[], keys: readonly KeyOffer[]): readonly KeyOffer[] {
  const blobs = identities.flatMap((text) => blobOfLine(text) ?? []);
  return blobs
    .filter((blob) => typeOfKey(blob).includes("-cert-"))
    .flatMap((blob) => {
      // The authority's key stands in it too, but together with its type.
      const key = keys.find((one) => blob.includes(skipStrings(one.blob, 1)) && !blob.includes(one.blob));
      return key === undefined ? [] : [{ source: "certificate", blob, comment: key.comment, sign: key.sign }];
    });
}

/** Merges the keys of several hosts, so that each host finds its own within its limit of offers. */
export function takeInTurns(lists: readonly (readonly KeyOffer[])[]): readonly KeyOffer[] {
  const ranked = lists.flatMap((offers) => [...offers.entries()]);
  return withoutRepeats(ranked.toSorted(([left], [right]) => left - right).map(([, offer]) => offer));
}

function withoutRepeats(offers: readonly KeyOffer[]): readonly KeyOffer[] {
  return offers.filter(({ blob }, index) => offers.findIndex((other) => other.blob.equals(blob)) === index);
}

export function labelOf({ source, blob, comment }: KeyOffer): string {
  return `${source} ${typeOfKey(blob)} ${fingerprint(blob)}${comment === "" ? "" : ` (${comment})`}`;
}

function offerOf(privateKey: ParsedKey): KeyOffer {
  const sign: KeyOffer["sign"] = async (data, hash) => signWithPrivateKey(privateKey, data, hash);
  return { source: "key file", blob: privateKey.getPublicSSH(), comment: privateKey.comment, privateKey, sign };
}

function parseKey(text: string): ParsedKey | DavitError {
  const parsed = utils.parseKey(text);
  const key = Array.isArray(parsed) ? parsed[0] : parsed;
  if (key === undefined || key instanceof Error) {
    const reason = key?.message ?? "the file is empty";
    const isEncrypted = /passphrase|encrypted/i.test(reason);
    return new DavitError("invalid_input", `cannot read the SSH key: ${reason}`, {
      hint: isEncrypted
        ? "load the key into ssh-agent (ssh-add), and do not pass the key file to davit"
        : "use a private key in PEM or OpenSSH format",
    });
  }
  return key;
}

function noKeysError(target: SshTarget, credentials: Credentials, problem: string): DavitError {
  const identitiesOnlyNote =
    credentials.identitiesOnly === true ? "; IdentitiesOnly excludes other keys of the ssh-agent" : "";
  const reason =
    problem === "" ? `there is no key to offer${identitiesOnlyNote}` : `there is no key to offer, ${problem}`;
  return new ConnectError(target, reason, {
    kind: "no_ssh_key",
    hint: "load a key into ssh-agent (ssh-add), or name one: with IdentityFile in ~/.ssh/config, or --identity FILE if the command has that flag",
  });
}
