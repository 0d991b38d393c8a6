// Builds and sends a loaded stack. The user agrees to all its dangers first, so a refusal leaves no image in a registry
// and no files in the cluster.

import { withSourceLocations } from "#compose/error-locations.ts";
import { inactiveServiceNames } from "#compose/profiles.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { supports } from "#core/model/features.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo, printJson, printResult, printTargetCluster } from "../../base/context.ts";
import type { ComposeResult } from "../load/compose-files.ts";
import { readGitSource } from "../load/git-source.ts";
import { findOlderCommitDangers } from "./older-commit.ts";
import { withoutUnsupportedFields } from "./older-coordinator.ts";
import { renderPlan } from "./render-plan.ts";
import { findImageVolumeDangers } from "./unmounted-volumes.ts";
import { backupOption } from "./update-backup.ts";
import { uploadFolders } from "./upload-folders.ts";

export type LoadedStack = Pick<
  ComposeResult,
  "stack" | "merged" | "folders" | "writableFolders" | "directory" | "project"
> & {
  readonly isPartial?: boolean;
  /** When the command began. Absent if the caller prints the addresses itself. */
  readonly startedAtMs?: number;
  /** What the caller has found on this machine. Most count only if the deployment changes a service or its data. */
  readonly dangers?: readonly Danger[];
  /** Builds and sends the images, and returns the stack with them. Until then, `stack` has placeholders. */
  readonly build?: () => Promise<StackSpec>;
};

export type SendFlags = {
  readonly dryRun: boolean;
  readonly json: boolean;
  readonly expires?: string;
  readonly pull?: boolean;
  readonly yes?: boolean;
  readonly noBackup?: boolean;
};

/** Prints the plan. Call `checkEdits` when the new tasks run. */
export async function sendStack(
  context: CliContext,
  loaded: LoadedStack,
  deployed: readonly ServiceView[],
  flags: SendFlags,
): Promise<{ readonly plan: DeployView; readonly checkEdits: () => Promise<void> }> {
  const client = await context.client();
  const { stack, merged, directory, project, build } = loaded;
  const source = await readGitSource(context, directory);
  const bodyOf = (spec: StackSpec): Promise<StackSpec> =>
    withoutUnsupportedFields(client, { ...spec, project, ...(source && { source }) });
  const query = await queryOf(context, loaded, deployed, flags);
  printTargetCluster(context);
  const { planFolderEdits } = await import("./edited-folders.ts");
  const edits = await planFolderEdits(context, stack, loaded.writableFolders ?? []);
  const local = [
    ...(loaded.dangers ?? []),
    ...(await findOlderCommitDangers(context, stack.name, directory, source)),
    ...(await findDataDangers(context, stack, flags)),
    ...edits.dangers,
  ];
  const consent = new Consent(context, flags);
  const dangersOf = ({ steps, dangers = [] }: DeployView): readonly Danger[] =>
    // Even a deployment without steps gives the stack to its project.
    steps.some(({ kind }) => kind !== "unchanged")
      ? [...local, ...dangers]
      : local.filter(({ kind }) => kind === "other_project");
  const locate = (error: unknown): Promise<never> => Promise.reject(withSourceLocations(error, stack.name, merged));
  const planOf = (body: StackSpec): Promise<DeployView> =>
    client("PUT /v1/stacks/{name}", { ...query, body, dryRun: true }).catch(locate);
  // The coordinator refuses its own dangers, so a request that nothing precedes needs no dry run.
  let checked: Promise<void> | undefined;
  const check = (body: StackSpec): Promise<void> =>
    (checked ??= planOf(body).then((plan) => consent.require(dangersOf(plan))));
  if (build !== undefined)
    await check(await bodyOf(edits.addTo(stack))).catch((error: unknown) => {
      // A confined token may get the right to an image's name only by its push. The later request decides that.
      if (!(error instanceof DavitError) || error.code !== "forbidden") throw error;
      checked = undefined;
      return consent.require(local);
    });
  const body = await bodyOf(edits.addTo((await build?.()) ?? stack));
  if (local.length > 0 && !flags.dryRun) await check(body);
  await uploadFolders(context, body, [...loaded.folders, ...edits.folders], flags.dryRun, () => check(body));
  const plan = flags.dryRun
    ? await planOf(body)
    : await consent
        .send((options) =>
          client("PUT /v1/stacks/{name}", { ...query, body }, { ...options, ...backupOption(context, flags) }),
        )
        .catch(locate);
  const shown = flags.dryRun ? dangersOf(plan) : [];
  printPlan(context, plan, shown, flags);
  for (const line of edits.remarks) printInfo(context, line);
  await consent.require(shown);
  return { plan, checkEdits: edits.checkArrival };
}

function printPlan(context: CliContext, plan: DeployView, dangers: readonly Danger[], { json }: SendFlags): void {
  if (json) printJson(context, { ...plan, ...(dangers.length > 0 && { dangers }) });
  else printResult(context, renderPlan(plan));
  for (const warning of plan.warnings) printInfo(context, `warning: ${warning}`);
}

async function findDataDangers(
  context: CliContext,
  stack: StackSpec,
  { expires }: SendFlags,
): Promise<readonly Danger[]> {
  const inImageVolumes = await findImageVolumeDangers(context, stack);
  // A preview is meant to start empty.
  if (expires !== undefined || stack.volumes.length === 0) return inImageVolumes;
  return [
    ...inImageVolumes,
    ...(await (await import("./earlier-backups.ts")).findEarlierBackupDangers(context, stack)),
  ];
}

type Query = {
  readonly name: string;
  readonly partial: boolean;
  readonly pull: boolean;
  readonly keepServices?: string;
  readonly expiresIn?: string | undefined;
};

async function queryOf(
  context: CliContext,
  { stack, merged, isPartial = false }: LoadedStack,
  deployed: readonly ServiceView[],
  { pull = false, expires }: SendFlags,
): Promise<Query> {
  const client = await context.client();
  const query = { name: stack.name, partial: isPartial, pull, ...(expires !== undefined && { expiresIn: expires }) };
  const inactive = isPartial ? [] : inactiveServiceNames(merged, stack);
  const kept = inactive.filter((name) => deployed.some((service) => service.name === name));
  if (kept.length === 0) return query;
  if (!supports(await client("GET /v1/version"), "dangers"))
    throw new DavitError(
      "not_supported",
      `the coordinator would remove ${kept.join(", ")}, whose profile is not active`,
      {
        hint: "add --profile, or run `davit upgrade`",
      },
    );
  printInfo(context, `${kept.join(", ")}: left as deployed, without an active profile`);
  return { ...query, keepServices: kept.join(",") };
}
