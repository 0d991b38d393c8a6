// Validates the backup settings of a volume. Pure.

import { parseRepository, REPOSITORY_FORMS } from "../model/backup-repository.ts";
import { DavitError } from "../model/errors.ts";
import type { VolumeSpec } from "../model/service-spec.ts";
import type { CommandContext } from "./command.ts";
import { type Fault, invalid } from "./fault.ts";

const VARIABLE = /^[A-Za-z_][A-Za-z0-9_]*$/;

export function backupFaults(
  { name, backup, driver }: VolumeSpec,
  { nextTick }: Pick<CommandContext, "nextTick">,
): readonly Fault[] {
  if (backup === undefined) return [];
  const where = `volumes.${name}`;
  const { repository, keep, secretEnv = {} } = backup;
  const faults: Fault[] = [];
  if (driver !== "local")
    faults.push(invalid(where, `x-davit.backup is not possible: its driver ${driver} keeps the data`));
  if (parseRepository(repository) === undefined)
    faults.push(invalid(where, `x-davit.backup.repository '${repository}' is not one of ${REPOSITORY_FORMS}`));
  for (const schedule of [backup.schedule, backup.verify]) {
    if (schedule === undefined) continue;
    try {
      nextTick(schedule, 0);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      faults.push(invalid(where, `x-davit.backup: ${error.message}`));
    }
  }
  if (keep !== undefined && !Object.values(keep).some((count) => count > 0))
    faults.push(invalid(where, "x-davit.backup.keep would remove every backup: name a number above 0"));
  for (const variable of Object.keys(secretEnv))
    if (!VARIABLE.test(variable))
      faults.push(invalid(where, `x-davit.backup.secret_env: '${variable.slice(0, 60)}' is no name of a variable`));
  return faults;
}
