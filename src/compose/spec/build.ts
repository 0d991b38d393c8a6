// Reads the `build` key of a service into a build request for the user's local Docker engine. Nodes never build images;
// they only receive finished images. Pure.

import { builtImageName } from "#core/model/services/image.ts";
import type { Environment } from "../tree/interpolate.ts";
import { type ComposeNode, get, type MapNode, textNode, nonNull } from "../tree/node.ts";
import { absolutePath, isRemote } from "../tree/paths.ts";
import { readExtraHosts } from "../values/fields.ts";
import type { ComposeReader } from "../values/reader.ts";

/** A secret for `RUN --mount=type=secret`. It is checked only when the image is built, so `value` may be missing. */
type BuildSecret =
  | { readonly id: string; readonly file: string }
  | { readonly id: string; readonly variable: string; readonly value: string | undefined };

/** One image to build and push. */
export type BuildSpec = {
  /** The name of the service in the Compose file. */
  readonly service: string;
  readonly image: string;
  /** An absolute path or the URL of a git repository. */
  readonly context: string;
  /** Relative to the context, unless absolute. */
  readonly dockerfile?: string;
  readonly dockerfileInline?: string;
  readonly args: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  readonly extraHosts: readonly string[];
  readonly cacheFrom: readonly string[];
  /** Additional names for the image. */
  readonly tags: readonly string[];
  readonly secrets: readonly BuildSecret[];
  /** The values for `docker build --ssh`: "default", or "ID=PATH". */
  readonly ssh: readonly string[];
  readonly target?: string;
  readonly network?: string;
  readonly platform?: string;
  readonly shmSizeBytes?: number;
  readonly noCache: boolean;
  readonly pull: boolean;
};

const BUILD_KEY_PATTERN = "services.*.build";

export type BuildReaderInput = {
  readonly reader: ComposeReader;
  readonly directory: string;
  readonly environment: Environment;
  /** The top-level `secrets`. */
  readonly declaredSecrets: ComposeNode | undefined;
};

/** Returns undefined if the service has no `build` key or its value is invalid. */
export function readBuild(
  input: BuildReaderInput,
  stack: string,
  name: string,
  service: MapNode,
): BuildSpec | undefined {
  const { reader } = input;
  const path = `services.${name}.build`;
  const node = nonNull(get(service, "build"));
  if (node === undefined) return undefined;
  const image = reader.text(get(service, "image"), `services.${name}.image`) ?? builtImageName(`${stack}_${name}`);
  const map = node.kind === "scalar" ? expandShortSyntax(node) : reader.section(node, path, BUILD_KEY_PATTERN);
  if (map === undefined) return undefined;
  const platform = reader.text(get(service, "platform"), `services.${name}.platform`) ?? "";
  const extraHosts = nonNull(get(map, "extra_hosts"));
  return {
    service: name,
    image,
    context: readBuildContext(input, map, path, node),
    args: readArgs(input, get(map, "args"), `${path}.args`),
    labels: reader.textMap(get(map, "labels"), `${path}.labels`),
    extraHosts: (extraHosts && readExtraHosts(reader, extraHosts, `${path}.extra_hosts`)) ?? [],
    cacheFrom: reader.textList(get(map, "cache_from"), `${path}.cache_from`),
    tags: reader.textList(get(map, "tags"), `${path}.tags`),
    noCache: reader.bool(get(map, "no_cache"), `${path}.no_cache`) ?? false,
    pull: reader.bool(get(map, "pull"), `${path}.pull`) ?? false,
    secrets: reader
      .list(get(map, "secrets"), `${path}.secrets`)
      .flatMap((item, index) => readSecret(input, item, `${path}.secrets[${index}]`) ?? []),
    ssh: [...reader.pairs(get(map, "ssh"), `${path}.ssh`)].map(([id, key]) =>
      key === null || key === "" ? id : `${id}=${absolutePath(key, input.directory, input.environment["HOME"])}`,
    ),
    ...(platform === "" ? {} : { platform }),
    ...readOptionalFields(reader, map, path),
  };
}

function readSecret(input: BuildReaderInput, item: ComposeNode, path: string): BuildSecret | undefined {
  const { reader, directory, environment, declaredSecrets } = input;
  const map = item.kind === "map" ? reader.section(item, path, `${BUILD_KEY_PATTERN}.secrets`) : undefined;
  const source = reader.text(map === undefined ? item : get(map, "source"), path);
  if (source === undefined) return reader.reportProblem(item.at, path, "needs source, the name of a secret");
  const declared = declaredSecrets?.kind === "map" ? get(declaredSecrets, source) : undefined;
  if (declared?.kind !== "map")
    return reader.reportProblem(item.at, path, `secret '${source}' is not declared under secrets: at the top level`);
  const id = reader.text(get(map, "target"), `${path}.target`) ?? source;
  const file = reader.text(get(declared, "file"), `secrets.${source}.file`);
  if (file !== undefined) return { id, file: absolutePath(file, directory, environment["HOME"]) };
  const variable = reader.text(get(declared, "environment"), `secrets.${source}.environment`);
  if (variable !== undefined) return { id, variable, value: environment[variable] };
  return reader.reportProblem(
    item.at,
    path,
    `a build can use secret '${source}' only if the secret sets 'file' or 'environment'`,
  );
}

function expandShortSyntax(node: ComposeNode): MapNode {
  return { kind: "map", at: node.at, entries: new Map([["context", { keyAt: node.at, node }]]) };
}

function readBuildContext(
  { reader, directory, environment }: BuildReaderInput,
  map: MapNode,
  path: string,
  buildNode: ComposeNode,
): string {
  const context = reader.text(get(map, "context") ?? textNode(".", buildNode.at), `${path}.context`) ?? ".";
  return isRemote(context) ? context : absolutePath(context, directory, environment["HOME"]);
}

/** A build argument without a value takes its value from the environment of the `davit` command. */
function readArgs(
  { reader, environment }: BuildReaderInput,
  node: ComposeNode | undefined,
  path: string,
): Readonly<Record<string, string>> {
  const args: Record<string, string> = {};
  for (const [name, value] of reader.pairs(node, path)) {
    const resolved = value ?? environment[name];
    if (resolved !== undefined) args[name] = resolved;
  }
  return args;
}

type OptionalFields = Pick<
  BuildSpec,
  "dockerfile" | "dockerfileInline" | "target" | "network" | "platform" | "shmSizeBytes"
>;

function readOptionalFields(reader: ComposeReader, map: MapNode, path: string): OptionalFields {
  const text = (key: string): string | undefined => reader.text(get(map, key), `${path}.${key}`);
  const platforms = reader.textList(get(map, "platforms"), `${path}.platforms`);
  if (platforms.length > 1)
    reader.reportProblem(
      map.at,
      `${path}.platforms`,
      "lists several platforms: build and push a multi-platform image with docker buildx",
    );
  if (text("dockerfile") !== undefined && text("dockerfile_inline") !== undefined)
    reader.reportProblem(map.at, path, "needs either dockerfile or dockerfile_inline, not both");
  const options: { readonly [Key in keyof OptionalFields]: OptionalFields[Key] | undefined } = {
    dockerfile: text("dockerfile"),
    dockerfileInline: text("dockerfile_inline"),
    target: text("target"),
    network: text("network"),
    platform: platforms[0],
    shmSizeBytes: reader.bytes(get(map, "shm_size"), `${path}.shm_size`),
  };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}
