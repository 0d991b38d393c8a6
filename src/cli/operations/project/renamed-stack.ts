// Finds the stack that a new one is the renamed form of, as after a new name for the project's folder. Its data would
// stay under the old name.

import { existsSync, realpathSync } from "node:fs";
import type { DavitClient } from "#client/types.ts";
import type { StackInputs } from "#contract/services/service-spec.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { type EarlierStack, findRenamedStack, keysOf } from "#core/facts/stacks/renamed-stack.ts";
import type { CliContext } from "../../base/context.ts";
import type { ComposeResult } from "../load/compose-files.ts";
import { findRecordedProject } from "./other-project.ts";

/** Returns what a deployment records about its name. A second checkout of Git has a name of its own on purpose. */
export function namingOf({
  naming,
  directory,
  project,
}: ComposeResult): Pick<StackInputs, "composeFiles" | "isNameGiven"> {
  return { ...naming, isNameGiven: naming.isNameGiven || realpathSync(directory) !== project.folder };
}

export async function findRenameDangers(
  context: CliContext,
  { stack, project }: ComposeResult,
  inputs: StackInputs,
): Promise<readonly Danger[]> {
  if (inputs.isNameGiven === true) return [];
  const client = await context.client();
  if ((await client("GET /v1/services", { stack: stack.name })).length > 0) return [];
  const earlier = await readStacksWithData(client);
  if (earlier.some(({ name }) => name === stack.name)) return [];
  const local = {
    name: stack.name,
    project,
    inputs,
    volumeNames: stack.volumes.map(({ name }) => name),
    services: keysOf(stack.name, stack.services),
    volumes: keysOf(
      stack.name,
      stack.volumes.filter(({ external }) => !external),
    ),
  };
  const similar = earlier.filter(({ services, volumes }) =>
    [...services, ...volumes].some((key) => [...local.services, ...local.volumes].includes(key)),
  );
  const recorded = await Promise.all(
    similar.map(async (one) => ({ ...one, project: await findRecordedProject(client, one.name) })),
  );
  const old = findRenamedStack(local, recorded, (folder) => existsSync(folder));
  if (old === undefined) return [];
  return [
    {
      kind: "stack_renamed",
      subject: stack.name,
      message: `${stack.name} is a new stack, but looks like ${old.name} under a new name. Its data stays with ${old.name}: ${old.data.join(", ")}`,
      hint: `to keep the data, write 'name: ${old.name}' at the top of the Compose file. The deployment then updates that stack`,
    },
  ];
}

/** A renamed project is often refused first, because its earlier stack has its routes or ports. */
export function withRenameHint(error: unknown, dangers: readonly Danger[]): unknown {
  const renamed = dangers.find(({ kind }) => kind === "stack_renamed");
  const isRefusal = error instanceof DavitError && ["invalid_input", "conflict", "already_exists"].includes(error.code);
  if (renamed === undefined || !isRefusal || error.dangers.length > 0) return error;
  const { code, message, kind, details } = error;
  return new DavitError(code, message, {
    kind,
    details,
    hint: `${renamed.message}. ${renamed.hint.replace("to", "To")}`,
    cause: error,
  });
}

async function readStacksWithData(client: DavitClient): Promise<readonly Omit<EarlierStack, "project">[]> {
  const [allServices, allVolumes, stacks] = await Promise.all([
    client("GET /v1/services"),
    client("GET /v1/volumes"),
    client("GET /v1/stacks"),
  ]);
  const names = new Set([...allServices, ...allVolumes].flatMap(({ stack }) => stack ?? []));
  return [...names].flatMap((name) => {
    const services = allServices.filter(({ stack }) => stack === name);
    const volumes = allVolumes.filter(({ stack, external }) => stack === name && !external);
    const declared = volumes.filter(({ replica, replaced }) => (replica ?? replaced) === undefined);
    const data = [
      ...volumes.flatMap((one) =>
        one.isConfiguration === true || one.nodes.length + (one.removedNodes?.length ?? 0) === 0 ? [] : one.name,
      ),
      ...services.flatMap((one) => (one.folderNodes?.length ? `the folders of ${one.name}` : [])),
    ];
    const isPreview =
      stacks.some((stack) => stack.name === name && stack.expiresAt !== undefined) ||
      volumes.some(({ expiresAt }) => expiresAt !== undefined);
    if (data.length === 0 || isPreview) return [];
    return { name, data, services: keysOf(name, services), volumes: keysOf(name, declared) };
  });
}
