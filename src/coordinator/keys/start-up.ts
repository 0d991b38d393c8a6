// Handles the start of a coordinator. Each run of the coordinator gets the next sequence number (epoch), which is
// appended to the list of all runs (the epoch history). The first start also creates the cluster record, the signing key
// and the SSH key.

import { encrypt } from "#auth/encryption.ts";
import { createIssuerKey } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import { ID_BYTES, idFromBytes } from "#core/base/ids.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change, Cluster, IssuerKey } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import type { Random } from "#ports/random.ts";
import type { Signer } from "#ports/signer.ts";
import type { LoadedState, Store } from "#ports/store.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";

/** The number of recent epochs that are sent to agents. A node that has missed more must join the cluster again. */
export const MAX_EPOCHS_SENT = 1_000;

/** Appends a new epoch to the stored history, and returns the part of the history that is sent to agents. */
export async function beginEpoch(store: Store, loaded: LoadedState, random: Random): Promise<EpochHistory> {
  const newest = loaded.epochHistory.at(-1)?.epoch ?? 0;
  const next = { epoch: newest + 1, nonce: idFromBytes(random.bytes(ID_BYTES)) };
  await store.beginEpoch(next);
  return [...loaded.epochHistory, next].slice(-MAX_EPOCHS_SENT);
}

/** Returns the changes that create the records every cluster needs. Empty after the first start. */
export async function initialRecords(
  state: State,
  input: {
    readonly clock: Clock;
    readonly random: Random;
    readonly secretKey: Uint8Array;
    readonly addressPool: string;
    readonly encryption?: Cluster["encryption"];
    readonly meshPort?: number;
  },
): Promise<readonly Change[]> {
  const { clock, random, secretKey } = input;
  const changes: Change[] = [];
  const nowMs = clock.nowMs();
  if (state.cluster.size === 0) {
    const cluster: Cluster = {
      id: idFromBytes<"cluster">(random.bytes(ID_BYTES)),
      name: "default",
      createdAtMs: nowMs,
      addressPool: input.addressPool,
      ipv6: true,
      ...(input.encryption === undefined ? {} : { encryption: input.encryption }),
      ...(input.meshPort === undefined ? {} : { meshPort: input.meshPort }),
    };
    changes.push({ op: "put", kind: "cluster", record: cluster });
  }
  if (state.issuerKey.size === 0) {
    changes.push({ op: "put", kind: "issuerKey", record: await newIssuerKey(secretKey, clock) });
  }
  if (state.clusterKey.size === 0) {
    const keyPair = createKeyPair("davit cluster");
    changes.push({
      op: "put",
      kind: "clusterKey",
      record: {
        id: "cluster",
        publicKey: keyPair.publicKey,
        encryptedPrivateKey: encrypt(secretKey, keyPair.privateKey),
      },
    });
  }
  return changes;
}

/** Creates a signing key and encrypts its private part. */
export async function newIssuerKey(secretKey: Uint8Array, clock: Clock): Promise<IssuerKey> {
  const { kid, publicJwk, privateJwk } = await createIssuerKey();
  return { id: kid, publicJwk, encryptedPrivateJwk: encrypt(secretKey, privateJwk), createdAtMs: clock.nowMs() };
}

/** Returns a factory for signers that use the newest of the given keys. `decrypt` decrypts the private parts. */
export function signerFactory(decrypt: (encrypted: string) => string): (keys: () => readonly IssuerKey[]) => Signer {
  return (keys) =>
    createSigner(() =>
      keys().map(({ id, encryptedPrivateJwk, createdAtMs }) => ({
        kid: id,
        privateJwk: decrypt(encryptedPrivateJwk),
        createdAtMs,
      })),
    );
}
