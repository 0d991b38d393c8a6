// Reads the top-level `secrets` and their uses in services. Values from plain files and variables are read here. Values
// that need a command or decryption are read later, at deploy time. A secret is read only if a service uses it.

import type { StackSpec } from "#contract/services/service-spec.ts";
import { byName, compareBy } from "#core/base/compare.ts";
import { secretValueProblem } from "#core/model/access/secret.ts";
import type { SecretMount } from "#core/model/services/mounts.ts";
import type { ContainerSpec, Labels } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode, type SourceLocation, nonNull } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import { readCommandLine } from "../values/command-line.ts";
import { readExternal } from "../values/external.ts";
import { nonExtensionEntries } from "../values/reader.ts";
import { type ConfigInput, OWNER_ID_RANGE, readLocalFile } from "./configs.ts";

const SECRETS_FOLDER = "/run/secrets/";
const READ_ONLY_MODE = 0o444;
/** The write permission bits. They are always cleared, as the Compose specification requires. */
const WRITE_BITS = 0o222;
const SOURCE_KEYS = ["file", "environment", "x-davit"] as const;

/** A program that decrypts a file. */
export type Decrypter = "age" | "sops";

/** A secret that the stack defines itself (not an external one), with the source of its value. */
export type SecretSource = {
  /** The full name in the cluster. */
  readonly name: string;
  readonly labels: Labels;
  readonly at: SourceLocation;
  /** The path in the Compose file, such as `secrets.db`. */
  readonly path: string;
  readonly origin:
    | { readonly kind: "value"; readonly bytes: Uint8Array }
    | { readonly kind: "encrypted"; readonly tool: Decrypter; readonly file: string }
    | { readonly kind: "command"; readonly argv: readonly string[]; readonly directory: string };
};

type DeclaredSecret = { readonly keyAt: SourceLocation; readonly map: MapNode | undefined };

/** Holds the declared secrets of a stack and tracks which of them the services use. */
export class Secrets {
  readonly #input: Omit<ConfigInput, "hash">;
  readonly #stack: string;
  readonly #declaredSecrets = new Map<string, DeclaredSecret>();
  /** Undefined means that the secret is invalid and the problem was already reported. */
  readonly #fullNamesByKey = new Map<string, string | undefined>();
  readonly #sources = new Map<string, SecretSource>();

  constructor(input: Omit<ConfigInput, "hash">, root: MapNode, stack: string) {
    this.#input = input;
    this.#stack = stack;
    const { reader } = input;
    for (const [key, { keyAt, node }] of nonExtensionEntries(reader.map(get(root, "secrets"), "secrets"))) {
      const map = reader.section(node, `secrets.${key}`, "secrets.*");
      reader.section(get(map, "x-davit"), `secrets.${key}.x-davit`, "secrets.*.x-davit");
      this.#declaredSecrets.set(key, { keyAt, map });
    }
  }

  /** The sources of the non-external secrets that services use, sorted by name. */
  get usedSources(): readonly SecretSource[] {
    return [...this.#sources.values()].sort(byName);
  }

  /** The absolute paths of the files that hold the value of a declared secret without encryption. */
  plainFiles(): readonly string[] {
    const { directory, environment, readFile } = this.#input;
    return [...this.#declaredSecrets.values()].flatMap(({ map }) => {
      const node = get(map, "file");
      if (node?.kind !== "scalar") return [];
      const path = absolutePath(node.text, directory, environment["HOME"]);
      const content = readFile(path);
      return content.kind === "file" && detectDecrypter(content.bytes) === undefined ? [path] : [];
    });
  }

  /** Reads the `secrets` key of a service. */
  readMounts(node: ComposeNode | undefined, path: string): readonly SecretMount[] {
    const { reader } = this.#input;
    return reader.list(node, path).flatMap((item, index) => this.#readMount(item, `${path}[${index}]`) ?? []);
  }

  /** Reads `x-davit.secret_env` of a service. `env` holds the service's other variables. */
  readVariables(
    node: ComposeNode | undefined,
    path: string,
    env: ContainerSpec["env"],
  ): Pick<ContainerSpec, "secretEnv"> {
    const { reader } = this.#input;
    const variables = [...reader.pairs(node, path)].flatMap(([variable, secretKey]) => {
      const at = node?.kind === "map" ? (node.entries.get(variable)?.keyAt ?? node.at) : node?.at;
      if (at === undefined) return [];
      const keyPath = `${path}.${variable}`;
      if (secretKey === null || secretKey === "")
        return reader.reportProblem(at, keyPath, "needs the name of a secret") ?? [];
      if (Object.hasOwn(env, variable))
        return reader.reportProblem(at, keyPath, "is also in environment: remove it in one of the two places") ?? [];
      const secret = this.#useSecret(at, keyPath, secretKey);
      return secret === undefined ? [] : [{ variable, secret }];
    });
    return variables.length === 0 ? {} : { secretEnv: variables.toSorted(compareBy((each) => each.variable)) };
  }

  #readMount(item: ComposeNode, path: string): SecretMount | undefined {
    const { reader } = this.#input;
    const map = item.kind === "map" ? reader.section(item, path, "services.*.secrets") : undefined;
    const source = reader.text(map === undefined ? item : get(map, "source"), path);
    if (source === undefined) return reader.reportProblem(item.at, path, "needs source, the name of a secret");
    const secret = this.#useSecret(item.at, path, source);
    const target = reader.text(get(map, "target"), `${path}.target`) ?? source;
    const mode = reader.fileMode(get(map, "mode"), `${path}.mode`) ?? READ_ONLY_MODE;
    const uid = reader.number(get(map, "uid"), `${path}.uid`, OWNER_ID_RANGE);
    const gid = reader.number(get(map, "gid"), `${path}.gid`, OWNER_ID_RANGE);
    if (secret === undefined) return undefined;
    return {
      kind: "secret",
      secret,
      target: target.startsWith("/") ? target : `${SECRETS_FOLDER}${target}`,
      mode: mode & ~WRITE_BITS,
      ...(uid === undefined ? {} : { uid }),
      ...(gid === undefined ? {} : { gid }),
    };
  }

  /** Marks a secret as used and returns its full name. If it is invalid, reports a problem and returns undefined. */
  #useSecret(at: SourceLocation, path: string, key: string): string | undefined {
    const declaredSecret = this.#declaredSecrets.get(key);
    if (declaredSecret === undefined) {
      const suggestion = this.#input.reader.didYouMean(key, this.#declaredSecrets.keys());
      const message = `secret '${key}' is not declared under secrets: at the top level${suggestion}`;
      return this.#input.reader.reportProblem(at, path, message);
    }
    if (!this.#fullNamesByKey.has(key)) this.#fullNamesByKey.set(key, this.#readDeclaredSecret(key, declaredSecret));
    return this.#fullNamesByKey.get(key);
  }

  #readDeclaredSecret(key: string, { keyAt, map }: DeclaredSecret): string | undefined {
    const { reader } = this.#input;
    const path = `secrets.${key}`;
    const { external, name: declaredName } = readExternal(reader, map, path);
    const sources = SOURCE_KEYS.filter((source) => nonNull(get(map, source)) !== undefined);
    if (external) {
      if (sources.length === 0) return declaredName ?? key;
      return reader.reportProblem(
        keyAt,
        path,
        `is external, so it cannot have ${sources.join(" or ")}: remove that key or 'external'`,
      );
    }
    const name = declaredName ?? `${this.#stack}_${key}`;
    const conflictingSecret = this.#sources.get(name);
    if (conflictingSecret !== undefined)
      return reader.reportProblem(
        keyAt,
        path,
        `has the same name as ${conflictingSecret.path}, ${name}: rename one of them`,
      );
    const [source] = sources;
    if (source === undefined || sources.length > 1)
      return reader.reportProblem(keyAt, path, "needs exactly one of file, environment, external and x-davit.command");
    const origin = this.#readSource(source, map, path, keyAt);
    if (origin === undefined) return undefined;
    const labels = reader.textMap(get(map, "labels"), `${path}.labels`);
    this.#sources.set(name, { name, labels, at: keyAt, path, origin });
    return name;
  }

  #readSource(
    source: (typeof SOURCE_KEYS)[number],
    map: MapNode | undefined,
    path: string,
    keyAt: SourceLocation,
  ): SecretSource["origin"] | undefined {
    const { reader, environment, directory } = this.#input;
    const node = get(map, source);
    const at = node?.at ?? keyAt;
    if (source === "x-davit") {
      const extension = reader.map(node, `${path}.x-davit`);
      const argv = readCommandLine(reader, get(extension, "command"), `${path}.x-davit.command`);
      if (argv === undefined || argv.length === 0)
        return reader.reportProblem(at, `${path}.x-davit`, "needs 'command', whose output is the secret's value");
      return { kind: "command", argv, directory };
    }
    const text = reader.text(node, `${path}.${source}`);
    if (text === undefined) return undefined;
    if (source === "environment") {
      const value = environment[text];
      if (value === undefined) return reader.reportProblem(at, `${path}.environment`, `variable ${text} is not set`);
      return this.#validatedValue(at, `${path}.environment`, `variable ${text}`, new TextEncoder().encode(value));
    }
    const file = readLocalFile(this.#input, at, `${path}.file`, text);
    if (file === undefined) return undefined;
    const decrypter = detectDecrypter(file.bytes);
    if (decrypter !== undefined)
      return { kind: "encrypted", tool: decrypter, file: absolutePath(text, directory, environment["HOME"]) };
    return this.#validatedValue(at, `${path}.file`, `'${text}'`, file.bytes);
  }

  #validatedValue(
    at: SourceLocation,
    path: string,
    sourceDescription: string,
    bytes: Uint8Array,
  ): SecretSource["origin"] | undefined {
    const problem = secretValueProblem(bytes);
    return problem === undefined
      ? { kind: "value", bytes }
      : this.#input.reader.reportProblem(at, path, `${sourceDescription} ${problem}`);
  }
}

const AGE_HEADERS = ["age-encryption.org/v1\n", "-----BEGIN AGE ENCRYPTED FILE-----"];
/** Markers of a SOPS file: an encrypted value, and a metadata section whose syntax depends on the file format. */
const SOPS_VALUE = "ENC[AES256_GCM,data:";
const SOPS_METADATA = /^sops:|^sops_version=|^\[sops\]|"sops": ?\{/m;

/**
 * Returns the program that decrypts the file, `age` or `sops`. Returns undefined if the file was not encrypted with
 * either.
 */
export function detectDecrypter(bytes: Uint8Array): Decrypter | undefined {
  const text = Buffer.from(bytes).toString("latin1");
  if (AGE_HEADERS.some((header) => text.startsWith(header))) return "age";
  return text.includes(SOPS_VALUE) && SOPS_METADATA.test(text) ? "sops" : undefined;
}

/** Returns a secret with its value, as the API takes it. */
export function toStackSecret(
  { name, labels }: SecretSource,
  value: Uint8Array,
): NonNullable<StackSpec["secrets"]>[number] {
  return { name, ...(Object.keys(labels).length === 0 ? {} : { labels }), data: Buffer.from(value).toString("base64") };
}
