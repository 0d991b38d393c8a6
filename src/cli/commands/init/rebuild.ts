// The steps that `davit init --from` adds: it reads the backup and asks about the old hosts before the coordinator is
// installed, and lets the data return once the nodes have joined.

import { posix } from "node:path";
import type { RebuildView } from "#contract/cluster/backups.ts";
import { loginVariables } from "#core/backups/cluster/login.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { checkRepositorySettings } from "#core/commands/backups/cluster-settings.ts";
import { describeItem } from "#core/facts/cluster/rebuild.ts";
import { explainItem } from "#core/problems/cluster-backups.ts";
import { DOCKER_FOLDER, type NewHost, type Successors } from "#core/restore/rebuild/successors.ts";
import { askYesNo, type CliContext, printInfo, printResult } from "../../base/context.ts";
import { isDetached, poll, waitForOperation } from "../../base/poll.ts";
import { STORED_OPTIONS, type UpFlags } from "../../operations/install/unit.ts";
import { ProgressLine } from "../../operations/volumes/progress-line.ts";
import { readRepositoryLogin } from "../../operations/volumes/repository-login.ts";
import { DEFAULT_TIMEOUT_MS, waitForServices, withAcceptedVersion } from "../../operations/wait/wait.ts";
import type { OpenHost } from "./inspect.ts";
import { printNewerBackups } from "./newer-backups.ts";
import { planRebuild } from "./plan-rebuild.ts";
import { nodeNameOf, type Plan } from "./plan.ts";
import { type BackupSource, fetchBackup, type FetchedBackup, readRecoveryKey } from "./read-backup.ts";
import { uploadBinary } from "./steps.ts";

/** The coordinator tries a failed restore again at once, and then less and less often. */
const RETRY_WAIT_MS = 10_000;

export type RebuildFlags = {
  readonly from?: string;
  readonly keyFile?: string;
  readonly oldHostsOff: boolean;
  readonly yes: boolean;
  readonly verbose: boolean;
};

/** `backup` is absent if the coordinator has its state already. */
export type PreparedRebuild = BackupSource & {
  readonly backup: FetchedBackup | undefined;
  readonly successors: Successors;
  readonly areOldHostsOff: boolean;
};

/** Returns undefined without --from. */
export async function readBackupSource(
  context: CliContext,
  flags: RebuildFlags,
  options: UpFlags,
): Promise<BackupSource | undefined> {
  const { from: repository, keyFile, oldHostsOff } = flags;
  if (repository === undefined) {
    if (keyFile === undefined && !oldHostsOff) return undefined;
    throw new DavitError("invalid_input", "--key-file and --old-hosts-off are for a rebuild", {
      hint: "add --from REPOSITORY",
    });
  }
  const stored = STORED_OPTIONS.find((option) => options[option] !== undefined);
  if (stored !== undefined)
    throw new DavitError("invalid_input", `a rebuilt cluster keeps the ${stored} of its backup`, {
      hint: "leave out this option",
    });
  const login = (await readRepositoryLogin(context, repository, keyFile)) ?? {};
  checkRepositorySettings({ repository, login: loginVariables(login) });
  return { repository, login };
}

export async function prepareRebuild(
  context: CliContext,
  plan: Plan<OpenHost>,
  source: BackupSource,
  flags: RebuildFlags,
): Promise<PreparedRebuild> {
  const { primary, cluster } = plan;
  const fetch = async (): Promise<FetchedBackup> => {
    const keys = await readRecoveryKey(context);
    await uploadBinary(context, primary, flags.verbose);
    return await fetchBackup(context, primary, source, keys);
  };
  const backup = cluster?.rebuild === undefined ? await fetch() : undefined;
  const view = backup?.view ?? cluster?.rebuild;
  if (view === undefined) throw new DavitError("internal", "the rebuild has no backup");
  const hosts = await Promise.all(plan.hosts.map((host) => measureHost(host, nodeNameOf(host, cluster), view)));
  const { successors, text } = planRebuild(view, hosts, context.nowMs());
  printResult(context, text);
  const asks = view.isRehearsal === true && !flags.oldHostsOff && !flags.yes && context.canPrompt;
  if (asks) printInfo(context, "With no, this is a rehearsal: the data returns, but the stacks stay stopped.");
  const areOldHostsOff = flags.oldHostsOff || (asks && (await askYesNo(context, "Are the old hosts off?")));
  return { ...source, backup, successors, areOldHostsOff };
}

/** `df` reports each of the folders that exists, and so the nearest one above a missing folder. */
async function measureHost({ shell, facts }: OpenHost, name: string, { items }: RebuildView): Promise<NewHost> {
  const withParents = (path: string): readonly string[] =>
    path === "/" ? [path] : [path, ...withParents(posix.dirname(path))];
  const paths = [
    DOCKER_FOLDER,
    ...items.flatMap(({ kind, source, state }) => (kind === "host_folder" && state === "pending" ? source : [])),
  ];
  const argv = ["df", "--output=avail,target", "--block-size=1", "--", ...new Set(paths.flatMap(withParents))];
  const { stdout } = await shell.exec(argv, { root: true });
  const disks = [...stdout.matchAll(/^\s*(\d+) (\/.*)$/gm)].map(([, free, mountPoint = "/"]) => ({
    mountPoint,
    freeBytes: Number(free),
  }));
  return { name, architecture: facts.architecture, disks };
}

/** Starts the restores, and waits until each has ended or keeps failing. */
export async function restoreData(
  context: CliContext,
  { repository, login, successors, areOldHostsOff }: PreparedRebuild,
): Promise<void> {
  const client = await context.client();
  await client("POST /v1/rebuild", {
    body: { repository, login, successors: Object.fromEntries(successors), areOldHostsOff },
  });
  const progress = new ProgressLine(context);
  const failedSinceMs = new Map<string, number>();
  const hasEnded = ({ state, reason, source, node }: RebuildView["items"][number]): boolean => {
    const key = `${node} ${source}`;
    if (state === "pending" && reason !== undefined && !failedSinceMs.has(key)) failedSinceMs.set(key, context.nowMs());
    return state !== "pending" || context.nowMs() - (failedSinceMs.get(key) ?? Infinity) >= RETRY_WAIT_MS;
  };
  printInfo(context, "restoring the data …");
  await waitForOperation(context, {
    operation: "the rebuild",
    progressCommand: "`davit status`",
    read: async () => {
      const view = await client("GET /v1/rebuild");
      const totalBytes = view.items.reduce((sum, { bytes }) => sum + bytes, 0);
      progress.show(`restoring the data: ${formatBytes(view.doneBytes)} of ${formatBytes(totalBytes)}`);
      return view;
    },
    isDone: ({ items }) => items.map(hasEnded).every(Boolean),
    print: (line) => progress.print(line),
    timeoutMs: Infinity,
  }).finally(() => progress.show(undefined));
}

/** Waits for the services, and ends the rebuild. Throws if data is missing or a service does not run. */
export async function finishRebuild(
  context: CliContext,
  contextName: string,
): Promise<{ readonly isRehearsal: boolean }> {
  const client = await context.client();
  const { items, isRehearsal = false } = await poll(context, {
    read: () => client("GET /v1/rebuild"),
    // The nodes still look whether they have the folders that the backup lacks.
    isDone: (view) => !view.items.some(({ kind, state }) => kind === "host_folder" && state === "left_out"),
    timeoutMs: 3_000,
  });
  if (isRehearsal)
    printResult(
      context,
      `This is a rehearsal, so it makes no backups, orders no certificates and sends no notifications. The stacks are stopped, because they hold real secrets, and could send mail. To start one: \`davit --context ${contextName} start -p STACK\``,
    );
  const missing = items.filter(({ state }) => state !== "restored");
  const waits = ({ name, stack = name }: { readonly name: string; readonly stack?: string }): boolean =>
    missing.some((item) => (item.state === "pending" ? item.stacks.includes(stack) : item.services.includes(name)));
  const services = (await client("GET /v1/services")).filter(
    (service) => !waits(service) && service.stopped !== true && !service.mode.kind.endsWith("job"),
  );
  const waitsInStack = (stack: string | undefined): boolean =>
    missing.some((item) => item.stacks.includes(stack ?? ""));
  // A service may depend on one that waits, so only whole stacks are awaited.
  const awaited = services.filter(({ stack }) => !waitsInStack(stack)).map(withAcceptedVersion);
  const options = {
    timeoutMs: DEFAULT_TIMEOUT_MS,
    waitMonitor: false,
    failFast: true,
    rollbackCommand: false,
  } as const;
  const failure = await waitForServices(context, awaited, options).then(
    () => undefined,
    (error: unknown) => error,
  );
  const stacks = new Set((await client("GET /v1/stacks")).map(({ name }) => name));
  const withData = new Set(items.flatMap((item) => (item.kind === "image" ? [] : item.stacks)));
  await printNewerBackups(context, [...stacks.intersection(withData)], contextName);
  if (missing.length > 0)
    throw new DavitError("unavailable", "the cluster is rebuilt, but some services wait for their data", {
      details: missing.map((item) => {
        const { reason, remedy } = explainItem(item);
        return { where: describeItem(item), message: reason, hint: remedy };
      }),
      hint: "`davit status` shows what is still missing",
      cause: failure,
    });
  if (failure !== undefined) throw failure;
  if (!isRehearsal && !isDetached(context)) await client("DELETE /v1/restore-warnings");
  return { isRehearsal };
}
