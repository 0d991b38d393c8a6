// Loads a Compose file uploaded in the dashboard. Users may paste untrusted files there, so the loader sees only the
// upload: it reads no file or variable of this machine, and runs no program for a secret or a build.

import { createHash } from "node:crypto";
import { type LoadResult, loadStack } from "#compose/load.ts";
import type { ReadFile } from "#compose/tree/disk.ts";
import { parseEnvFile } from "#compose/tree/env-file.ts";
import { type ComposeNode, get, type Problem, nonNull } from "#compose/tree/node.ts";
import { MAX_FILE_BYTES } from "#compose/tree/parse.ts";
import { DavitError } from "#core/base/errors.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import { isStackName, STACK_NAME_RULE } from "#core/model/services/stack-name.ts";
import type { ComposeUpload } from "./protocol.ts";

/** The virtual directory that contains the uploaded files. */
const UPLOAD_DIRECTORY = "/upload";
const NOT_UPLOADED_MESSAGE =
  "the dashboard reads nothing on this machine. Add the file under 'More files', or use `davit deploy` for folders";
export const NEEDS_PROGRAM_MESSAGE = "needs a program on this machine, and the dashboard runs none: use `davit deploy`";

/** Throws `invalid_input` for a bad name or bad variables. The result has the problems of the file. */
export function loadUpload({ name, compose, variables, files }: ComposeUpload, nextRunTime: NextRunTime): LoadResult {
  if (name !== "" && !isStackName(name))
    throw new DavitError("invalid_input", `'${name}' is not a valid stack name`, { hint: STACK_NAME_RULE });
  const { values, problems, warnings } = parseEnvFile(variables, {});
  if (problems.length > 0) throw invalidUploadError(problems.map(toVariablesProblem));
  const dotEnv = { name: ".env", data: Buffer.from(variables).toString("base64") };
  const loadResult = loadStack({
    files: [{ name: "compose.yaml", text: compose }],
    directory: UPLOAD_DIRECTORY,
    variables: { values, origins: Object.fromEntries(Object.keys(values).map((key) => [key, ".env"])) },
    profiles: (values["COMPOSE_PROFILES"] ?? "").split(",").filter((profile) => profile !== ""),
    read: uploadedFileReader(variables === "" ? files : [dotEnv, ...files]),
    // Bundling is refused, because the bundler would follow imports to files of this machine.
    findBundle: () => ({ files: new Map(), problems: [{ message: NEEDS_PROGRAM_MESSAGE }], warnings: [] }),
    hash: (bytes) => createHash("sha256").update(bytes).digest("hex"),
    nextRunTime,
    keepsFile: true,
    ...(name === "" ? {} : { name }),
  });
  const nameInFile = nonNull(get(loadResult.merged, "name"));
  const isNamed = name !== "" || Boolean(values["COMPOSE_PROJECT_NAME"]) || nameInFile !== undefined;
  if (loadResult.stack !== undefined && !isNamed)
    throw new DavitError("invalid_input", "the stack has no name", {
      hint: "fill in 'Stack name', or add a 'name' key to the file",
    });
  const allWarnings = [...otherNameWarnings(name, nameInFile), ...warnings.map(toVariablesProblem)];
  return { ...loadResult, warnings: [...allWarnings, ...loadResult.warnings] };
}

function otherNameWarnings(name: string, inFile: ComposeNode | undefined): readonly Problem[] {
  if (name === "" || inFile?.kind !== "scalar" || inFile.text === name) return [];
  const message = `the file is for the stack ${inFile.text}, but it would be deployed as ${name}. To use the file's name, empty 'Stack name'`;
  return [{ at: inFile.at, path: "name", message }];
}

/**
 * Returns a function that reads the uploaded files. Any other path gives the result `failed`, not `missing`, because a
 * missing folder would become an empty volume.
 */
function uploadedFileReader(files: ComposeUpload["files"]): ReadFile {
  return (path) => {
    const file = files.find(({ name }) => path === `${UPLOAD_DIRECTORY}/${name}`);
    if (file === undefined) return { kind: "failed", reason: NOT_UPLOADED_MESSAGE };
    const bytes = Buffer.from(file.data, "base64");
    if (bytes.length > MAX_FILE_BYTES) return { kind: "tooLarge", size: bytes.length };
    // Browsers do not report file modes, so a file with a shebang counts as executable.
    return { kind: "file", bytes, isExecutable: bytes.toString("latin1", 0, 2) === "#!" };
  };
}

function toVariablesProblem({ line, message }: { readonly line: number; readonly message: string }): Problem {
  return { at: { file: "Variables", line, column: 1 }, path: "", message };
}

export function invalidUploadError(problems: readonly Problem[]): DavitError {
  return new DavitError("invalid_input", "cannot deploy this file; nothing was changed", {
    details: problems.map(({ at, path, message }) => ({ at, where: path, message })),
  });
}
