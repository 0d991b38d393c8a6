// Reads `x-davit.backup` of a volume: the repository, the schedule, the retention, and the commands that run in a
// container before and after a backup. The backups are made with the program `restic`.

import { parseRepository, REPOSITORY_FORMS } from "../../core/model/backup-repository.ts";
import type { JobSchedule, NextRunTime } from "../../core/model/job.ts";
import type { BackupSpec } from "../../core/model/service-spec.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { type KeyTable, rowsUnder, keyRow } from "../keys/row.ts";
import type { Reader } from "../spec/reader.ts";
import { readSchedule } from "./job.ts";

const PATTERN = "volumes.*.x-davit.backup";

export const BACKUP_KEYS: KeyTable = {
  [PATTERN]: keyRow("davit", "see docs/volume-backups.md"),
  [`${PATTERN}.repository`]: keyRow("davit", `one of ${REPOSITORY_FORMS}`),
  [`${PATTERN}.schedule`]: keyRow(
    "davit",
    "a cron expression; without it, backups run only on request (davit volume backup)",
  ),
  [`${PATTERN}.verify`]: keyRow(
    "davit",
    "schedule for a test restore of the newest backup; default: monthly, if there is a schedule; false: never",
  ),
  ...rowsUnder(`${PATTERN}.schedule`, keyRow("davit"), "cron"),
  ...rowsUnder(`${PATTERN}.verify`, keyRow("davit"), "cron"),
  [`${PATTERN}.schedule.timezone`]: keyRow("davit", "default: UTC"),
  [`${PATTERN}.verify.timezone`]: keyRow("davit", "default: UTC"),
  [`${PATTERN}.keep`]: keyRow("davit", "how many backups are kept; default: all"),
  ...rowsUnder(`${PATTERN}.keep`, keyRow("davit"), "last daily weekly monthly"),
  [`${PATTERN}.before`]: keyRow(
    "davit",
    "command that runs in the container before the backup; a string is run by a shell",
    {
      merge: "replace",
    },
  ),
  [`${PATTERN}.after`]: keyRow(
    "davit",
    "command that runs in the container after the backup, even if the backup failed",
    {
      merge: "replace",
    },
  ),
  [`${PATTERN}.service`]: keyRow(
    "davit",
    "the service whose container runs the 'before' and 'after' commands; default: any service that mounts the volume",
  ),
  [`${PATTERN}.password`]: keyRow(
    "davit",
    "the secret with the repository's password; default: a password that davit generates",
  ),
  [`${PATTERN}.secret_env`]: keyRow("davit", "variables for restic, with the names of their secrets"),
  [`${PATTERN}.ssh_key`]: keyRow("davit", "the secret with the private key for an SFTP server"),
};

/** The default verification schedule: 05:00 on the first of each month, when load is usually low. */
const MONTHLY = "0 5 1 * *";
const COUNT = { min: 0, max: 10_000, whole: true } as const;

export type BackupContext = { readonly reader: Reader; readonly nextRunTime: NextRunTime };

/** `root` is the whole Compose file, used to look up services. */
export function readBackup(
  context: BackupContext,
  node: ComposeNode | undefined,
  path: string,
  { root, stack }: { readonly root: MapNode; readonly stack: string },
): BackupSpec | undefined {
  const { reader } = context;
  const map = reader.section(node, path, PATTERN);
  if (map === undefined) return undefined;
  const text = (key: string): string | undefined => reader.text(get(map, key), `${path}.${key}`);
  const repository = text("repository");
  if (repository === undefined)
    return reader.problem(map.at, path, "needs 'repository', such as n2:/srv/backups (the form NODE:/PATH)");
  if (parseRepository(repository) === undefined)
    reader.problem(map.at, `${path}.repository`, `'${repository}' is not one of ${REPOSITORY_FORMS}`);
  const schedule = readOptionalSchedule(context, map, path, "schedule");
  const service = text("service");
  const services = get(root, "services");
  if (service !== undefined && services?.kind === "map" && !services.entries.has(service))
    reader.problem(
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
    : readSchedule(context, node, `${path}.${key}`, `${PATTERN}.${key}`);
}

function readVerifySchedule(
  context: BackupContext,
  map: MapNode,
  path: string,
  schedule: JobSchedule | undefined,
): JobSchedule | undefined {
  const node = get(map, "verify");
  if (node?.kind === "scalar" && /^(false|no|off)$/i.test(node.text)) return undefined;
  const defaultSchedule = schedule === undefined ? undefined : { cron: MONTHLY, timezone: schedule.timezone };
  return node === undefined ? defaultSchedule : readOptionalSchedule(context, map, path, "verify");
}

function readRetention(reader: Reader, node: ComposeNode | undefined, path: string): BackupSpec["keep"] {
  const map = reader.section(node, path, `${PATTERN}.keep`);
  if (map === undefined) return undefined;
  const counts = ["last", "daily", "weekly", "monthly"].flatMap((key) => {
    const count = reader.number(get(map, key), `${path}.${key}`, COUNT);
    return count === undefined ? [] : [[key, count] as const];
  });
  return Object.fromEntries(counts);
}

/** A string runs in the container's shell. A list is a program with its arguments. */
function readCommand(reader: Reader, node: ComposeNode | undefined, path: string): readonly string[] | undefined {
  if (node === undefined || nonNull(node) === undefined) return undefined;
  return node.kind === "scalar" ? ["sh", "-c", node.text] : reader.texts(node, path);
}
