// Runs `davit backup` without a file: sets, changes or ends the backups of the whole cluster, or makes one now.

import type { ClusterBackupChange, ClusterBackupPreview, ClusterBackupView } from "#contract/cluster/backups.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { DEFAULT_SCHEDULE } from "#core/model/cluster/cluster-backup.ts";
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo, printJson, printResult } from "../../base/context.ts";
import { waitForOperation } from "../../base/poll.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { ProgressLine } from "../../operations/volumes/progress-line.ts";
import { readRepositoryLogin } from "../../operations/volumes/repository-login.ts";

export type ClusterBackupFlags = {
  readonly to?: string;
  readonly keyFile?: string;
  readonly include?: readonly string[];
  readonly exclude?: readonly string[];
  readonly schedule?: string;
  readonly off: boolean;
  readonly yes: boolean;
  readonly force: boolean;
  readonly json: boolean;
};

export function changesSetting({ to, keyFile, include, exclude, schedule }: ClusterBackupFlags): boolean {
  return (to ?? keyFile ?? include ?? exclude ?? schedule) !== undefined;
}

export async function backUpCluster(context: CliContext, flags: ClusterBackupFlags): Promise<void> {
  if (flags.off && (changesSetting(flags) || flags.force))
    throw new DavitError("invalid_input", "--off ends the backups, so it takes no other setting");
  if (flags.force && flags.to === undefined && changesSetting(flags))
    throw new DavitError("invalid_input", "a change of the setting makes no backup, so it takes no --force", {
      hint: "run `davit backup --force` afterwards",
    });
  const client = await context.client();
  const before = await client("GET /v1/cluster-backup");
  if (flags.off) {
    const ended = await client("DELETE /v1/cluster-backup");
    return flags.json
      ? printJson(context, ended)
      : printResult(
          context,
          `the cluster is no longer backed up. ${ended.repository} keeps the backups that it has, and davit sees them again after \`davit backup --to\``,
        );
  }
  if (changesSetting(flags)) {
    const view = await changeSetting(context, flags, before);
    if (flags.to === undefined)
      return flags.json
        ? printJson(context, view)
        : printResult(
            context,
            view.repository === undefined
              ? `This data needs no backup: ${view.excluded?.join(", ") ?? "none"}. The cluster has no repository; a later \`davit backup --to REPOSITORY\` leaves that data out`
              : "This applies from the next backup on. To make one now, run `davit backup`",
          );
  }
  await runNow(context, flags);
}

async function changeSetting(
  context: CliContext,
  { to, keyFile, include, exclude, schedule, yes, json }: ClusterBackupFlags,
  before: ClusterBackupView,
): Promise<ClusterBackupView> {
  const client = await context.client();
  const login = await readRepositoryLogin(context, to ?? (keyFile && before.repository), keyFile);
  const body: ClusterBackupChange = {
    ...optionalField("repository", to),
    ...optionalField("login", login),
    ...optionalField("cron", schedule),
    ...optionalField("include", include),
    ...optionalField("exclude", exclude),
  };
  if ((to ?? before.repository) === undefined) return await client("PATCH /v1/cluster-backup", { body });
  printInfo(context, "measuring the data …");
  const preview = await client("POST /v1/cluster-backup/preview", { body });
  (json ? printInfo : printResult)(context, renderPreview(preview));
  const when = preview.cron === DEFAULT_SCHEDULE.cron ? "every night at 03:00 UTC" : `at '${preview.cron}' in UTC`;
  if (to !== undefined) await new Consent(context, { yes }).approve(`Back up now, and ${when}?`);
  if ((to ?? login) !== undefined) printInfo(context, `opening ${preview.repository} …`);
  return await client("PATCH /v1/cluster-backup", { body });
}

type Data = Pick<ClusterBackupPreview["data"][number], "kind" | "name" | "node" | "bytes">;

function describeData({ kind, name, node, bytes }: Data): string {
  const place = kind === "host_folder" && node !== "" ? `${name} on ${node}` : name;
  return bytes === undefined ? place : `${place} ${formatBytes(bytes)}`;
}

function renderRows(rows: readonly (readonly [string, string])[]): string {
  const width = Math.max(...rows.map(([name]) => name.length));
  return rows.map(([name, text]) => toSingleLine(`${name.padEnd(width)}  ${text}`)).join("\n");
}

function renderPreview({ data, imageCount }: ClusterBackupPreview): string {
  const byStack = Map.groupBy(
    data.filter(({ leftOut }) => leftOut === undefined),
    ({ stack }) => stack,
  );
  const images =
    imageCount === 0
      ? "settings and secrets"
      : `settings, secrets and ${imageCount} stored ${imageCount === 1 ? "image" : "images"}`;
  const rows = [...byStack].map(([stack, own]) => [stack, own.map(describeData).join(", ")] as const);
  const leftOut = data.flatMap((one) => {
    const advice = one.leftOut?.canInclude === true ? ` (add it with --include ${quoteWord(one.name)})` : "";
    return one.leftOut === undefined
      ? []
      : toSingleLine(`left out: ${describeData(one)}: ${one.leftOut.reason}${advice}`);
  });
  return [renderRows([...rows.toSorted(([a], [b]) => (a < b ? -1 : 1)), ["also", images]]), ...leftOut].join("\n");
}

async function runNow(context: CliContext, { to, keyFile, force, json }: ClusterBackupFlags): Promise<void> {
  const client = await context.client();
  const { run, repository } = await client("POST /v1/cluster-backup/runs", { body: { force } });
  const progress = new ProgressLine(context);
  const view = await waitForOperation(context, {
    operation: "the backup",
    progressCommand: "`davit status`",
    read: async () => {
      const current = await client("GET /v1/cluster-backup");
      progress.show(current.run && describeStep(current.run));
      return current;
    },
    isDone: (current) => current.run === undefined || (current.lastRun?.since ?? "") >= (run?.since ?? ""),
    describe: (current) => current.run?.message && toSingleLine(`${current.run.step}: ${current.run.message}`),
    print: (line) => progress.print(line),
    timeoutMs: Infinity,
  }).finally(() => progress.show(undefined));
  if (view === undefined) return;
  if (view.repository !== repository || view.lastRun === undefined || view.lastRun.since < (run?.since ?? ""))
    throw new DavitError("conflict", "the backup was cancelled, because its setting has changed");
  if (json) printJson(context, view);
  printOutcome(context, view, json);
  if (to !== undefined && !json)
    printResult(
      context,
      `Keep the recovery key (\`davit recovery-key\`) and the repository's login outside of the cluster. With them, this rebuilds everything on new hosts: \`davit init --from ${quoteWord(to)}${keyFile === undefined ? "" : ` --key-file ${quoteWord(keyFile)}`} HOST...\``,
    );
}

function describeStep({
  step = "the cluster",
  stepKind,
  doneBytes,
  totalBytes,
}: NonNullable<ClusterBackupView["run"]>): string {
  const amount =
    doneBytes === undefined ? "" : `: ${formatBytes(doneBytes)} of ${formatBytes(totalBytes ?? doneBytes)}`;
  if (stepKind === "repository") return "opening the repository …";
  return stepKind === "removal" ? "removing old backups …" : toSingleLine(`backing up ${step}${amount} …`);
}

/** Throws unless the run has saved every stack, and no database may be damaged in it. */
function printOutcome(context: CliContext, { repository, lastRun, stacks }: ClusterBackupView, json: boolean): void {
  const hint = "remove the cause, and run `davit backup` again";
  if (lastRun?.failure !== undefined)
    throw new DavitError("unavailable", `the cluster is not backed up: ${lastRun.failure}`, { hint });
  const saved = stacks.filter(({ failure, data }) => failure === undefined && data.length > 0);
  const rows = saved.map(({ stack, data, pauseMs }) => {
    const pause = pauseMs === undefined ? "" : ` (paused for ${(Math.ceil(pauseMs / 100) / 10).toFixed(1)} s)`;
    return [stack, `${data.map(describeData).join(", ")}${pause}`] as const;
  });
  if (!json && rows.length > 0) printResult(context, renderRows(rows));
  for (const note of saved.flatMap(({ notes }) => notes)) printInfo(context, toSingleLine(`note: ${note}`));
  const warnings = [
    ...saved.flatMap((one) => one.warnings.map((text) => `${one.stack}: ${text}`)),
    ...(lastRun?.warnings ?? []),
  ];
  for (const warning of warnings) printInfo(context, toSingleLine(`warning: ${warning}`));
  const failed = stacks.filter(({ failure }) => failure !== undefined);
  if (failed.length > 0)
    throw new DavitError(
      "unavailable",
      `the backup lacks the current data of ${failed.map(({ stack }) => stack).join(", ")}`,
      {
        details: failed.map(({ stack, at, failure = "" }) => ({
          where: stack,
          message: `${failure}; ${at === undefined ? "it has no backup" : `its backup of ${at} stays`}`,
        })),
        hint,
      },
    );
  const live = saved.flatMap(({ data }) => data).flatMap(({ name, liveDatabase }) => (liveDatabase ? name : []));
  if (live.length > 0)
    throw new DavitError(
      "unavailable",
      `the database in ${live.join(" and ")} may be damaged in this backup, which is kept. Everything else is backed up to ${repository}`,
      { hint },
    );
  if (!json) printResult(context, `the cluster is backed up to ${repository}`);
}
