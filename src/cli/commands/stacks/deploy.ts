// Defines `davit deploy`, which loads and checks a stack, builds its images, and deploys it.

import { buildCommand } from "@stricli/core";
import { mapAt } from "#compose/tree/node.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { YES_FLAG } from "../../base/consent.ts";
import { type CliContext, JSON_FLAG } from "../../base/context.ts";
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
import { findPushDangers, warnOfCopiedEnvFiles } from "../../operations/images/copied-env-files.ts";
import { createStaleImageWarner } from "../../operations/images/stale-images.ts";
import { COMPOSE_FLAGS, createVolumeFinder, readCompose } from "../../operations/load/compose-files.ts";
import { envToRecord, findEnvDangers } from "../../operations/project/env-files.ts";
import { findProjectDangers } from "../../operations/project/other-project.ts";
import { completeProjectServiceNames } from "../../operations/project/project.ts";
import { findRenameDangers, namingOf, withRenameHint } from "../../operations/project/renamed-stack.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";

/** davit deploy: reads Compose files, shows the plan, applies it, and waits until all services are healthy. */
export const deploy = buildCommand<DeployFlags, string[], CliContext>({
  docs: {
    brief: "deploy or update a stack from Compose files",
    fullDescription:
      "Deploys or updates a stack from Compose files. Unchanged services are not touched, and services that are no longer in the files are removed. Those of inactive profiles stay as they are. With SERVICE it deploys only those services and the ones that must complete before them, such as a migration; other services are neither removed nor restarted. --dry-run shows the plan. Without --name the stack is named after the directory. Ctrl-C stops the waiting, not the deployment.",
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
    const compose = await readCompose(
      context,
      { ...flags, requestedServices: names, keepsFile: true },
      (name, volumes) => readAhead(context, name, volumes).then(() => findVolumes(name)),
    );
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
    const inputs = { env: await envToRecord(context, compose, names.length > 0), ...namingOf(compose) };
    const dangers = [
      ...(flags.expires === undefined ? await findRenameDangers(context, compose, inputs) : []),
      ...(await findProjectDangers(context, deployment, flags)),
      ...(await findEnvDangers(context, selected, flags)),
      ...(flags.build ? await findPushDangers(context, selected) : []),
    ];
    const withImages = async (output: CliContext, dryRun: boolean): Promise<StackSpec> => {
      const stack = withSecrets(await buildImages(output, { ...loadedStack, inputs }, builds, { ...flags, dryRun }));
      // The output of a build would push these warnings off the screen.
      warnOfSourceMounts(output, selected);
      if (flags.build) warnOfCopiedEnvFiles(output, selected);
      return stack;
    };
    const images =
      flags.build && !flags.dryRun && builds.length > 0
        ? { stack: await withImages(withoutOutput(context), true), build: () => withImages(context, false) }
        : { stack: await withImages(context, flags.dryRun) };
    const warnOfStaleImages = await createStaleImageWarner(context, loadedStack, flags.build ? [] : builds);
    const loaded = { ...compose, ...images, dangers, isPartial: names.length > 0, startedAtMs };
    const deployed = deployStack(context, loaded, { ...flags, detach: flags.detach && !flags.wait });
    warnOfStaleImages(await deployed.catch((error: unknown) => Promise.reject(withRenameHint(error, dangers))));
  },
});

function withoutOutput(context: CliContext): CliContext {
  const discard = { write: () => undefined };
  return { ...context, process: { stdout: discard, stderr: discard } };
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
    client("GET /v1/stacks/{name}/deployments", { name }),
    client("GET /v1/stacks/{name}/local-paths", { name }),
    client("GET /v1/stacks/{name}/unmounted-volumes", { name }),
    client("GET /v1/volumes"),
    ...volumes.flatMap(({ name: ref, folder }) => (folder ? client("GET /v1/volumes/{ref}/listing", { ref }) : [])),
  ]);
}
