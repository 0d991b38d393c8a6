// Handles davit's serverless functions in the Kubernetes export. Kubernetes has no runtime for their code bundles. So
// only their workloads, variables and routes are exported, and a note tells the user which image to build. Pure.

import { FILES_FOLDER } from "#core/model/functions/function-files.ts";
import { BUNDLE_FOLDER, FUNCTION_IMAGE, FUNCTION_PORT, isServerlessFunction } from "#core/model/functions/function.ts";
import { isProgram, PROGRAM_FOLDER, PROGRAM_IMAGE } from "#core/model/services/program.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "./base/context.ts";

/** Removes the code and files of functions and programs: their mounts, and the configs that hold their chunks (`parts`). */
export function withoutBundles(stack: StackSpec): StackSpec {
  const bundleConfigIds = new Set<string>();
  const services = stack.services.map((spec): ServiceSpec => {
    const { container } = spec.template;
    if (!isServerlessFunction(container) && !isProgram(container)) return spec;
    const codeFolders = isProgram(container) ? [PROGRAM_FOLDER] : [BUNDLE_FOLDER, FILES_FOLDER];
    const mounts = container.mounts.filter((mount) => {
      if (mount.kind !== "folder" || !codeFolders.includes(mount.target)) return true;
      for (const part of mount.parts) bundleConfigIds.add(part);
      return false;
    });
    return { ...spec, template: { ...spec.template, container: { ...container, mounts } } };
  });
  return { ...stack, services, configs: (stack.configs ?? []).filter(({ id }) => !bundleConfigIds.has(id)) };
}

export function addFunctionNotes({ spec, addNote }: ServiceContext): void {
  if (isProgram(spec.template.container))
    addNote(
      "x-davit.program",
      "Kubernetes runs only containers, and the program's files are not exported, so the pods cannot start",
      `build an image with the program, and write its name in the place of ${PROGRAM_IMAGE}`,
    );
  if (!isServerlessFunction(spec.template.container)) return;
  const behaviour =
    spec.job === undefined ? `serves its fetch handler on port ${FUNCTION_PORT}` : "calls its scheduled handler once";
  addNote(
    "x-davit.function",
    "the code, its runtime and its request timeout are not exported, so the pods cannot start",
    `build an image with Bun that ${behaviour}, and write its name in the place of ${FUNCTION_IMAGE}`,
  );
}
