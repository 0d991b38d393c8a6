// Decides which service definition `davit run` uses. As in Docker Compose, it uses the current definition in the
// Compose file. So a database migration can run before the new version is deployed. Without a Compose file, or with
// --deployed, it uses the deployed definition.

import { withSourceLocations } from "#compose/error-locations.ts";
import { DavitError } from "#core/base/errors.ts";
import { normalizeImageName, shortReference } from "#core/model/services/image.ts";
import type { Consent, YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { withOnlyServices } from "../../operations/deploy/deploy-arguments.ts";
import { withoutDefaultRestart } from "../../operations/deploy/older-coordinator.ts";
import { readSecrets } from "../../operations/deploy/secrets.ts";
import { uploadFolders } from "../../operations/deploy/upload-folders.ts";
import { buildImages } from "../../operations/images/build.ts";
import { findPushDangers, warnOfCopiedEnvFiles } from "../../operations/images/copied-env-files.ts";
import {
  type ComposeResult,
  createVolumeFinder,
  hasComposeFile,
  readCompose,
} from "../../operations/load/compose-files.ts";
import { findEnvDangers } from "../../operations/project/env-files.ts";
import {
  findProject,
  findService,
  findServices,
  type ProjectFlags,
  toComposeFlags,
} from "../../operations/project/project.ts";

export type RunSourceFlags = ProjectFlags &
  Partial<YesFlag> & {
    readonly deployed: boolean;
    readonly build: boolean;
    readonly profile?: readonly string[];
  };

/**
 * `name` is the full name of the service. `template` is the ID under which the coordinator holds the definition from
 * the Compose file. `template` is absent if the deployed definition is used.
 */
type RunSource = { readonly name: string; readonly template?: string; readonly sendTemplate?: () => Promise<string> };

export async function findRunSource(
  context: CliContext,
  flags: RunSourceFlags,
  name: string,
  consent: Consent,
): Promise<RunSource> {
  const stack = await findProject(context, flags);
  const usesFile = !flags.deployed && !name.startsWith(`${stack}_`) && (await hasComposeFile(context, flags));
  const options = { ...toComposeFlags(flags), requestedServices: [name] };
  const compose = usesFile ? await readCompose(context, options, createVolumeFinder(context)) : undefined;
  if (compose?.stack.services.some((service) => service.name === `${compose.stack.name}_${name}`))
    return await uploadComposeService(context, flags, compose, name, consent);
  const service = await findService(context, flags, name);
  if (flags.build)
    throw new DavitError("invalid_input", `--build does not apply to the deployed service ${service.name}`, {
      hint: "run the command in the project's folder, with the service's name in the Compose file and without --deployed",
    });
  return { name: service.name };
}

async function uploadComposeService(
  context: CliContext,
  flags: RunSourceFlags,
  compose: ComposeResult,
  shortName: string,
  consent: Consent,
): Promise<RunSource> {
  const name = `${compose.stack.name}_${shortName}`;
  const deployedImage = (await findServices(context, flags, [])).find((service) => service.name === name)?.image;
  const selected = withOnlyServices(compose, [shortName]);
  const pushDangers = flags.build ? await findPushDangers(context, selected) : [];
  await consent.require([...(await findEnvDangers(context, selected)), ...pushDangers]);
  const stack = await buildImages(context, selected.stack, selected.builds, {
    build: flags.build,
    dryRun: false,
    isOneOff: true,
  });
  if (flags.build) warnOfCopiedEnvFiles(context, selected);
  await uploadFolders(context, stack, selected.folders, false);
  // A one-off container is never restarted, and a coordinator of the previous release would refuse the field.
  const body = { ...withoutDefaultRestart(stack), secrets: await readSecrets(context, selected.secrets) };
  const client = await context.client();
  const sendTemplate = (): Promise<string> =>
    client("POST /v1/stacks/{name}/run-templates", { name: stack.name, body }).then(
      ({ id }) => id,
      (error: unknown) => Promise.reject(withSourceLocations(error, stack.name, compose.merged)),
    );
  const template = await sendTemplate();
  const image = stack.services[0]?.template.container.image ?? "";
  if (deployedImage !== undefined && selected.builds.length === 0 && !isSameName(deployedImage, image))
    printInfo(
      context,
      `runs ${nameAndTag(image)} from the Compose file; ${name} is deployed with ${nameAndTag(deployedImage)}`,
    );
  return { name, template, sendTemplate };
}

function nameAndTag(image: string): string {
  return shortReference(image).split("@")[0] ?? image;
}

/**
 * Compares two image names. `:` and `-` count as equal, because an image that the cluster stores has `-` instead of `:`
 * before a registry's port.
 */
function isSameName(first: string, second: string): boolean {
  const spellingOf = (image: string): string => normalizeImageName(nameAndTag(image)).replaceAll(":", "-");
  return spellingOf(first) === spellingOf(second);
}
