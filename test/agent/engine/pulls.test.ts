// Tests image pulls: the registry login that is sent to the engine, and how pull errors are classified. The error texts
// come from Docker's source (20.10 to 29) and from registries.

import { afterEach, describe, expect, test } from "vitest";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { classifyPullError } from "#workers/agent/engine/pull-errors.ts";
import { createProgressCheck } from "#workers/agent/engine/streams.ts";
import { type SocketEngine, startSocketEngine } from "./socket-engine.ts";

let engine: SocketEngine | undefined;

afterEach(async () => {
  await engine?.stop();
  engine = undefined;
});

/** Decodes the login header as Docker does: it must be padded base64url. Returns undefined otherwise. */
function readAsDocker(header: string): unknown {
  return /^(?:[\w-]{4})*(?:[\w-]{2}==|[\w-]{3}=)?$/.test(header)
    ? JSON.parse(Buffer.from(header, "base64url").toString())
    : undefined;
}

describe("the registry login", () => {
  test.each(["p", "pw", "pw3", "pass", "pässword/+?"])(
    "a registry login with the password %s reaches Docker intact",
    async (password) => {
      const headers: string[] = [];
      engine = await startSocketEngine((request) => {
        headers.push(request.headers.get("x-registry-auth") ?? "");
        return new Response('{"status":"Pull complete"}\n');
      });
      const docker = new DockerEngine(engine.socketPath);
      await docker.pullImage("registry.lab:5000/web:v1", { username: "ci", password }, () => {});
      expect(headers.map(readAsDocker)).toEqual([{ username: "ci", password, serveraddress: "registry.lab:5000" }]);
    },
  );

  test("a Docker Hub login uses the server address that the engine expects", async () => {
    const headers: string[] = [];
    engine = await startSocketEngine((request) => {
      headers.push(request.headers.get("x-registry-auth") ?? "");
      return new Response("");
    });
    const docker = new DockerEngine(engine.socketPath);
    await docker.pullImage("index.docker.io/shop/web", { username: "ci", password: "pw" }, () => {});
    expect(headers.map(readAsDocker)).toMatchObject([{ serveraddress: "https://index.docker.io/v1/" }]);
  });
});

test("an error in the middle of a pull is reported, in Docker's older and newer format", async () => {
  const said = "error from registry: denied";
  for (const line of [{ error: said }, { errorDetail: { message: said } }, { error: said, errorDetail: {} }]) {
    engine = await startSocketEngine(() => new Response(`{"status":"Pulling from web"}\n${JSON.stringify(line)}\n`));
    const pull = new DockerEngine(engine.socketPath).pullImage("web:v1", undefined, () => {});
    await expect(pull).rejects.toMatchObject({ kind: "registry_denied", message: `pull image web:v1: ${said}` });
    await engine.stop();
    engine = undefined;
  }
});

test("a pull reports the sum of its layers' downloads, and does not count their extraction", async () => {
  const lines = [
    { status: "Pulling fs layer", id: "a", progressDetail: {} },
    { status: "Downloading", id: "a", progressDetail: { current: 10, total: 50 } },
    { status: "Downloading", id: "b", progressDetail: { current: 5, total: 5 } },
    { status: "Extracting", id: "b", progressDetail: { current: 2, total: 5 } },
    { status: "Downloading", id: "a", progressDetail: { current: 50, total: 50 } },
  ];
  engine = await startSocketEngine(() => new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join("")));
  const reports: number[] = [];
  await new DockerEngine(engine.socketPath).pullImage("web:v1", undefined, (p) => reports.push(p.receivedBytes));
  expect(reports).toEqual([10, 15, 55]);
});

test.each([
  [401, "registry_denied"],
  [403, "registry_denied"],
  [429, "registry_unreachable"],
  [500, "failed"],
])(
  "a pull that the engine answers with status %i counts as %s, if the registry's words are unknown",
  async (status, kind) => {
    engine = await startSocketEngine(() => Response.json({ message: "error from registry: no" }, { status }));
    const pull = new DockerEngine(engine.socketPath).pullImage("web:v1", undefined, () => {});
    await expect(pull).rejects.toMatchObject({ kind });
  },
);

test("a repeated line of a pull is no progress, unless a layer is being extracted", () => {
  const isProgress = createProgressCheck();
  const report = (id: string, status: string, current?: number) =>
    isProgress({ id, status, progressDetail: { current } });
  expect([report("a", "Downloading", 1), report("b", "Waiting")]).toEqual([true, true]);
  expect([report("a", "Downloading", 1), report("b", "Waiting")]).toEqual([false, false]);
  expect([report("a", "Downloading", 2), report("a", "Extracting"), report("a", "Extracting")]).toEqual([
    true,
    true,
    true,
  ]);
});

describe("pull errors", () => {
  test.each([
    // the registry requires a login, or hides that it does not have the image
    ["registry_denied", "pull access denied for web, repository does not exist or may require 'docker login'"],
    [
      "registry_denied",
      "pull access denied for web, repository does not exist or may require 'docker login': denied: requested access to the resource is denied",
    ],
    ["registry_denied", "Get https://registry.lab/v2/: unauthorized: authentication required"],
    ["registry_denied", "Get https://registry.lab/v2/web/manifests/v1: no basic auth credentials"],
    ["registry_denied", "error from registry: requested access to the resource is denied"],
    ["registry_denied", "error from registry: denied"],
    [
      "registry_denied",
      "unexpected status from HEAD request to https://registry.lab/v2/web/manifests/v1: 403 Forbidden",
    ],
    ["registry_denied", "error from registry: access forbidden"],
    ["registry_denied", "error from registry: Your authorization token has expired. Reauthenticate and try again."],
    // the registry has no such image
    ["image_not_found", "manifest for web:v9 not found: manifest unknown: manifest unknown"],
    ["image_not_found", "repository registry.lab/web not found: name unknown: repository name not known to registry"],
    ["image_not_found", 'failed to resolve reference "docker.io/library/web:v9": docker.io/library/web:v9: not found'],
    // the registry has the image only for other architectures
    ["wrong_platform", "no matching manifest for linux/arm64/v8 in the manifest list entries"],
    ["wrong_platform", "no match for platform in manifest: not found"],
    // the registry is temporarily unavailable
    ["registry_unreachable", "Get https://10.0.0.1:5000/v2/: dial tcp 10.0.0.1:5000: connect: no route to host"],
    ["registry_unreachable", 'Get "https://registry.lab/v2/": net/http: TLS handshake timeout'],
    ["registry_unreachable", 'Get "https://registry.lab/v2/": EOF'],
    [
      "registry_unreachable",
      'Get "https://registry.lab/v2/": read tcp 10.0.0.2:41000->10.0.0.1:443: connection reset by peer',
    ],
    ["registry_unreachable", "toomanyrequests: You have reached your unauthenticated pull rate limit."],
    ["registry_unreachable", "error from registry: too many requests"],
    ["registry_unreachable", "received unexpected HTTP status: 503 Service Unavailable"],
    [
      "registry_unreachable",
      "unexpected status from GET request to https://registry.lab/v2/web/manifests/v1: 502 Bad Gateway",
    ],
    ["registry_unreachable", "error parsing HTTP 429 response body: invalid character '<': \"<html>\""],
    // something is wrong on this host
    ["failed", "failed to register layer: write /usr/bin/web: no space left on device"],
    ["failed", "failed to register layer: mkdir /usr/bin: permission denied"],
  ])("a failed image pull is classified as %s when Docker reports: %s", (fault, message) => {
    expect(classifyPullError(message)).toBe(fault);
  });
});

test("the copy of an image from another node is found and removed under the image's reference", async () => {
  const reference = `app:1@sha256:${"a".repeat(64)}`;
  const copyName = `copy.davit.invalid/app:1-${"a".repeat(32)}`;
  let hasCopy = true;
  engine = await startSocketEngine(({ url, method }) => {
    if (!hasCopy || !url.includes(copyName)) return Response.json({ message: "No such image" }, { status: 404 });
    hasCopy = method !== "DELETE";
    return Response.json({ Id: "sha256:copy", RepoTags: [copyName] });
  });
  const docker = new DockerEngine(engine.socketPath);
  expect((await docker.inspectImage(reference))?.id).toBe("sha256:copy");
  expect(await docker.inspectImage("app:1")).toBeUndefined();
  await docker.removeImage(reference);
  expect(await docker.inspectImage(reference)).toBeUndefined();
});
