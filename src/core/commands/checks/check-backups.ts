// Validates the backup settings of a volume. Pure.

import { DavitError } from "../../base/errors.ts";
import { uncopyableReason } from "../../facts/volumes/volume-transfers.ts";
import type { ServiceSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { parseRepository, REPOSITORY_FORMS } from "../../model/volumes/backup-repository.ts";
import type { CommandContext } from "../base/command.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

export const VARIABLE_NAME_PATTERN = /^[A-Za-z_][A-Za-z0-9_]*$/;

export function validateBackup(
  volume: VolumeSpec,
  services: readonly ServiceSpec[],
  { nextRunTime }: Pick<CommandContext, "nextRunTime">,
): readonly ValidationError[] {
  const { name, backup } = volume;
  if (backup === undefined) return [];
  const where = `volumes.${name}`;
  const { repository, keep, secretEnv = {} } = backup;
  const errors: ValidationError[] = [];
  const reason = uncopyableReason(volume);
  if (reason !== undefined) errors.push(validationError(where, `x-davit.backup is not possible: ${reason}`));
  const hookError = hookServiceError(volume, services);
  if (hookError !== undefined) errors.push(validationError(where, hookError));
  if (parseRepository(repository) === undefined)
    errors.push(validationError(where, `x-davit.backup.repository '${repository}' is not one of ${REPOSITORY_FORMS}`));
  for (const schedule of [backup.schedule, backup.verify]) {
    if (schedule === undefined) continue;
    try {
      nextRunTime(schedule, 0);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      errors.push(validationError(where, `x-davit.backup: ${error.message}`));
    }
  }
  if (keep !== undefined && !Object.values(keep).some((count) => count > 0))
    errors.push(
      validationError(where, "x-davit.backup.keep would remove every backup: set at least one count above 0"),
    );
  for (const variable of Object.keys(secretEnv))
    if (!VARIABLE_NAME_PATTERN.test(variable))
      errors.push(
        validationError(where, `x-davit.backup.secret_env: '${variable.slice(0, 60)}' is not a valid variable name`),
      );
  return errors;
}

/**
 * Returns an error if the backup's `service` does not mount the volume. The `before` and `after` commands run only in a
 * container that mounts the volume.
 */
function hookServiceError({ name, backup }: VolumeSpec, services: readonly ServiceSpec[]): string | undefined {
  if (backup?.service === undefined || (backup.before ?? backup.after) === undefined) return undefined;
  const mounts = services.find((service) => service.name === backup.service)?.template.container.mounts ?? [];
  if (mounts.some((mount) => mount.kind === "volume" && mount.volume === name)) return undefined;
  return `x-davit.backup.service: ${backup.service} does not mount the volume, so the 'before' and 'after' commands would not run. Mount the volume in that service, or name another service`;
}
