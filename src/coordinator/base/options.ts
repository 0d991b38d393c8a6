// Parses and validates the options of `davit up`. Pure.

import { homedir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { renderCidr } from "#core/base/ip-address.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { parseAddressPool } from "#core/model/network/subnets.ts";
import { DEFAULT_MESH_PORT, DEFAULT_POOL } from "#core/model/records.ts";

export const DEFAULT_LISTEN = "127.0.0.1:7373";
const LOG_LEVELS = ["debug", "info", "warning", "error"] as const;

export type UpOptions = {
  readonly dataDir: string;
  readonly addressPool: string;
  readonly isPoolGiven: boolean;
  /** Undefined if not given. Cannot change after the first start. */
  readonly encryption?: "wireguard" | "off";
  readonly meshPort?: number;
  /** If undefined, the API is available only on the Unix socket. */
  readonly listen?: { readonly host: string; readonly port: number };
  /** Settings for public certificates. */
  readonly acme: {
    /** URL of the ACME server's directory. */
    readonly directoryUrl: string;
    readonly email?: string;
    /** PEM file with the CA certificate of the ACME server. */
    readonly caFile?: string;
    /** Program that sets the DNS records for the ACME challenge `dns-01`. */
    readonly dnsHook?: string;
  };
  readonly logLevel: (typeof LOG_LEVELS)[number];
  /** Allows starting with a database whose write-ahead log is missing. */
  readonly allowLostChanges: boolean;
  /** A node, as user@host. The coordinator restores its state from this node's newest state backup before it starts. */
  readonly restoreFrom?: string;
  /** The options as typed, without the data directory. Backups include them. */
  readonly rawOptions: Readonly<Record<string, string>>;
  /** An action to run once instead of starting the coordinator. */
  readonly oneShotAction?: "check" | "print-formats" | { readonly toSchema: number };
};

export const UP_HELP = `davit up – run the coordinator

USAGE
  davit up [OPTION]...

OPTIONS
  --data-dir DIR           directory for the state, the keys and the socket (default: ~/.local/share/davit)
  --listen HOST:PORT       address of the HTTP API for clients with a token, or 'off' (default: ${DEFAULT_LISTEN})
  --address-pool CIDR      address range of the containers; each node gets a /24 of it (default: ${DEFAULT_POOL}); cannot be changed later
  --encryption MODE        between nodes: 'wireguard', or 'off' on a trusted network (default: wireguard); cannot be changed later
  --mesh-port PORT         UDP port between nodes (default: ${DEFAULT_MESH_PORT}); cannot be changed later
  --acme-directory URL     ACME server for public certificates: a URL, or 'production' or 'staging' for Let's Encrypt (default: production)
  --acme-email ADDRESS     contact address for the ACME account
  --acme-ca FILE           CA certificate (PEM) of a private ACME server
  --acme-dns-hook PROGRAM  program that sets DNS records for the ACME challenge dns-01; wildcards need it. davit calls it with
                           present or cleanup, the name of the TXT record, and its value
  --restore-from USER@NODE rebuild a lost coordinator: restore the state from the newest backup on this node first. Asks for the recovery
                           key, or reads it from DAVIT_RECOVERY_KEY. Does nothing if the data directory has newer data of the cluster
  --accept-lost-changes    start even if davit.db-wal, the database log, is missing: loses the latest changes
  --log-level LEVEL        ${LOG_LEVELS.slice(0, -1).join(", ")} or ${LOG_LEVELS.at(-1)} (default: info)

These do one thing, then exit:
  --check                  validate the options, without comparing them with existing data
  --print-formats          print the versions of the database schema and of the protocol that this davit supports
  --to-schema VERSION      convert the database for an older davit, while the coordinator is stopped; davit upgrade --back uses this

SIGINT and SIGTERM stop the coordinator. Containers keep running.
`;

/** Parses the arguments after `up`. Throws `invalid_input`. */
export function readUpOptions(
  argv: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
): UpOptions | "help" {
  const values = parseFlags(argv);
  if (values.help === true) return "help";
  const logLevel = LOG_LEVELS.find((level) => level === (values["log-level"] ?? env["DAVIT_LOG"] ?? "info"));
  if (logLevel === undefined)
    throw new DavitError("invalid_input", `'${values["log-level"] ?? env["DAVIT_LOG"]}' is not a log level`, {
      hint: `use one of ${LOG_LEVELS.join(", ")}`,
    });
  const listen = readListen(values.listen ?? DEFAULT_LISTEN);
  return {
    dataDir:
      values["data-dir"] ??
      env["DAVIT_DATA_DIR"] ??
      join(env["XDG_DATA_HOME"] ?? join(homedir(), ".local/share"), "davit"),
    addressPool: renderCidr(parseAddressPool(values["address-pool"] ?? DEFAULT_POOL)),
    isPoolGiven: values["address-pool"] !== undefined,
    ...readMesh(values),
    logLevel,
    allowLostChanges: values["accept-lost-changes"] === true,
    acme: readAcme(values),
    rawOptions: rawOptionsOf(values),
    ...optionalField("restoreFrom", values["restore-from"]),
    ...readOneShotAction(values),
    ...optionalField("listen", listen),
  };
}

function rawOptionsOf(values: ReturnType<typeof parseFlags>): UpOptions["rawOptions"] {
  const { "data-dir": _dataDir, "to-schema": _schema, "restore-from": _from, ...rest } = values;
  const entries = Object.entries(rest).flatMap(([name, value]) =>
    typeof value === "string" ? [[`--${name}`, value] as const] : [],
  );
  return Object.fromEntries(entries);
}

/** Flags of `docker compose up`. They belong to `davit deploy`, so the error message suggests `davit deploy`. */
const COMPOSE_UP_FLAGS = new Set("-d --detach -f --file -p --build --wait --no-deps --remove-orphans".split(" "));

function parseFlags(argv: readonly string[]) {
  const composeFlag = argv.find((arg) => COMPOSE_UP_FLAGS.has(arg));
  if (composeFlag !== undefined)
    throw new DavitError("invalid_input", `\`davit up\` starts the coordinator, and has no flag ${composeFlag}`, {
      hint: `to start a Compose file, run \`davit deploy ${argv.join(" ")}\``,
    });
  try {
    return parseArgs({
      args: [...argv],
      options: {
        "data-dir": { type: "string" },
        listen: { type: "string" },
        "address-pool": { type: "string" },
        encryption: { type: "string" },
        "mesh-port": { type: "string" },
        "acme-directory": { type: "string" },
        "acme-email": { type: "string" },
        "acme-ca": { type: "string" },
        "acme-dns-hook": { type: "string" },
        "accept-lost-changes": { type: "boolean" },
        "restore-from": { type: "string" },
        "log-level": { type: "string" },
        check: { type: "boolean" },
        "print-formats": { type: "boolean" },
        "to-schema": { type: "string" },
        help: { type: "boolean", short: "h" },
      },
    }).values;
  } catch (error) {
    // Keep only the first sentence, because Node.js appends advice about its own syntax.
    const reason = reasonOf(error).replace(/\. .*$/s, "");
    throw new DavitError("invalid_input", `cannot start the coordinator: ${reason}`, {
      hint: "`davit up --help` shows its options. To start a Compose file, run `davit deploy -f compose.yaml`",
    });
  }
}

function readOneShotAction(values: ReturnType<typeof parseFlags>): Pick<UpOptions, "oneShotAction"> {
  if (values.check === true) return { oneShotAction: "check" };
  if (values["print-formats"] === true) return { oneShotAction: "print-formats" };
  const version = values["to-schema"];
  if (version === undefined) return {};
  if (!/^[1-9]\d{0,5}$/.test(version))
    throw new DavitError("invalid_input", `'${version}' is not a schema version`, {
      hint: "run `davit up --print-formats` with the older davit to see its version",
    });
  return { oneShotAction: { toSchema: Number(version) } };
}

function readMesh(values: {
  readonly encryption?: string | undefined;
  readonly "mesh-port"?: string | undefined;
}): Pick<UpOptions, "encryption" | "meshPort"> {
  const { encryption, "mesh-port": port } = values;
  if (encryption !== undefined && encryption !== "wireguard" && encryption !== "off")
    throw new DavitError("invalid_input", `'${encryption}' is not valid for --encryption`, {
      hint: "use 'wireguard', or 'off' if the nodes are on a trusted network",
    });
  const meshPort = port === undefined ? undefined : Number(port);
  if (meshPort !== undefined && !(Number.isSafeInteger(meshPort) && meshPort >= 1 && meshPort <= 65_535))
    throw new DavitError("invalid_input", `'${port}' is not a port`, {
      hint: `write --mesh-port ${DEFAULT_MESH_PORT}`,
    });
  return { ...optionalField("encryption", encryption), ...optionalField("meshPort", meshPort) };
}

const ACME_DIRECTORIES: Readonly<Record<string, string>> = {
  production: "https://acme-v02.api.letsencrypt.org/directory",
  staging: "https://acme-staging-v02.api.letsencrypt.org/directory",
};

function readAcme(values: ReturnType<typeof parseFlags>): UpOptions["acme"] {
  const directory = values["acme-directory"] ?? "production";
  const directoryUrl = ACME_DIRECTORIES[directory] ?? directory;
  if (!URL.canParse(directoryUrl) || !directoryUrl.startsWith("https://"))
    throw new DavitError("invalid_input", `'${directory}' is not the URL of an ACME directory`, {
      hint: `write --acme-directory https://…, or use ${Object.keys(ACME_DIRECTORIES).join(" or ")}`,
    });
  const email = values["acme-email"];
  if (email !== undefined && !/^[^@\s]+@[^@\s]+$/.test(email))
    throw new DavitError("invalid_input", `'${email}' is not an email address`);
  const [caFile, dnsHook] = [values["acme-ca"], values["acme-dns-hook"]];
  return {
    directoryUrl,
    ...optionalField("email", email),
    ...optionalField("caFile", caFile),
    ...optionalField("dnsHook", dnsHook),
  };
}

function readListen(text: string): UpOptions["listen"] {
  if (text === "off") return undefined;
  const match = /^(\[[0-9a-fA-F:]+\]|[^:\s]+):(\d{1,5})$/.exec(text);
  const port = Number(match?.[2]);
  if (match === null || port < 1 || port > 65_535)
    throw new DavitError("invalid_input", `'${text}' is not an address to listen on`, {
      hint: `write --listen ${DEFAULT_LISTEN}, or --listen off`,
    });
  return { host: (match[1] ?? "").replace(/^\[|\]$/g, ""), port };
}
