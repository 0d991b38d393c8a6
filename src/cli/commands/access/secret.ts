// Defines the `davit secret` commands, which manage values that stacks share, such as passwords. Values are sent to the
// coordinator and to the nodes that need them, and are never shown again.

import { resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { readDiskFile } from "#compose-disk/read-file.ts";
import { DavitError } from "#core/base/errors.ts";
import {
  ALWAYS_JSON_FLAG,
  type CliContext,
  type Commands,
  JSON_FLAG,
  printResult,
  printJson,
} from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { variadicRefArgument, singleRefArgument, completeSecretNames } from "../../base/refs.ts";
import { WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

type CreateFlags = WaitFlags & { readonly replace: boolean; readonly stack?: string };

/**
 * davit secret create NAME [FILE]. The value cannot be an argument, because all users of the machine can read process
 * arguments.
 */
const secretCreate = buildCommand<CreateFlags, [string, string?], CliContext>({
  docs: {
    brief: "create a secret that stacks share, or change its value",
    fullDescription:
      "Without FILE, davit asks for the value. In a Compose file, declare the secret with 'external: true'. --replace also updates the services that use it, and waits for them.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        { parse: String, placeholder: "NAME", brief: "name of the secret" },
        { parse: String, placeholder: "FILE", brief: "file with the value; '-' reads standard input", optional: true },
      ],
    },
    flags: {
      ...WAIT_FLAGS,
      replace: booleanFlag("change the value of an existing secret"),
      stack: stringFlag("STACK", "make it a secret of this stack, as a token for one stack must"),
    },
  },
  async func({ replace, stack, ...flags }, name, file) {
    const data = Buffer.from(await readValue(this, name, file)).toString("base64");
    const client = await this.client();
    const secret =
      stack === undefined
        ? await client("PUT /v1/secrets/{name}", { name, body: { data, replace } })
        : await client("POST /v1/stacks/{name}/secrets", { name: stack, body: { name, data, replace } });
    const usingServices = (await client("GET /v1/services")).filter((service) =>
      secret.services.includes(service.name),
    );
    const updateSuffix =
      usingServices.length === 0 ? "" : `; updating ${usingServices.map((service) => service.name).join(", ")}`;
    printResult(this, `saved secret ${secret.name}${updateSuffix}`);
    await waitUnlessDetached(this, usingServices, flags);
  },
});

/** Reads the value from a prompt, standard input or a file. Throws `invalid_input`. */
async function readValue(context: CliContext, name: string, file: string | undefined): Promise<Uint8Array> {
  const invalidInput = (reason: string, hint: string): DavitError =>
    new DavitError("invalid_input", `cannot create secret ${name}: ${reason}`, { hint });
  if (file === undefined) {
    const value = await context.prompt(`value of ${name}: `, { hidden: true });
    if (value !== undefined && value !== "") return new TextEncoder().encode(value);
    throw invalidInput(
      "no value was given",
      "name a file, use - for standard input, or run the command in a terminal, where it asks",
    );
  }
  if (file === "-") {
    const text = await context.readStdin();
    // Standard input is read as text, which would corrupt binary data.
    if (text.includes("\u{FFFD}"))
      throw invalidInput("standard input is binary", "write the value to a file, and pass that file instead");
    return new TextEncoder().encode(text);
  }
  const content = readDiskFile(resolve(context.cwd, file));
  if (content.kind === "file") return content.bytes;
  const reasonByKind = {
    directory: "is a directory",
    missing: "does not exist",
    tooLarge: "is too large",
    failed: "cannot be read",
  };
  throw invalidInput(`${file} ${reasonByKind[content.kind]}`, "name a file with the value");
}

/** davit secret ls */
const secretLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the secrets, and the services that use them" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const secrets = await client("GET /v1/secrets");
    if (json) return printJson(this, secrets);
    if (secrets.length === 0)
      return printResult(
        this,
        "there are no secrets yet; declare one in a Compose file, or see `davit secret create --help`",
      );
    const rows = secrets.map(({ name, stack, updatedAt, services, isRetained }) => [
      name,
      stack ?? "-",
      updatedAt.slice(0, "2026-01-31T00:00".length).replace("T", " "),
      services.join(", ") || (isRetained === true ? "none; kept for rollbacks" : "-"),
    ]);
    printResult(this, renderTable(["NAME", "STACK", "CHANGED", "SERVICES"], rows, tableWidth(this)));
  },
});

/** davit secret inspect SECRET */
const secretInspect = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: { brief: "show one secret as JSON, without its value" },
  parameters: {
    positional: singleRefArgument("SECRET", "name, ID or start of the ID", completeSecretNames),
    flags: { json: ALWAYS_JSON_FLAG },
  },
  async func(_flags, ref) {
    const client = await this.client();
    printJson(this, await client("GET /v1/secrets/{name}", { name: ref }));
  },
});

/** davit secret rm SECRET… */
const secretRm = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "remove secrets that no service uses" },
  parameters: { positional: variadicRefArgument("SECRET", "names or IDs", completeSecretNames), flags: {} },
  async func(_flags, ...refs) {
    const client = await this.client();
    for (const ref of refs) {
      await client("DELETE /v1/secrets/{name}", { name: ref });
      printResult(this, `removed secret ${ref}`);
    }
  },
});

export const SECRET_COMMANDS: Commands = {
  create: secretCreate,
  ls: secretLs,
  inspect: secretInspect,
  rm: secretRm,
};
