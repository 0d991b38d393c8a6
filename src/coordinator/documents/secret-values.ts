// Looks up secret values for nodes. A node receives a value only while it runs a task that uses the secret.

import { secretValueIdsOf } from "#core/model/access/secret.ts";
import { type State, versionKey } from "#core/model/world.ts";

/** Returns the decrypted value as Base64, or undefined if none of these tasks uses the secret. */
export function secretValueForTasks(
  state: State,
  taskIds: Iterable<string>,
  secretValueId: string,
  decrypt: (encrypted: string) => string,
): string | undefined {
  const value = state.secretValue.get(secretValueId);
  if (value === undefined) return undefined;
  for (const taskId of taskIds) {
    const task = state.task.get(taskId);
    if (task?.desired !== "running") continue;
    const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
    if (version !== undefined && secretValueIdsOf([version.spec.template.container]).has(secretValueId))
      return decrypt(value.sealed);
  }
  return undefined;
}
