// Reads `x-davit.backup` of a volume: the repository, the schedule, the retention, and the commands that run in a
// container before and after a backup. The backups are made with the program `restic`.

import type { JobSchedule, NextRunTime } from "#core/model/services/job.ts";
import type { BackupSpec } from "#core/model/services/service-spec.ts";
import { parseRepository, REPOSITORY_FORMS } from "#core/model/volumes/backup-repository.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";
import { readSchedule } from "../values/schedule.ts";

const BACKUP_KEY_PATH = "volumes.*.x-davit.backup";

export const BACKUP_KEYS: KeyTable = {
  [BACKUP_KEY_PATH]: keyRow("davit", "see [volume-backups.md](volume-backups.md)"),
  [`${BACKUP_KEY_PATH}.repository`]: keyRow("davit", `one of ${REPOSITORY_FORMS}`),
  [`${BACKUP_KEY_PATH}.schedule`]: keyRow(
    "davit",
    "a cron expression; without it, backups run only on request (`davit volume backup`)",
  ),
  [`${BACKUP_KEY_PATH}.verify`]: keyRow(
    "davit",
    "schedule for a test restore of the newest backup; default: monthly, if there is a schedule; false: never",
  ),
  ...rowsForChildKeys(`${BACKUP_KEY_PATH}.schedule`, keyRow("davit"), "cron"),
  ...rowsForChildKeys(`${BACKUP_KEY_PATH}.verify`, keyRow("davit"), "cron"),
  [`${BACKUP_KEY_PATH}.schedule.timezone`]: keyRow("davit", "default: UTC"),
  [`${BACKUP_KEY_PATH}.verify.timezone`]: keyRow("davit", "default: UTC"),
  [`${BACKUP_KEY_PATH}.keep`]: keyRow(
    "davit",
    "how many backups are kept, besides one for each day of the last week; default: all",
  ),
  ...rowsForChildKeys(`${BACKUP_KEY_PATH}.keep`, keyRow("davit"), "last daily weekly monthly"),
  [`${BACKUP_KEY_PATH}.pause`]: keyRow("davit", "false: services never pause, so a backup may not be crash-consistent"),
  [`${BACKUP_KEY_PATH}.before`]: keyRow(
    "davit",
    "command that runs in the container before the backup; a string is run by a shell",
    {
      merge: "replace",
    },
  ),
  [`${BACKUP_KEY_PATH}.after`]: keyRow(
    "davit",
    "command that runs in the container after the backup, even if the backup failed",
    {
      merge: "replace",
    },
  ),
  [`${BACKUP_KEY_PATH}.service`]: keyRow(
    "davit",
    "the service whose container runs the 'before' and 'after' commands; default: any service that mounts the volume",
  ),
  [`${BACKUP_KEY_PATH}.password`]: keyRow(
    "davit",
    "the secret with the repository's password; default: a password that davit generates",
  ),
  [`${BACKUP_KEY_PATH}.secret_env`]: keyRow("davit", "variables for restic, with the names of their secrets"),
  [`${BACKUP_KEY_PATH}.ssh_key`]: keyRow("davit", "the secret with the private key for an SFTP server"),
};

/** The default verification schedule: 05:00 on the first of each month, when load is usually low. */
const DEFAULT_VERIFY_CRON = "0 5 1 * *";
const RETENTION_COUNT_RANGE = { min: 0, max: 10_000, integerOnly: true } as const;

export type BackupContext = { readonly reader: ComposeReader; readonly nextRunTime: NextRunTime };

/** `root` is the whole Compose file, used to look up services. */
export function readBackup(
  context: BackupContext,
  node: ComposeNode | undefined,
  path: string,
  { root, stack }: { readonly root: MapNode; readonly stack: string },
): BackupSpec | undefined {
  const { reader } = context;
  const map = reader.section(node, path, BACKUP_KEY_PATH);
  if (map === undefined) return undefined;
  const text = (key: string): string | undefined => reader.text(get(map, key), `${path}.${key}`);
  const repository = text("repository");
  if (repository === undefined)
    return reader.reportProblem(map.at, path, "needs 'repository', such as n2:/srv/backups (the form NODE:/PATH)");
  if (parseRepository(repository) === undefined)
    reader.reportProblem(map.at, `${path}.repository`, `'${repository}' is not one of ${REPOSITORY_FORMS}`);
  const schedule = readOptionalSchedule(context, map, path, "schedule");
  const service = text("service");
  const services = get(root, "services");
  if (service !== undefined && services?.kind === "map" && !services.entries.has(service))
    reader.reportProblem(
      map.at,
      `${path}.service`,
      `there is no service '${service}'${reader.didYouMean(service, services.entries.keys())}`,
    );
  const spec = {
    repository,
    schedule,
    verify: readVerifySchedule(context, map, path, schedule),
    keep: readRetention(reader, get(map, "keep"), `${path}.keep`),
    service: service === undefined ? undefined : `${stack}_${service}`,
    before: readCommand(reader, get(map, "before"), `${path}.before`),
    after: readCommand(reader, get(map, "after"), `${path}.after`),
    pause: reader.bool(get(map, "pause"), `${path}.pause`) === false ? false : undefined,
    password: text("password"),
    secretEnv: get(map, "secret_env") && reader.textMap(get(map, "secret_env"), `${path}.secret_env`),
    sshKey: text("ssh_key"),
  };
  return Object.fromEntries(Object.entries(spec).filter(([, value]) => value !== undefined)) as BackupSpec;
}

function readOptionalSchedule(
  context: BackupContext,
  map: MapNode,
  path: string,
  key: string,
): JobSchedule | undefined {
  const node = get(map, key);
  return node === undefined || nonNull(node) === undefined
    ? undefined
    : readSchedule(context, node, `${path}.${key}`, `${BACKUP_KEY_PATH}.${key}`);
}

function readVerifySchedule(
  context: BackupContext,
  map: MapNode,
  path: string,
  schedule: JobSchedule | undefined,
): JobSchedule | undefined {
  const node = get(map, "verify");
  if (node?.kind === "scalar" && /^(false|no|off)$/i.test(node.text)) return undefined;
  const defaultSchedule =
    schedule === undefined ? undefined : { cron: DEFAULT_VERIFY_CRON, timezone: schedule.timezone };
  return node === undefined ? defaultSchedule : readOptionalSchedule(context, map, path, "verify");
}

function readRetention(reader: ComposeReader, node: ComposeNode | undefined, path: string): BackupSpec["keep"] {
  const map = reader.section(node, path, `${BACKUP_KEY_PATH}.keep`);
  if (map === undefined) return undefined;
  const counts = ["last", "daily", "weekly", "monthly"].flatMap((key) => {
    const count = reader.number(get(map, key), `${path}.${key}`, RETENTION_COUNT_RANGE);
    return count === undefined ? [] : [[key, count] as const];
  });
  return Object.fromEntries(counts);
}

/** A string runs in the container's shell. A list is a program with its arguments. */
function readCommand(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
): readonly string[] | undefined {
  if (node === undefined || nonNull(node) === undefined) return undefined;
  return node.kind === "scalar" ? ["sh", "-c", node.text] : reader.textList(node, path);
}
