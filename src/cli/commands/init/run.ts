// Runs `davit init`: checks all hosts, asks once, and takes the steps that are missing.

import { resolve } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { describeRecoveryKey } from "#core/model/cluster/state-backup.ts";
import { ingressChoiceOf } from "#core/model/nodes/ingress-label.ts";
import { resolveOptionsOf, type SshFiles } from "#ssh/config/resolve.ts";
import { udpPortOf } from "#ssh/preflight/network-plan.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { isDetached } from "../../base/poll.ts";
import { sanitize } from "../../base/sanitize.ts";
import { ClusterSelection } from "../../connection/cluster-selection.ts";
import { addressesOf, connectTo } from "../../connection/connect.ts";
import { saveHostKeys } from "../../connection/save-host-keys.ts";
import { DEFAULT_CONTEXT, readContexts } from "../../connection/saved-contexts.ts";
import { checkContextName, warnIfEnvOverridesContext } from "../../operations/access/context-names.ts";
import { findBinary } from "../../operations/install/binaries.ts";
import { checkIsBuiltBinary } from "../../operations/install/install-binary.ts";
import type { UpFlags } from "../../operations/install/unit.ts";
import {
  checkUpFlags,
  mergeFlags,
  CLUSTER_OPTION_FLAGS,
  type InstallFlags,
} from "../../operations/install/up-flags.ts";
import { detailsOf } from "../../operations/nodes/join-hosts.ts";
import { JoinProgressPrinter } from "../../operations/nodes/join-progress.ts";
import { JoinPrompts } from "../../operations/nodes/join-prompts.ts";
import { readSudoPassword, type SshFlags } from "../../operations/nodes/ssh-flags.ts";
import { tableWidth } from "../../render/table.ts";
import { type AddressChoice, chooseAddresses } from "./addresses.ts";
import { inspectHost, type OpenHost } from "./inspect.ts";
import { findRebuildProblems } from "./plan-rebuild.ts";
import {
  findProblems,
  findWarnings,
  type InitRequest,
  meshOf,
  newKeysOf,
  nodeNameOf,
  type Plan,
  planInit,
} from "./plan.ts";
import { HOST_PROBES } from "./probes.ts";
import { type BackupSource, installBackup } from "./read-backup.ts";
import {
  finishRebuild,
  type PreparedRebuild,
  prepareRebuild,
  readBackupSource,
  type RebuildFlags,
  restoreData,
} from "./rebuild.ts";
import { renderPlan } from "./render-plan.ts";
import { changeAddresses, checkMesh, installCoordinator, joinNodes, protect, uploadBinary } from "./steps.ts";
import { chooseContextName, missingCoordinatorWarning, saveContext } from "./user-files.ts";

export type InitFlags = SshFlags &
  RebuildFlags &
  Pick<InstallFlags, keyof typeof CLUSTER_OPTION_FLAGS> & {
    readonly name?: string;
    readonly noStandby: boolean;
    readonly dryRun: boolean;
  };

export async function initCluster(context: CliContext, flags: InitFlags, targets: readonly string[]): Promise<void> {
  const { env } = context;
  const options = checkFlags(context, flags);
  const source = await readBackupSource(context, flags, options);
  const { plan, warnings } = await checkHosts(context, flags, targets, options);
  const name = chooseContextName(env, plan, flags.name, source !== undefined);
  printResult(
    context,
    `${renderPlan(plan, tableWidth(context))}\nThis machine knows the cluster as the context ${name}.`,
  );
  for (const line of warnings.flatMap((warning) => warning.split("\n"))) printInfo(context, sanitize(line));
  if (flags.dryRun && source !== undefined)
    printInfo(context, "The backup was not read, because the first host needs restic for that.");
  if (flags.dryRun) return;
  await getConsent(context, flags, plan);

  const { hosts, primary, newStandby } = plan;
  const sshFiles = sshFilesOf(context, flags);
  saveHostKeys(newKeysOf(plan));
  const rebuild = await setUpCoordinator(context, plan, { flags, options, source });
  saveContext(env, name, [primary, ...hosts.filter(({ hasCoordinator }) => hasCoordinator)], sshFiles);
  const client = connectTo(addressesOf({ host: primary.url, sshFiles }, env), env);
  const cluster = new ClusterSelection({ contextName: name }, env);
  const inCluster = { ...context, cluster, client: () => client, isCoordinatorLocal: () => false };
  try {
    await changeAddresses(inCluster, plan);
    await joinNodes(inCluster, plan, flags);
    if (isDetached(context)) return;
    await checkMesh(inCluster, plan);
    if (rebuild !== undefined) await restoreData(inCluster, rebuild);
    if (isDetached(context)) return;
    await protect(inCluster, plan, flags.noStandby);
    if (isDetached(context)) return;
    const standbys = newStandby === undefined ? [] : [newStandby];
    saveContext(env, name, standbys, sshFiles, (await (await client)("GET /v1/version")).clusterId);
    const outcome = rebuild && (await finishRebuild(inCluster, name));
    if (isDetached(context)) return;
    await printSummary(inCluster, plan, outcome);
    const warning = missingCoordinatorWarning(env, name, plan);
    if (warning !== undefined) printInfo(context, warning);
  } finally {
    // The hints of errors name commands too, which must reach this cluster.
    if ((readContexts(env).current ?? DEFAULT_CONTEXT) !== name)
      printInfo(context, `commands still use another cluster. To choose this one: \`davit context use ${name}\``);
    warnIfEnvOverridesContext(context);
  }
}

async function setUpCoordinator(
  context: CliContext,
  plan: Plan<OpenHost>,
  {
    flags,
    options,
    source,
  }: { readonly flags: InitFlags; readonly options: UpFlags; readonly source: BackupSource | undefined },
): Promise<PreparedRebuild | undefined> {
  const { primary, cluster } = plan;
  const rebuild = source && (await prepareRebuild(context, plan, source, flags));
  if (cluster === undefined && rebuild === undefined) await uploadBinary(context, primary, flags.verbose);
  if (cluster === undefined) await installCoordinator(context, primary, options, flags.verbose);
  if (rebuild?.backup !== undefined) await installBackup(context, primary, rebuild.backup);
  return rebuild;
}

/** Returns the options for the coordinator. */
function checkFlags(context: CliContext, flags: InitFlags): UpFlags {
  if (context.cluster.isChosenByFlag)
    throw new DavitError("invalid_input", "`davit init` takes neither --host nor --context", {
      hint: "write `davit init --name CONTEXT USER@HOST`",
    });
  if (flags.name !== undefined && flags.name !== DEFAULT_CONTEXT) checkContextName(flags.name);
  checkIsBuiltBinary("init");
  const options = mergeFlags({}, flags, context.cwd);
  checkUpFlags(options);
  return options;
}

/** The paths are absolute, because the context keeps them. */
function sshFilesOf({ cwd }: CliContext, { identity, sshConfig }: InitFlags): SshFiles {
  const absolute = (path: string): string => (path.startsWith("~/") ? path : resolve(cwd, path));
  return {
    ...(identity !== undefined && { identityFiles: identity.map(absolute) }),
    ...(sshConfig !== undefined && { configFile: absolute(sshConfig) }),
  };
}

/** Returns the plan, or throws one error with the problems of all hosts. */
async function checkHosts(
  context: CliContext,
  flags: InitFlags,
  targets: readonly string[],
  options: UpFlags,
): Promise<{ readonly plan: Plan<OpenHost>; readonly warnings: readonly string[] }> {
  printInfo(context, "checking the hosts …");
  const inspection = {
    context,
    prompts: new JoinPrompts(context, new JoinProgressPrinter(context)),
    ssh: resolveOptionsOf(context.env, sshFilesOf(context, flags)),
    acceptsHostKeys: flags.acceptHostKey,
    sudoPassword: await readSudoPassword(context, flags),
  };
  const results = await Promise.all(
    targets.map((target) => inspectHost(inspection, target).catch((error: unknown) => ({ target, error }))),
  );
  const architectures = (["x64", "arm64"] as const).filter(
    (one) => findBinary(one, undefined, context.cwd) !== undefined,
  );
  const request = { options, targets, noStandby: flags.noStandby, version: packageJson.version, architectures };
  const draft = planInit(
    results.flatMap((result) => ("error" in result ? [] : [result])),
    request,
  );
  // Without all hosts, the roles are not certain.
  const paths = draft?.hosts.length === targets.length ? await checkPaths(context, draft, request) : undefined;
  const plan = draft && { ...draft, addresses: paths?.addresses ?? draft.addresses };
  const details = [
    ...results.flatMap((result) => ("error" in result ? detailsOf(result) : [])),
    ...(plan === undefined ? [] : findProblems(plan, request)),
    ...(plan === undefined || flags.from === undefined ? [] : findRebuildProblems(plan, flags.from)),
    ...(paths?.problems ?? []),
  ];
  if (plan !== undefined && details.length === 0) return { plan, warnings: findWarnings(plan, request) };
  throw new DavitError("preflight_failed", "cannot set up the cluster, and no host was changed", {
    details,
    hint: "solve these problems, then run the same command again",
  });
}

function checkPaths(context: CliContext, plan: Plan<OpenHost>, request: InitRequest): Promise<AddressChoice> {
  if (plan.hosts.length > 1) printInfo(context, "checking the paths between the hosts …");
  return chooseAddresses<OpenHost>(plan, udpPortOf(meshOf(plan, request)), HOST_PROBES);
}

/** One question covers the plan and new host keys. --yes does not accept keys. */
async function getConsent(context: CliContext, { yes, acceptHostKey }: InitFlags, plan: Plan): Promise<void> {
  const asksForKeys = !acceptHostKey && newKeysOf(plan).length > 0;
  const asksForPlan = !yes && (plan.joining.length > 0 || plan.addresses.size > 0 || plan.newStandby !== undefined);
  if (asksForKeys && !context.canPrompt)
    throw new DavitError("conflict", "nothing was changed: there is no terminal to accept the host keys in", {
      hint: `check the plan, then add${asksForPlan ? " --yes" : ""} --accept-host-key`,
    });
  if (asksForKeys || asksForPlan)
    await new Consent(context, {}).approve(asksForKeys ? "Accept these host keys, and continue?" : "Continue?");
}

async function printSummary(
  context: CliContext,
  { hosts, joining, cluster }: Plan,
  rebuild: { readonly isRehearsal: boolean } | undefined,
): Promise<void> {
  if (rebuild?.isRehearsal === true) return printResult(context, "The data is back.");
  const client = await context.client();
  const recovery = context.terminal.isTty.stdout
    ? describeRecoveryKey((await client("GET /v1/recovery")).key)
    : "Print the recovery key with `davit recovery-key`, and keep it outside of the cluster.";
  if (rebuild === undefined) printResult(context, `\n${recovery}\n`);
  const nodes = await client("GET /v1/nodes");
  const serving = hosts.filter((host) => {
    const node = nodes.find(({ name }) => name === nodeNameOf(host, cluster));
    // On a node, HAProxy is davit's own.
    const hasOtherServer = host.facts.webServers.some(({ program }) => program !== "haproxy" || joining.includes(host));
    return !hasOtherServer && ingressChoiceOf(node) !== "off";
  });
  if (serving.length > 0)
    printResult(context, `Point your DNS names to these hosts: ${serving.map(({ login }) => login.host).join(", ")}`);
  if (rebuild !== undefined)
    return printResult(context, "The cluster is rebuilt, and its backups go on. Its recovery key is the same.");
  printResult(context, "To back up everything every night, run `davit backup --to REPOSITORY`");
  printResult(context, "The cluster is ready. In a folder with a Compose file, run `davit deploy`");
}
