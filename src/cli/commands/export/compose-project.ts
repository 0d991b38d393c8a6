// Implements `davit export --compose`, which writes a deployed stack as a Compose project. The Compose file is written
// last, so that an export that was killed cannot be started.

import { posix, resolve } from "node:path";
import type { StackExportView } from "#contract/services/stack-export.ts";
import { DavitError } from "#core/base/errors.ts";
import { supports } from "#core/model/features.ts";
import { type CliContext, printInfo, printJson, printResult, printTargetCluster } from "../../base/context.ts";
import { sanitize } from "../../base/sanitize.ts";
import { saveData, saveImages } from "./archives.ts";
import { type CombinedFile, combineFiles } from "./combine-files.ts";
import { dataWarnings, renderReadme, renderScript } from "./instructions.ts";
import { EXPORT_FOLDER, projectFolderFor } from "./layout.ts";
import { type Destination, withPaths, writeMountedFiles } from "./mounted-files.ts";
import { ProjectFolder } from "./project-folder.ts";

type ProjectFlags = { readonly name: string; readonly output: string; readonly data: boolean; readonly json: boolean };

export async function exportProject(context: CliContext, { name, output, data, json }: ProjectFlags): Promise<void> {
  const client = await context.client();
  if (!supports(await client("GET /v1/version"), "stackExports"))
    throw new DavitError("not_supported", `cannot export ${name}: the coordinator is too old to keep Compose files`, {
      hint: "run `davit upgrade`, and deploy the stack once",
    });
  printTargetCluster(context);
  const view = await client("GET /v1/stacks/{name}/export", { name });
  const file = combineFiles(view);
  const mountedFiles = withPaths(view.mountedFiles, file);
  const projectFolder = projectFolderFor([
    ...mountedFiles.map((one) => one.name),
    ...view.data.flatMap((one) => one.folder ?? []),
  ]);
  const folder = new ProjectFolder(resolve(context.cwd, output), output);
  const destination = { client, stack: name, folder, projectFolder };
  const warnings = await folder.fill(() => writeProject(context, destination, { ...view, mountedFiles }, file, data));
  const directory = posix.join(output, projectFolder);
  if (json) return printJson(context, { directory, warnings });
  for (const warning of warnings) printInfo(context, sanitize(`warning: ${warning}`));
  for (const need of file.needs) printInfo(context, sanitize(`you must supply ${need}`));
  const contents = data ? "with its data and built images" : "without data";
  printResult(
    context,
    `wrote ${name} to ${directory}, ${contents}. Next: read ${posix.join(output, EXPORT_FOLDER, "README.md")}`,
  );
}

/** Returns the warnings. */
async function writeProject(
  context: CliContext,
  destination: Destination,
  view: StackExportView,
  file: CombinedFile,
  withData: boolean,
): Promise<readonly string[]> {
  const { stack, folder, projectFolder } = destination;
  const report = (line: string): void => printInfo(context, sanitize(line));
  const images = withData ? await saveImages(destination, view.services, report) : [];
  const { saved, warnings: lacking } = withData ? await saveData(destination, report) : { saved: [], warnings: [] };
  // The archive has these files as tasks have left them, and without those that tasks have deleted.
  const mountedFiles = view.mountedFiles.filter(({ name }) => !saved.some((one) => one.folder === name));
  const warnings = new Set([...file.warnings, ...lacking, ...dataWarnings(saved)]);
  for (const { key, image, storedImageName } of withData ? view.services : [])
    if (storedImageName === undefined && file.builtServices.includes(key))
      warnings.add(`the export lacks the built image of ${key}, which is in its registry: ${image}`);
  await folder.add(projectFolder, { kind: "directory" });
  for (const mounted of mountedFiles)
    for (const warning of await writeMountedFiles(destination, mounted, file.privateFiles)) warnings.add(warning);
  const paths = [...new Set(mountedFiles.map(({ name }) => name))];
  const written = {
    stack,
    projectFolder,
    file,
    services: view.services,
    paths,
    images,
    data: withData ? saved : undefined,
  };
  const texts = [
    [`${EXPORT_FOLDER}/load.sh`, renderScript(written)],
    [`${EXPORT_FOLDER}/README.md`, renderReadme(written, [...warnings])],
    [posix.join(projectFolder, "compose.yaml"), file.text],
  ] as const;
  for (const [place, text] of texts)
    if (!(await folder.add(place, { kind: "file", bytes: Buffer.from(text) })))
      throw new DavitError("conflict", `cannot export ${stack}: a mounted file is in the way of ${place}`, {
        hint: "rename it in the project, and deploy again",
      });
  return [...warnings];
}
