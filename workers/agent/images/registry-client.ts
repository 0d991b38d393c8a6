// Asks a registry for the digest of a tag, with a HEAD request. Docker's own endpoint for this downloads the manifest,
// which counts against Docker Hub's pull limit. The client uses the engine's mirrors, proxy and certificates.
// It also tries logins, and reads where an image declares its data.

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { registryOf } from "#core/model/access/registry-key.ts";
import { DIGEST_PATTERN } from "#core/model/services/image.ts";
import { type LoginCheck, type ResolveImageResponse } from "#core/protocol/image-calls.ts";
import { declaredPathsOf, jsonField } from "#images/config.ts";
import type { RegistryLogin, RegistrySettings } from "#ports/container-engine.ts";
import { repositoryPathOf, splitReference } from "../engine/image-reference.ts";

/** Timeout for a whole lookup. If the registry is down, a deployment can be delayed by this long. */
const LOOKUP_TIMEOUT_MS = 5_000;
const HUB_URL = "https://registry-1.docker.io";
const CERTIFICATES_FOLDER = "/etc/docker/certs.d";
/** The system's CA certificates on Debian and on Fedora. */
const SYSTEM_CA_FILES = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
/**
 * The media types for the `Accept` header. The first two make the registry return the digest of a multi-platform
 * image's index. That digest is valid on every node.
 */
const MANIFEST_TYPES = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.v2+json",
].join(", ");

/** A registry or mirror to ask. The user's login is never sent to a mirror, because it is meant for Docker Hub. */
type Endpoint = { readonly url: string; readonly isInsecure: boolean; readonly isMirror: boolean };
type Failure = Extract<ResolveImageResponse, { readonly reason: string }>;
type Send = (url: URL, method: "HEAD" | "GET", headers: Record<string, string>) => Promise<Response>;

export async function resolveDigest(
  image: string,
  login: RegistryLogin | undefined,
  settings: RegistrySettings,
): Promise<ResolveImageResponse> {
  return await firstAnswer(registryOf(image), settings, async (send, endpoint) => ({
    digest: await requestDigest(send, endpoint, image, login),
  }));
}

/** Returns the paths of an image's VOLUME instructions, or none if the registry does not tell. It reads no layer. */
export async function readDeclaredPaths(
  image: string,
  login: RegistryLogin | undefined,
  settings: RegistrySettings,
): Promise<readonly string[]> {
  const answer = await firstAnswer(registryOf(image), settings, async (send, endpoint) => {
    const read = async (kind: "manifests" | "blobs", reference: unknown): Promise<unknown> => {
      const part = `${kind}/${String(reference)}`;
      return await (await request(send, endpoint, { image, part, method: "GET" }, login)).json();
    };
    const top = await read("manifests", splitReference(image).tag);
    const platforms = jsonField(top, "manifests");
    const forLinux = Array.isArray(platforms) && platforms.find((one) => jsonField(one, "platform", "os") === "linux");
    const manifest = forLinux === false ? top : await read("manifests", jsonField(forLinux, "digest"));
    return { paths: declaredPathsOf(await read("blobs", jsonField(manifest, "config", "digest"))) };
  });
  return "paths" in answer ? answer.paths : [];
}

/** A login counts as refused only if the registry has asked for it, and then answers it with status 401 or 403. */
export async function tryLogin(host: string, login: RegistryLogin, settings: RegistrySettings): Promise<LoginCheck> {
  const answer = await firstAnswer(host, { ...settings, mirrors: [] }, async (send, endpoint): Promise<LoginCheck> => {
    const url = new URL("/v2/", endpoint.url);
    const challenge = await send(url, "GET", {});
    if (challenge.status !== 401)
      return { kind: "unknown", reason: `${host} asks for no login (status ${challenge.status})` };
    const { ok, status } = await answerChallenge(send, endpoint, { challenge, login }, (authorization) =>
      send(url, "GET", { authorization }),
    );
    if (ok) return { kind: "accepted" };
    return {
      kind: status === 401 || status === 403 ? "refused" : "unknown",
      reason: `${host} answered with status ${status}`,
    };
  });
  return "kind" in answer ? answer : { kind: "unknown", ...answer };
}

/** Asks the registry's endpoints in turn. If all fail, returns the reason of the last one. */
async function firstAnswer<Answer>(
  registry: string,
  settings: RegistrySettings,
  ask: (send: Send, endpoint: Endpoint) => Promise<Answer>,
): Promise<Answer | Failure> {
  const signal = AbortSignal.timeout(LOOKUP_TIMEOUT_MS);
  let failure: Failure = { reason: "" };
  for (const endpoint of endpointsOf(registry, settings)) {
    try {
      return await ask(await createSender(endpoint, settings, signal), endpoint);
    } catch (error) {
      const cause = signal.aborted ? `no answer within ${LOOKUP_TIMEOUT_MS / 1_000} s` : describeFailure(error);
      const isUnknown = error instanceof DavitError && error.code === "not_found";
      failure = { reason: `${new URL(endpoint.url).host}: ${cause}`, ...(isUnknown && { isUnknown }) };
    }
  }
  return failure;
}

/**
 * Returns the reason for a failed request. Bun's message for a refused connection is replaced, because it mentions "the
 * computer" and does not say which one.
 */
function describeFailure(error: unknown): string {
  const reason = reasonOf(error);
  return reason.includes("Unable to connect") ? "the node cannot connect to it" : reason;
}

/** Returns the endpoints in the order in which Docker tries them. */
function endpointsOf(registry: string, { mirrors, insecureHosts }: RegistrySettings): readonly Endpoint[] {
  const isInsecure = (host: string): boolean =>
    insecureHosts.includes(host) || /^(localhost|127(\.\d+){3})(:\d+)?$/.test(host);
  if (registry === "docker.io")
    return [
      ...mirrors.map((url) => ({ url, isInsecure: isInsecure(new URL(url).host), isMirror: true })),
      { url: HUB_URL, isInsecure: false, isMirror: false },
    ];
  const schemes = isInsecure(registry) ? ["https", "http"] : ["https"];
  return schemes.map((scheme) => ({
    url: `${scheme}://${registry}`,
    isInsecure: isInsecure(registry),
    isMirror: false,
  }));
}

async function createSender(endpoint: Endpoint, settings: RegistrySettings, signal: AbortSignal): Promise<Send> {
  const folder = join(CERTIFICATES_FOLDER, new URL(endpoint.url).host);
  const names = await readdir(folder).catch(() => []);
  const paths = [
    ...SYSTEM_CA_FILES,
    ...names.filter((name) => name.endsWith(".crt")).map((name) => join(folder, name)),
  ];
  const texts = await Promise.all(paths.map((path) => readFile(path, "utf8").catch(() => "")));
  // Loaded only here, because the module and its certificates take memory that most agents never need.
  const { rootCertificates } = await import("node:tls");
  const ca = [...rootCertificates, ...texts.filter((text) => text !== "")];
  return (url, method, headers) => {
    const bypassesProxy = settings.noProxy.some(
      (suffix) => suffix === "*" || `.${url.hostname}`.endsWith(`.${suffix}`),
    );
    const proxy = settings.proxy === undefined || bypassesProxy ? {} : { proxy: settings.proxy };
    return fetch(url, { method, headers, signal, tls: { ca, rejectUnauthorized: !endpoint.isInsecure }, ...proxy });
  };
}

async function requestDigest(
  send: Send,
  endpoint: Endpoint,
  image: string,
  login: RegistryLogin | undefined,
): Promise<string> {
  const part = `manifests/${splitReference(image).tag}`;
  const { headers } = await request(send, endpoint, { image, part, method: "HEAD" }, login);
  const digest = headers.get("docker-content-digest") ?? "";
  if (!DIGEST_PATTERN.test(digest)) throw new Error("its answer has no SHA-256 digest");
  return digest;
}

/** Requests a manifest or a blob of the image's repository, and rejects unless the registry has it. */
async function request(
  send: Send,
  endpoint: Endpoint,
  { image, part, method }: { readonly image: string; readonly part: string; readonly method: "HEAD" | "GET" },
  given: RegistryLogin | undefined,
): Promise<Response> {
  const [path, login] = [repositoryPathOf(image), endpoint.isMirror ? undefined : given];
  const url = new URL(`/v2/${path}/${part}`, endpoint.url);
  let response = await send(url, method, { accept: MANIFEST_TYPES });
  if (response.status === 401)
    response = await answerChallenge(send, endpoint, { challenge: response, path, login }, (authorization) =>
      send(url, method, { accept: MANIFEST_TYPES, authorization }),
    );
  if (response.status === 404) throw new DavitError("not_found", "it has no such image");
  if (response.status === 401 || response.status === 403)
    throw new Error("access is denied; the image does not exist there, or you must log in with `davit registry login`");
  if (!response.ok) throw new Error(`it answered with status ${response.status}`);
  return response;
}

/**
 * Repeats a request with the authorization that the registry asks for, or returns the refusal of its token server. See
 * https://distribution.github.io/distribution/spec/auth/token/.
 */
async function answerChallenge(
  send: Send,
  { isInsecure }: Endpoint,
  {
    challenge,
    path,
    login,
  }: { readonly challenge: Response; readonly path?: string; readonly login: RegistryLogin | undefined },
  repeat: (authorization: string) => Promise<Response>,
): Promise<Response> {
  const header = challenge.headers.get("www-authenticate") ?? "";
  const basic = login && `Basic ${Buffer.from(`${login.username}:${login.password}`).toString("base64")}`;
  if (!/^bearer /i.test(header)) return basic === undefined ? challenge : await repeat(basic);
  const parameter = (name: string): string => new RegExp(`\\b${name}="([^"]*)"`).exec(header)?.[1] ?? "";
  const url = new URL(parameter("realm"));
  if (url.protocol !== "https:" && !isInsecure) throw new Error(`its token server ${url.host} does not use HTTPS`);
  url.searchParams.set("service", parameter("service"));
  if (path !== undefined) url.searchParams.set("scope", `repository:${path}:pull`);
  const response = await send(url, "GET", basic === undefined ? {} : { authorization: basic });
  if (!response.ok) return response;
  const body = (await response.json()) as { readonly token?: string; readonly access_token?: string };
  return await repeat(`Bearer ${body.token ?? body.access_token}`);
}
