// Answers requests of the Docker Engine API for Swarm by calling davit's own API with the user's rights. This file
// finds the handler, refuses what davit does not serve, and turns errors into Docker's format.

import { type Danger, DavitError, type ErrorCode, reasonOf } from "#core/base/errors.ts";
import { ClusterReader } from "./cluster-reader.ts";
import { EVENT_HANDLERS } from "./events.ts";
import { parseJson } from "./filters.ts";
import type { DockerApiOptions, Handlers } from "./handler.ts";
import { LOG_HANDLERS } from "./logs.ts";
import { NETWORK_HANDLERS } from "./networks.ts";
import { NODE_HANDLERS } from "./nodes.ts";
import { SECRET_AND_CONFIG_HANDLERS } from "./secrets-and-configs.ts";
import { SERVICE_HANDLERS } from "./services.ts";
import { invalidField } from "./shapes.ts";
import { API_VERSION, SYSTEM_HANDLERS } from "./system.ts";
import { TASK_HANDLERS } from "./tasks.ts";

const HANDLERS: Handlers = {
  ...SYSTEM_HANDLERS,
  ...SERVICE_HANDLERS,
  ...TASK_HANDLERS,
  ...LOG_HANDLERS,
  ...NODE_HANDLERS,
  ...NETWORK_HANDLERS,
  ...SECRET_AND_CONFIG_HANDLERS,
  ...EVENT_HANDLERS,
};

/** The largest valid body is a config in base64. */
const MAX_BODY_BYTES = 2 * 1_048_576;
/** Only clients of API 1.46 or later get the newer fields of a service, such as `OomScoreAdj` and `Subpath`. */
const FIRST_MINOR_VERSION_WITH_NEW_FIELDS = 46;
/** A message lists at most this many problems of a specification. */
const MAX_DETAILS = 20;

const CONTAINER_HINT =
  "use `davit ps`, `davit exec`, `davit run`, `davit logs` or `davit cp`, or run docker on the node";
const IMAGE_HINT =
  "build with your own Docker. Then push to a registry, or use `davit image push` or `davit deploy --build`";

/** Hints for the routes that davit does not serve, by the first segment of the request's path. */
const HINTS: ReadonlyMap<string, string> = new Map([
  ["containers", CONTAINER_HINT],
  ["exec", CONTAINER_HINT],
  ["commit", IMAGE_HINT],
  ["images", IMAGE_HINT],
  ["build", IMAGE_HINT],
  ["session", IMAGE_HINT],
  ["grpc", IMAGE_HINT],
  ["auth", "save the cluster's login with `davit registry login`"],
  ["volumes", "use `davit volume`"],
  ["plugins", "install plugins on each node with its own Docker"],
  ["system", "use `davit status`, `davit top` or `davit volume ls`"],
  ["swarm", "use `davit up`, `davit node add`, `davit node rm` and `davit standby add`. A cluster needs no join token"],
  ["networks", "change a service's networks with docker service update, and remove networks by name"],
]);

const STATUS_BY_CODE: Readonly<Partial<Record<ErrorCode, number>>> = {
  invalid_input: 400,
  ambiguous: 400,
  too_large: 400,
  not_supported: 400,
  not_yet: 400,
  unauthenticated: 401,
  forbidden: 403,
  not_found: 404,
  already_exists: 409,
  conflict: 409,
  in_use: 409,
  out_of_sequence: 409,
  too_many: 429,
  unavailable: 503,
  timeout: 503,
};

export function createDockerApi(options: DockerApiOptions): (request: Request) => Promise<Response> {
  const cluster = new ClusterReader(options.client, options);
  return async (request) => {
    const response = await answer(request, options, cluster).catch((error: unknown) => errorResponse(error, request));
    // With a charset in the type, docker 20.10 prints an error as raw JSON.
    if (response.headers.get("content-type")?.startsWith("application/json") === true)
      response.headers.set("content-type", "application/json");
    response.headers.set("api-version", API_VERSION);
    response.headers.set("ostype", "linux");
    response.headers.set("docker-experimental", "false");
    return response;
  };
}

async function answer(request: Request, options: DockerApiOptions, cluster: ClusterReader): Promise<Response> {
  const { method, headers } = request;
  const { pathname, searchParams: query } = new URL(request.url, "http://docker");
  const [, minorVersion, path = ""] = /^(?:\/v1\.(\d+))?(.*?)\/?$/s.exec(pathname) ?? [];
  const [, noun = "", ...rest] = path.split("/");
  // The name of an image can have slashes.
  const [encodedRef = "", ...verb] = noun === "distribution" ? [rest.slice(0, -1).join("/"), ...rest.slice(-1)] : rest;
  const handler =
    HANDLERS[`${method} ${path}`] ??
    (encodedRef === "" ? undefined : HANDLERS[[`${method} `, noun, "{ref}", ...verb].join("/")]);
  if (handler === undefined) return refusal(method, path, noun);
  return await handler({
    ...options,
    cluster,
    ref: decodeRef(encodedRef),
    query,
    headers,
    knowsNewFields: Number(minorVersion ?? Infinity) >= FIRST_MINOR_VERSION_WITH_NEW_FIELDS,
    readBody: () => readBody(request),
  });
}

function decodeRef(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    throw invalidField("the path", "is not correctly encoded");
  }
}

async function readBody({ body }: Request): Promise<unknown> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  // The rest of a large body is read too, because the client reads the response only after it has sent the whole body.
  for await (const chunk of body ?? []) {
    sizeBytes += chunk.length;
    if (sizeBytes <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  if (sizeBytes > MAX_BODY_BYTES) throw invalidField("", `is larger than ${MAX_BODY_BYTES / 1_048_576} MiB`);
  return parseJson(Buffer.concat(chunks).toString(), "");
}

/**
 * Builds the response for a route that davit does not serve. The status is 400, because after a 404 the docker CLI
 * hides the message or starts to pull an image. Only lookups of one object get 404: `docker inspect NAME` tries each
 * kind of object in turn, and continues only after a 404.
 */
function refusal(method: string, path: string, noun: string): Response {
  const hint = HINTS.get(noun) ?? "`davit help docker-cli` lists what works";
  const isLookup = method === "GET" && /^\/((containers|images|plugins)\/.+\/json|volumes\/[^/]+)$/.test(path);
  const message = `davit does not serve ${method} ${path.slice(0, 200)}\nhint: ${hint}`;
  return Response.json({ message }, { status: isLookup ? 404 : 400 });
}

/** Matches the refusals that a token for one stack gets if an object lacks that stack's label or prefix. */
const LACKS_STACK = /names no stack|secrets that stacks share|is not the stack's own/;
const STACK_LABEL_HINT =
  "hint: the objects of your stack need a name like STACK_NAME and --label com.docker.stack.namespace=STACK. A new volume needs it as volume-label in --mount";

/** The davit commands that can agree to the dangers of a request, by its method and path. */
const CONSENTING_COMMANDS: readonly (readonly [RegExp, string])[] = [
  [/^DELETE .*\/services\//, "`davit service rm --yes NAME`, or `davit stack rm NAME` for a whole stack"],
  [/^DELETE .*\/nodes\//, "`davit node rm --yes NAME`"],
  [/^POST .*\/nodes\//, "`davit node drain --yes NAME`"],
  [/[?&]rollback=previous/, "`davit service rollback --yes NAME`"],
  [/\/services\/[^/]+\/update/, "`davit deploy`, `davit scale` or `davit service update`, with --yes"],
];

function consentHint(dangers: readonly Danger[], { method, url }: Request): string {
  const [, command = "`davit deploy --yes`"] =
    CONSENTING_COMMANDS.find(([rule]) => rule.test(`${method} ${url}`)) ?? [];
  const remedies = [...new Set(dangers.map(({ hint }) => hint))].join("\nhint: ");
  return `${remedies}\nhint: the docker command cannot agree to a danger. To go on anyway, use ${command}`;
}

function errorResponse(error: unknown, request: Request): Response {
  if (!(error instanceof DavitError)) return Response.json({ message: reasonOf(error) }, { status: 500 });
  const { code, details, dangers } = error;
  const hint = dangers.length === 0 ? error.hint : consentHint(dangers, request);
  const lines = [
    // Scripts and Ansible repeat an update if the error has Swarm's wording.
    code === "out_of_sequence" ? `update out of sequence: ${error.message}` : error.message,
    ...details
      .filter(({ message }) => !error.message.includes(message))
      .slice(0, MAX_DETAILS)
      .map(({ where, message }) => `  ${where === undefined ? "" : `${where}: `}${message}`),
    ...(hint === undefined ? [] : [`hint: ${hint}`]),
    ...(code === "forbidden" && LACKS_STACK.test([error.message, ...details.map((one) => one.message)].join())
      ? [STACK_LABEL_HINT]
      : []),
  ];
  return Response.json({ message: lines.join("\n") }, { status: STATUS_BY_CODE[code] ?? 500 });
}
