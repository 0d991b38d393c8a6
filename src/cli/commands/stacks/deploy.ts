// Defines `davit deploy`, which loads and checks a stack, builds its images, and deploys it.

import { buildCommand } from "@stricli/core";
import { profilesOf } from "#compose/profiles.ts";
import { mapAt, get } from "#compose/tree/node.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { YES_FLAG } from "../../base/consent.ts";
import { type CliContext, JSON_FLAG, printInfo } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import { withSharedReads } from "../../base/shared-reads.ts";
import {
  checkDeployArguments,
  COMPOSE_UP_FLAGS,
  withAwaitedCompletions,
  withOnlyServices,
} from "../../operations/deploy/deploy-arguments.ts";
import { type DeployFlags, deployStack } from "../../operations/deploy/deploy.ts";
import { EXPIRES_FLAG } from "../../operations/deploy/preview.ts";
import { readSecrets } from "../../operations/deploy/secrets.ts";
import { warnOfSourceMounts } from "../../operations/deploy/source-mounts.ts";
import { NO_BACKUP_FLAG } from "../../operations/deploy/update-backup.ts";
import { buildImages } from "../../operations/images/build.ts";
import { confirmPushedEnvFiles, warnOfCopiedEnvFiles } from "../../operations/images/copied-env-files.ts";
import { createStaleImageWarner } from "../../operations/images/stale-images.ts";
import {
  COMPOSE_FLAGS,
  type ComposeResult,
  createVolumeFinder,
  readCompose,
} from "../../operations/load/compose-files.ts";
import { unlessYes } from "../../operations/project/conflict.ts";
import { confirmEnvFiles, envToRecord } from "../../operations/project/env-files.ts";
import { confirmDeployment } from "../../operations/project/other-project.ts";
import { completeProjectServiceNames } from "../../operations/project/project.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";

/** davit deploy: reads Compose files, shows the plan, applies it, and waits until all services are healthy. */
export const deploy = buildCommand<DeployFlags, string[], CliContext>({
  docs: {
    brief: "deploy or update a stack from Compose files",
    fullDescription:
      "Deploys or updates a stack from Compose files. Unchanged services are not touched, and services that are no longer in the files are removed. With SERVICE it deploys only those services and the ones that must complete before them, such as a migration; other services are neither removed nor restarted. --dry-run shows the plan. Without --name the stack is named after the directory. Ctrl-C stops the waiting, not the deployment.",
  },
  parameters: {
    aliases: { f: "file", p: "name", y: "yes" },
    positional: {
      ...variadicRefArgument("SERVICE", "deploy only these services of the Compose file", completeProjectServiceNames),
      minimum: 0,
    },
    flags: {
      ...COMPOSE_FLAGS,
      ...WAIT_FLAGS,
      ...COMPOSE_UP_FLAGS,
      build: booleanFlag(
        "build images with this machine's Docker first, and send them to the cluster or their registry",
      ),
      expires: EXPIRES_FLAG,
      pull: booleanFlag("update the services whose tag has a newer image in its registry"),
      forceRecreate: booleanFlag("also replace the tasks of unchanged services"),
      noBackup: NO_BACKUP_FLAG,
      yes: YES_FLAG,
      dryRun: booleanFlag("show the plan, change nothing"),
      json: JSON_FLAG,
    },
  },
  async func(flags, ...names) {
    const startedAtMs = this.nowMs();
    checkDeployArguments(flags, names);
    const context = withSharedReads(this);
    const findVolumes = createVolumeFinder(context, flags.forceRecreate && names.length === 0);
    const compose = await readCompose(context, { ...flags, requestedServices: names }, (name, volumes) =>
      readAhead(context, name, volumes).then(() => findVolumes(name)),
    );
    if (names.length === 0) await warnOfInactiveProfiles(context, compose);
    const selectedNames = flags.noDeps ? names : withAwaitedCompletions(compose, names);
    const selected = withOnlyServices(compose, selectedNames);
    const { stack: loadedStack, merged, builds, secrets } = selected;
    const secretValues = await readSecrets(context, secrets);
    await readAhead(context, loadedStack.name, loadedStack.volumes);
    const withSecrets = (stack: StackSpec): StackSpec =>
      secretValues.length === 0 ? stack : { ...stack, secrets: secretValues };
    const serviceNames = [...(mapAt(merged, "services")?.entries.keys() ?? [])].map(
      (key) => `${loadedStack.name}_${key}`,
    );
    const deployment = { ...compose, stack: withSecrets(compose.stack), serviceNames, isPartial: names.length > 0 };
    if (!(await confirmDeployment(unlessYes(context, flags), deployment, flags))) return;
    if (!(await confirmEnvFiles(unlessYes(context, flags), selected, flags))) return;
    if (flags.build && !flags.dryRun && !(await confirmPushedEnvFiles(unlessYes(context, flags), selected))) return;
    const inputs = { env: await envToRecord(context, compose, names.length > 0) };
    const buildAndDeploy = async (output: CliContext, dryRun: boolean): Promise<readonly ServiceView[]> => {
      const stack = withSecrets(await buildImages(output, { ...loadedStack, inputs }, builds, { ...flags, dryRun }));
      // The output of a build would push this warning off the screen.
      warnOfSourceMounts(output, selected);
      if (flags.build) warnOfCopiedEnvFiles(output, selected);
      return await deployStack(
        output,
        { ...compose, stack, isPartial: names.length > 0, startedAtMs },
        { ...flags, dryRun, detach: flags.detach && !flags.wait },
      );
    };
    // --expires creates a preview (a temporary stack). The coordinator refuses a preview that has the name of a
    // permanent stack. Do a silent dry run first to get that error early. Otherwise the build would reassign the
    // permanent stack's image names to the new images.
    if (flags.build && flags.expires !== undefined && !flags.dryRun) await buildAndDeploy(withoutOutput(context), true);
    const warnOfStaleImages = await createStaleImageWarner(context, loadedStack, flags.build ? [] : builds);
    warnOfStaleImages(await buildAndDeploy(context, flags.dryRun));
  },
});

function withoutOutput(context: CliContext): CliContext {
  const discard = { write: () => undefined };
  return { ...context, process: { stdout: discard, stderr: discard } };
}

/** A deployment removes a service whose profile is not active. Docker Compose would leave it running. */
async function warnOfInactiveProfiles(context: CliContext, { stack, merged }: ComposeResult): Promise<void> {
  if (stack.services.length === 0) return;
  const client = await context.client();
  for (const { name } of await client("GET /v1/services", { stack: stack.name })) {
    const declaration = get(mapAt(merged, "services"), name.slice(stack.name.length + 1));
    if (declaration === undefined || stack.services.some((service) => service.name === name)) continue;
    const flag = `--profile ${profilesOf(declaration)[0]}`;
    printInfo(context, `warning: this removes ${name}, because its profile is not active; ${flag} keeps it`);
  }
}

/**
 * Starts all the reads that the checks need, so that they take one round trip together. The list affects only speed.
 * `context` must share its reads. Errors are left to the check that needs the answer.
 */
async function readAhead(context: CliContext, name: string, volumes: StackSpec["volumes"] = []): Promise<void> {
  const client = await context.client();
  void Promise.allSettled([
    client("GET /v1/version"),
    client("GET /v1/services", { stack: name }),
    client("GET /v1/ingress"),
    client("GET /v1/images"),
    client("GET /v1/stacks/{name}/project", { name }),
    client("GET /v1/stacks/{name}/local-paths", { name }),
    client("GET /v1/stacks/{name}/unmounted-volumes", { name }),
    client("GET /v1/volumes"),
    ...volumes.flatMap(({ name: ref, folder }) => (folder ? client("GET /v1/volumes/{ref}/listing", { ref }) : [])),
  ]);
}
