// Loads the recovery key, which encrypts the coordinator's backups on the nodes, or creates it if the cluster has none
// yet. It is stored in the database, encrypted ("sealed") with `secretKey`.

import { newRecoveryKey } from "../../auth/recovery-key.ts";
import { seal, unseal } from "../../auth/seal.ts";
import type { Random } from "../../ports/random.ts";
import type { LoadedState, Store } from "../../ports/store.ts";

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
  const sealed = settings.get(SETTING_NAME);
  if (sealed !== undefined) return { text: unseal(secretKey, sealed), isNew: false };
  const text = newRecoveryKey(random);
  await store.putSetting(epoch, SETTING_NAME, seal(secretKey, text));
  return { text, isNew: true };
}
