// Validates the backup settings of a volume. Pure.

import { parseRepository, REPOSITORY_FORMS } from "../../model/backup-repository.ts";
import { DavitError } from "../../model/errors.ts";
import type { VolumeSpec } from "../../model/service-spec.ts";
import type { CommandContext } from "../command.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const VARIABLE_NAME_PATTERN = /^[A-Za-z_][A-Za-z0-9_]*$/;

export function validateBackup(
  { name, backup, driver }: VolumeSpec,
  { nextRunTime }: Pick<CommandContext, "nextRunTime">,
): readonly ValidationError[] {
  if (backup === undefined) return [];
  const where = `volumes.${name}`;
  const { repository, keep, secretEnv = {} } = backup;
  const errors: ValidationError[] = [];
  if (driver !== "local")
    errors.push(validationError(where, `x-davit.backup is not possible: its driver ${driver} keeps the data`));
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
    errors.push(validationError(where, "x-davit.backup.keep would remove every backup: name a number above 0"));
  for (const variable of Object.keys(secretEnv))
    if (!VARIABLE_NAME_PATTERN.test(variable))
      errors.push(
        validationError(where, `x-davit.backup.secret_env: '${variable.slice(0, 60)}' is not a valid variable name`),
      );
  return errors;
}
