// Plans and deploys a Compose file uploaded in the dashboard. Users may paste untrusted files there, so the loader sees
// only the upload: it reads no file or variable of this machine, and runs no program for a secret or a build.

import { createHash } from "node:crypto";
import { renderWarnings } from "../compose/diagnostics.ts";
import { withSourceLocations } from "../compose/error-locations.ts";
import { type LoadResult, loadStack } from "../compose/load.ts";
import { type SecretSource, toStackSecret } from "../compose/spec/secrets.ts";
import type { ReadFile } from "../compose/tree/disk.ts";
import { parseEnvFile } from "../compose/tree/env-file.ts";
import { get, type Problem, nonNull } from "../compose/tree/node.ts";
import { MAX_FILE_BYTES } from "../compose/tree/parse.ts";
import type { DeployView } from "../contract/stacks.ts";
import { DavitError } from "../core/model/errors.ts";
import { secretValueProblem } from "../core/model/secret.ts";
import { isStackName, STACK_NAME_RULE } from "../core/model/stack-name.ts";
import type { ComposeUpload } from "./protocol.ts";
import type { Upstream } from "./tab.ts";

/** The virtual directory that contains the uploaded files. */
const UPLOAD_DIRECTORY = "/upload";
const NOT_UPLOADED_MESSAGE =
  "the dashboard reads nothing on this machine. Add the file under 'More files', or use davit deploy for folders";
const NEEDS_PROGRAM_MESSAGE = "needs a program on this machine, and the dashboard runs none: use davit deploy";

/**
 * Returns the deploy plan. If the user has confirmed the plan, applies the plan. Throws if the stack has changed since
 * the confirmed plan was made.
 */
export async function deployUpload(upstream: Upstream, upload: ComposeUpload): Promise<DeployView> {
  const { client } = upstream;
  // The API also rejects viewers. Check early, so that the coordinator wastes no time loading a viewer's file.
  if ((await client("GET /v1/version")).caller?.role === "viewer")
    throw new DavitError("forbidden", "permission denied: a viewer cannot deploy");
  const {
    stack,
    merged,
    builds = [],
    secrets = [],
    problems,
    warnings,
    contextName,
  } = await loadUpload(upstream, upload);
  if (stack === undefined || merged === undefined) throw invalidUploadError(problems);
  const secretProblems = secrets.flatMap(findSecretProblems);
  if (secretProblems.length > 0) throw invalidUploadError(secretProblems);
  if (stack.services.length === 0)
    throw new DavitError("invalid_input", "no service is active: each has a profile", {
      hint: "set COMPOSE_PROFILES under 'Variables'",
    });
  const secretsWithValues = secrets.flatMap((source) =>
    source.origin.kind === "value" ? [toStackSecret(source, source.origin.bytes)] : [],
  );
  const body = secretsWithValues.length === 0 ? stack : { ...stack, secrets: secretsWithValues };
  const putStack = (dryRun: boolean, ifMatch?: number): Promise<DeployView> =>
    client("PUT /v1/stacks/{name}", { name: stack.name, body, dryRun }, ifMatch === undefined ? {} : { ifMatch }).catch(
      (error: unknown) => Promise.reject(withSourceLocations(error, stack.name, merged)),
    );
  const plan = await putStack(true);
  const buildWarnings = builds.map(
    ({ service }) => `${service}: the dashboard builds nothing, and uses the image of the last davit deploy --build`,
  );
  if (upload.confirmed === undefined)
    return {
      ...plan,
      warnings: [...contextWarnings(contextName), ...renderWarnings(warnings), ...buildWarnings, ...plan.warnings],
    };
  if (upload.confirmed.index !== plan.index)
    throw new DavitError("out_of_sequence", `cannot deploy ${stack.name}: it has changed since the plan was made`, {
      hint: "show the plan again",
    });
  return await putStack(false, plan.index);
}

/** Contexts are names on the user's machine, so the dashboard cannot tell which cluster one means. */
function contextWarnings(contextName: string | undefined): readonly string[] {
  if (contextName === undefined) return [];
  return [
    `x-davit.context: this file is only for the cluster '${contextName}'. The dashboard cannot check that, so make sure that this is the one`,
  ];
}

function findSecretProblems({ at, path, origin }: SecretSource): readonly Problem[] {
  if (origin.kind !== "value") return [{ at, path, message: NEEDS_PROGRAM_MESSAGE }];
  const problem = secretValueProblem(origin.bytes);
  return problem === undefined ? [] : [{ at, path, message: `its value ${problem}` }];
}

async function loadUpload(
  { loadNextRunTime }: Upstream,
  { name, compose, variables, files }: ComposeUpload,
): Promise<LoadResult> {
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
    nextRunTime: await loadNextRunTime(),
    ...(name === "" ? {} : { name }),
  });
  const isNamed =
    name !== "" || Boolean(values["COMPOSE_PROJECT_NAME"]) || nonNull(get(loadResult.merged, "name")) !== undefined;
  if (loadResult.stack !== undefined && !isNamed)
    throw new DavitError("invalid_input", "the stack has no name", {
      hint: "fill in 'Stack name', or add a 'name' key to the file",
    });
  return { ...loadResult, warnings: [...warnings.map(toVariablesProblem), ...loadResult.warnings] };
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

function invalidUploadError(problems: readonly Problem[]): DavitError {
  return new DavitError("invalid_input", "cannot deploy this file; nothing was changed", {
    details: problems.map(({ at, path, message }) => ({ at, where: path, message })),
  });
}
