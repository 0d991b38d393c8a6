// Defines the flags of `davit function deploy` and converts them to a Compose file, so that one loader validates
// functions from flags and from Compose files. Pure.

import { basename, dirname, extname } from "node:path";
import type { Problem } from "#compose/tree/node.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { FUNCTION_PORT } from "#core/model/functions/function.ts";
import { repeatableFlag, stringFlag } from "../../base/flags.ts";
import {
  BACKUP_FLAGS,
  dataVolumes,
  FILE_FLAG_BY_KEY,
  FILE_FLAGS,
  type FileFlags,
  functionFileKeys,
} from "./files-flags.ts";
import { SCALE_FLAG_BY_KEY, SCALE_FLAGS, scaleKeyOf } from "./scale-flags.ts";

/** Flags shared with `davit function dev`. */
export const RUN_FLAGS = {
  env: repeatableFlag("NAME=VALUE", "set an environment variable"),
  envFile: repeatableFlag("FILE", "read environment variables from this file"),
  requestTimeout: stringFlag("TIME", "answer with status 504 if the function takes longer (default: 30s)"),
  maxBody: stringFlag("SIZE", "answer with status 413 if a request's body is larger (default: 128m)"),
  ...FILE_FLAGS,
} as const;

export const FUNCTION_FLAGS = {
  host: repeatableFlag(
    "NAME",
    "serve it over HTTPS under this host name, such as hello.example.org or example.org/hello",
  ),
  name: stringFlag(
    "NAME",
    "the function's name (default: the name of the file or folder; for index.ts, the project directory's name)",
  ),
  publish: stringFlag("PORT", "serve it over HTTP on this port of every node"),
  ...RUN_FLAGS,
  keepEnv: repeatableFlag("NAME", "keep the value that this environment variable had last in the deployed function"),
  secret: repeatableFlag(
    "NAME=SECRET",
    "set an environment variable to the value of a secret (see davit secret create)",
  ),
  network: repeatableFlag(
    "NAME",
    "join this network, such as shop_default, to call its services and be called by them",
  ),
  replicas: stringFlag("NUMBER", "how many tasks run (default: 1)"),
  sticky: {
    kind: "boolean",
    optional: true,
    withNegated: false,
    brief: "with --host: a cookie keeps each client on one task, as Socket.IO needs",
  },
  idle: stringFlag("TIME", "stop all tasks after this time without connections; the next request starts them"),
  ...SCALE_FLAGS,
  memory: stringFlag("SIZE", "memory limit of each task (default: 256m, or 512m for Next.js)"),
  cpus: stringFlag("NUMBER", "CPU limit of each task, such as 0.5 (default: none)"),
  schedule: stringFlag("CRON", 'call its scheduled handler at these times, such as "0 3 * * *"'),
  timezone: stringFlag("ZONE", "time zone of the schedule, such as Europe/Berlin (default: UTC)"),
  ...BACKUP_FLAGS,
} as const;

export type FunctionFlags = FileFlags & { readonly sticky?: boolean } & {
  readonly [
    Name in Exclude<keyof typeof FUNCTION_FLAGS, keyof FileFlags | "sticky">
  ]?: (typeof FUNCTION_FLAGS)[Name] extends {
    readonly variadic: true;
  }
    ? readonly string[]
    : string;
};

/** The name of the generated Compose file in the loader's messages. */
export const FLAGS_FILE = "flags";
/**
 * Valid function names. The length is limited because the name appears twice in the name of the function's job, which
 * can have at most 63 characters.
 */
const NAME_PATTERN = /^(?!x-)[a-z0-9][a-z0-9-]{0,23}$/;

/** Maps keys of the generated service to the flags that set them. */
const FLAG_BY_KEY: Readonly<Record<string, string>> = {
  "x-davit.ingress": "--host",
  ports: "--publish",
  environment: "--env",
  env_file: "--env-file",
  "x-davit.function.timeout": "--request-timeout",
  "x-davit.function.max_body": "--max-body",
  "x-davit.secret_env": "--secret",
  networks: "--network",
  scale: "--replicas",
  ...SCALE_FLAG_BY_KEY,
  "x-davit.scale": "--idle",
  mem_limit: "--memory",
  cpus: "--cpus",
  "x-davit.schedule": "--schedule",
  ...FILE_FLAG_BY_KEY,
};

/**
 * Returns the function's name: the explicit name, or one derived from `path`, which is absolute. Throws
 * `invalid_input`.
 */
export function resolveFunctionName(path: string, explicitName: string | undefined): string {
  const file = basename(path, extname(path));
  const defaultName = ["index", "main"].includes(file) ? basename(dirname(path).replace(/\/src$/, "")) : file;
  const name = explicitName ?? defaultName.toLowerCase().replaceAll(/[^a-z0-9]+/g, "-");
  if (NAME_PATTERN.test(name)) return name;
  throw new DavitError("invalid_input", `'${name}' is not a valid name of a function`, {
    hint: "set one with --name: at most 24 lower-case letters, digits and '-', not starting with '-' or 'x-'",
  });
}

/** Generates the Compose file for the flags. Throws `invalid_input` for flag values that cannot be converted. */
export function generateComposeFile(name: string, path: string, flags: FunctionFlags): string {
  const { schedule: cron, timezone, publish, network = [] } = flags;
  if (timezone !== undefined && cron === undefined)
    throw new DavitError("invalid_input", "--timezone needs --schedule");
  if (flags.sticky === true && flags.host === undefined)
    throw new DavitError("invalid_input", "--sticky needs --host, because the ingress sets the cookie");
  const secrets = (flags.secret ?? []).map(parseSecretFlag);
  const declareExternal = (names: readonly string[]): object =>
    Object.fromEntries(names.map((externalName) => [externalName, { external: true }]));
  const service = {
    environment: flags.env,
    env_file: flags.envFile,
    ports: publish === undefined ? undefined : [`${publish}:${FUNCTION_PORT}`],
    networks: flags.network,
    scale: flags.replicas,
    mem_limit: flags.memory,
    cpus: flags.cpus,
    "x-davit": {
      function: { file: path, timeout: flags.requestTimeout, max_body: flags.maxBody, ...functionFileKeys(flags) },
      ingress: flags.host?.map((text) => ({ ...parseRoute(text), sticky: flags.sticky })),
      secret_env: Object.fromEntries(secrets),
      scale: scaleKeyOf(flags),
      schedule: cron === undefined ? undefined : { cron, timezone },
    },
  };
  const file = {
    services: { [name]: service },
    volumes: dataVolumes(flags),
    networks: declareExternal(network),
    secrets: declareExternal(secrets.map(([, secret]) => secret)),
  };
  // Escape `$`, because the shell has already expanded variables.
  return JSON.stringify(file, undefined, 1).replaceAll("$", "$$$$");
}

function parseRoute(text: string): object {
  if (/^[./]|:\/\//.test(text))
    throw new DavitError("invalid_input", `--host '${text}' is not a host name, such as hello.example.org`, {
      hint: "to choose the coordinator, set DAVIT_HOST or write `davit --host ADDRESS function deploy …`",
    });
  const [host, ...path] = text.split("/");
  return { host, path: `/${path.join("/")}` };
}

function parseSecretFlag(text: string): readonly [variable: string, secret: string] {
  const [, variable, secret] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (variable !== undefined && secret !== undefined) return [variable, secret];
  throw new DavitError("invalid_input", "--secret needs a variable and the name of a secret", {
    hint: "write --secret API_KEY=stripe-key",
  });
}

/**
 * Converts a problem from the loader to an error detail that points to a line of a source file, or to the flag that
 * caused it.
 */
export function toErrorDetail({ at, path, message }: Problem): ErrorDetail {
  if (at.file !== FLAGS_FILE) return { at, message };
  const key = path.split(".").slice(2).join(".");
  const where = Object.entries(FLAG_BY_KEY).find(([prefix]) => key.startsWith(prefix))?.[1];
  return where === undefined ? { message } : { where, message };
}
