// Asks the user to accept unknown SSH host keys. When several hosts join, their keys arrive at different times. The
// keys are collected until every host has presented its key or failed, so that the user is asked only once.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { parseKnownHosts } from "#ssh/config/known-hosts.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import { askYesNo, type CliContext } from "../../base/context.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

export type NewHostKey = {
  /** "10.0.0.11" or "[10.0.0.11]:2222": the target host or a jump host. */
  readonly host: string;
  readonly type: string;
  readonly fingerprint: string;
  readonly knownHostsLine: string;
};

/** Returns the host key from a `host_key_unknown` error, or undefined for other errors. */
export function newHostKeyOf(error: unknown): NewHostKey | undefined {
  if (!(error instanceof DavitError) || error.kind !== "host_key_unknown") return undefined;
  const knownHostsLine = error.details.find(({ where }) => where === "known_hosts")?.message ?? "";
  return parseKnownHosts(knownHostsLine).map(({ hosts, keyType, key }) => ({
    host: hosts,
    type: keyType,
    fingerprint: fingerprintOfKeyLine(`${keyType} ${key}`),
    knownHostsLine,
  }))[0];
}

/**
 * Adds an accepted key to the request. If the host presents a different key on the next attempt, that key is not
 * trusted.
 */
export function withHostKey(request: JoinRequest, { knownHostsLine }: NewHostKey): JoinRequest {
  return { ...request, knownHosts: [...request.knownHosts, knownHostsLine] };
}

/** Shows the keys and asks the user to accept them. */
export async function askToTrustHostKeys(context: CliContext, keys: readonly NewHostKey[]): Promise<boolean> {
  const rows = [...new Map(keys.map(({ host, type, fingerprint }) => [host, [host, type, fingerprint]])).values()];
  const isSingleHost = rows.length === 1;
  const question = [
    `${isSingleHost ? "This host is" : "These hosts are"} new. To check the key, run this on ${isSingleHost ? "the host" : "each host"}: \`ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub\``,
    renderTable(["HOST", "KEY TYPE", "FINGERPRINT"], rows, tableWidth(context)),
    isSingleHost ? "Accept this host key?" : "Accept all these host keys?",
  ];
  return await askYesNo(context, question.join("\n"));
}

export class HostKeyPrompt {
  readonly #targets: readonly string[];
  /** Hosts that may still present a new key. */
  readonly #pendingTargets: Set<string>;
  readonly #unconfirmedKeys = new Map<
    string,
    { readonly key: NewHostKey; readonly resolve: (isAccepted: boolean) => void }
  >();
  readonly #prompt: (keys: readonly NewHostKey[]) => Promise<boolean>;

  constructor(targets: readonly string[], prompt: (keys: readonly NewHostKey[]) => Promise<boolean>) {
    this.#targets = targets;
    this.#pendingTargets = new Set(targets);
    this.#prompt = prompt;
  }

  /** Records that this host will present no more new keys. */
  markNoMoreKeys(target: string): void {
    if (this.#pendingTargets.delete(target)) this.#promptIfAllKeysCollected();
  }

  /**
   * Resolves with the user's answer. The prompt appears only after every other host has presented its key or was passed
   * to `markNoMoreKeys`.
   */
  confirm(target: string, key: NewHostKey): Promise<boolean> {
    return new Promise((resolve) => {
      this.#unconfirmedKeys.set(target, { key, resolve });
      this.#pendingTargets.delete(target);
      this.#promptIfAllKeysCollected();
    });
  }

  /** Cancels the waiting confirmations, which resolve with false. */
  cancel(): void {
    for (const { resolve } of this.#unconfirmedKeys.values()) resolve(false);
    this.#unconfirmedKeys.clear();
  }

  #promptIfAllKeysCollected(): void {
    if (this.#pendingTargets.size > 0 || this.#unconfirmedKeys.size === 0) return;
    const batch = new Map(this.#unconfirmedKeys);
    this.#unconfirmedKeys.clear();
    const onAnswer = (isAccepted: boolean): void => {
      // The accepted key may belong to a jump host. In that case, the host behind it may still present its own key.
      if (isAccepted) for (const target of batch.keys()) this.#pendingTargets.add(target);
      for (const { resolve } of batch.values()) resolve(isAccepted);
    };
    const keys = this.#targets.flatMap((target) => batch.get(target)?.key ?? []);
    this.#prompt(keys).then(onAnswer, () => onAnswer(false));
  }
}
