// Reads the values of a stack's secrets at deploy time. Some values are already known from the files. Others are the
// output of a program on this machine: a password manager, `age` or `sops`. The values are sent only to the
// coordinator.

import { spawn } from "node:child_process";
import { type SecretSource, toStackSecret } from "#compose/resources/secrets.ts";
import { MAX_SECRET_BYTES } from "#contract/base/constants.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { secretValueProblem } from "#core/model/access/secret.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import type { CliContext } from "../../base/context.ts";
import { decryptCommand } from "./decrypt.ts";

/**
 * A program is stopped after this much output. The limit exceeds the maximum size of a secret, so that the error for a
 * slightly too large value can state the value's size.
 */
const MAX_OUTPUT_BYTES = 2 * MAX_SECRET_BYTES;

type Program = { readonly argv: readonly string[]; readonly directory: string; readonly stdin?: string };

/**
 * Reads the secrets in order, because each program may prompt for a passphrase. Throws `invalid_input` if a program
 * returns no valid value.
 */
export async function readSecrets(
  context: CliContext,
  sources: readonly SecretSource[],
): Promise<NonNullable<StackSpec["secrets"]>> {
  const secrets = [];
  for (const source of sources) {
    const bytes = await readSecretValue(context, source);
    const problem = secretValueProblem(bytes);
    if (problem !== undefined) throw secretReadError(source, `its value ${problem}`, "check the program's output");
    secrets.push(toStackSecret(source, bytes));
  }
  return secrets;
}

async function readSecretValue(context: CliContext, source: SecretSource): Promise<Uint8Array> {
  const { origin } = source;
  switch (origin.kind) {
    case "value":
      return origin.bytes;
    case "command":
      return trimTrailingNewlines(await runProgram(context, source, origin));
    case "encrypted":
      return await runProgram(context, source, {
        ...decryptCommand(origin.tool, origin.file, context.env),
        directory: context.cwd,
      });
  }
}

/**
 * Strips trailing line breaks, as a shell does for $(…). Programs end their output with a line break that is not part
 * of the password.
 */
function trimTrailingNewlines(bytes: Uint8Array): Uint8Array {
  const end = bytes.findLastIndex((byte) => byte !== 0x0a && byte !== 0x0d);
  return bytes.subarray(0, end + 1);
}

/** Runs a program and returns its standard output. Its standard error goes to the terminal unchanged. */
function runProgram(
  context: CliContext,
  source: SecretSource,
  { argv, directory, stdin }: Program,
): Promise<Uint8Array> {
  const [program = "", ...args] = argv;
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      cwd: directory,
      env: Object.fromEntries(Object.entries(context.env)),
      stdio: [stdin === undefined ? "inherit" : "pipe", "pipe", 2],
    });
    // The write fails if the program exits early. Its exit code reports that failure.
    child.stdin?.on("error", () => undefined).end(stdin);
    const chunks: Buffer[] = [];
    let outputBytes = 0;
    child.stdout?.on("data", (chunk: Buffer) => {
      outputBytes += chunk.length;
      if (outputBytes <= MAX_OUTPUT_BYTES) return void chunks.push(chunk);
      // Closing the pipe also ends the programs that a shell has started.
      child.stdout?.destroy();
      child.kill("SIGKILL");
      const reason = `${program} was stopped after ${MAX_OUTPUT_BYTES / 1024} KB of output, and a secret must be smaller than ${MAX_SECRET_BYTES / 1024} KB`;
      reject(secretReadError(source, reason, "check the program's output"));
    });
    child.on("error", (error) => {
      const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
      const reason = isMissing
        ? `there is no program '${program}' on this machine`
        : `run ${program}: ${reasonOf(error)}`;
      reject(secretReadError(source, reason, isMissing ? "install it, or correct its name" : "see the error above"));
    });
    child.on("close", (code, signal) => {
      if (code === 0) resolve(Buffer.concat(chunks));
      else
        reject(
          secretReadError(
            source,
            `${program} ended with ${code === null ? `signal ${signal}` : `code ${code}`}`,
            "its error is above",
          ),
        );
    });
  });
}

function secretReadError({ at, path }: SecretSource, reason: string, hint: string): DavitError {
  return new DavitError("invalid_input", `cannot read the value of ${path}: ${reason}; nothing was changed`, {
    details: [{ at, where: path, message: reason }],
    hint,
  });
}
