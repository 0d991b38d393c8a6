// Reads the values of a stack's secrets at deploy time. Some are already known from the files; others are the output of
// a program on this machine: a password manager, age or SOPS. The values are sent only to the coordinator.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { SecretSource } from "../../compose/spec/secrets.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { secretFault } from "../../core/model/secret.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import type { CliContext } from "../context.ts";

type Program = { readonly argv: readonly string[]; readonly directory: string };

/**
 * Runs the programs one at a time, because each may prompt for a passphrase. Throws `invalid_input` if one returns no
 * valid value.
 */
export async function readSecrets(
  context: CliContext,
  sources: readonly SecretSource[],
): Promise<NonNullable<StackSpec["secrets"]>> {
  const given = [];
  for (const source of sources) {
    const bytes = await valueOf(context, source);
    const fault = secretFault(bytes);
    if (fault !== undefined) throw failure(source, `its value ${fault}`, "look at what the program prints");
    const labels = Object.keys(source.labels).length === 0 ? {} : { labels: source.labels };
    given.push({ name: source.name, ...labels, data: Buffer.from(bytes).toString("base64") });
  }
  return given;
}

async function valueOf(context: CliContext, source: SecretSource): Promise<Uint8Array> {
  const { from } = source;
  switch (from.kind) {
    case "value":
      return from.bytes;
    case "command":
      return withoutLastBreaks(await outputOf(context, source, from));
    case "encrypted":
      return await outputOf(context, source, { argv: decryption(context, from), directory: context.cwd });
  }
}

/**
 * Returns the command that decrypts a file. age has no default key location, so the SOPS key file is used. Without
 * keys, age prompts for a passphrase.
 */
function decryption({ env }: CliContext, { by, file }: Extract<SecretSource["from"], { kind: "encrypted" }>) {
  if (by === "sops") return ["sops", "--decrypt", file];
  const config = env["XDG_CONFIG_HOME"] ?? join(env["HOME"] ?? "/", ".config");
  const keys = env["SOPS_AGE_KEY_FILE"] ?? join(config, "sops", "age", "keys.txt");
  return ["age", "--decrypt", ...(existsSync(keys) ? ["--identity", keys] : []), file];
}

/**
 * Strips trailing line breaks, as a shell does for $(…). Programs end their output with a line break that is not part
 * of the password.
 */
function withoutLastBreaks(bytes: Uint8Array): Uint8Array {
  const end = bytes.findLastIndex((byte) => byte !== 0x0a && byte !== 0x0d);
  return bytes.subarray(0, end + 1);
}

/** Runs a program and returns its standard output. Its standard error goes to the terminal unchanged. */
function outputOf(context: CliContext, source: SecretSource, { argv, directory }: Program): Promise<Uint8Array> {
  const [program = "", ...words] = argv;
  return new Promise((resolve, reject) => {
    const child = spawn(program, words, {
      cwd: directory,
      env: Object.fromEntries(Object.entries(context.env)),
      stdio: ["inherit", "pipe", 2],
    });
    const chunks: Buffer[] = [];
    child.stdout?.on("data", (chunk: Buffer) => void chunks.push(chunk));
    child.on("error", (error) => {
      const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
      const reason = isMissing ? `there is no program '${program}' here` : `run ${program}: ${reasonOf(error)}`;
      reject(failure(source, reason, isMissing ? "install it, or correct its name" : "see the error above"));
    });
    child.on("close", (code, signal) => {
      if (code === 0) resolve(Buffer.concat(chunks));
      else
        reject(
          failure(
            source,
            `${program} ended with ${code === null ? `signal ${signal}` : `code ${code}`}`,
            "its error is above",
          ),
        );
    });
  });
}

function failure({ at, path }: SecretSource, reason: string, wayOut: string): DavitError {
  return new DavitError("invalid_input", `cannot read the value of ${path}: ${reason}; nothing was changed`, {
    details: [{ at, where: path, message: reason }],
    wayOut,
  });
}
