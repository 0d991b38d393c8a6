// Loads the recovery key, which encrypts the coordinator's backups on the nodes, or creates it if the cluster has none
// yet. The recovery key is stored in the database, encrypted with `secretKey`.

import { encrypt, decrypt } from "#auth/encryption.ts";
import { newRecoveryKey } from "#auth/recovery-key.ts";
import type { Random } from "#ports/random.ts";
import type { LoadedState, Store } from "#ports/store.ts";

const SETTING_NAME = "recovery-key";

export type RecoveryKey = { readonly text: string; readonly isNew: boolean };

export async function ensureRecoveryKey(input: {
  readonly store: Pick<Store, "putSetting">;
  readonly settings: LoadedState["settings"];
  readonly epoch: number;
  readonly secretKey: Uint8Array;
  readonly random: Random;
}): Promise<RecoveryKey> {
  const { store, settings, epoch, secretKey, random } = input;
  const encrypted = settings.get(SETTING_NAME);
  if (encrypted !== undefined) return { text: decrypt(secretKey, encrypted), isNew: false };
  const text = newRecoveryKey(random);
  await store.putSetting(epoch, SETTING_NAME, encrypt(secretKey, text));
  return { text, isNew: true };
}
