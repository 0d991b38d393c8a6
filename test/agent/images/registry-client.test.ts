// Tests how a node asks a registry for a digest, against a registry on loopback.

import { expect, onTestFinished, test } from "vitest";
import { repositoryPathOf } from "#workers/agent/engine/image-reference.ts";
import { readDeclaredPaths, resolveDigest, tryLogin } from "#workers/agent/images/registry-client.ts";

const DIGEST = `sha256:${"a".repeat(64)}`;
const SETTINGS = { mirrors: [], insecureHosts: [], noProxy: [] };

function privateRegistry() {
  const manifestMethods = new Set<string>();
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url, method, headers }) => {
      const { pathname, searchParams, origin } = new URL(url);
      if (pathname === "/token")
        return headers.get("authorization") === `Basic ${btoa("me:secret")}`
          ? Response.json({ token: searchParams.get("scope") })
          : new Response(null, { status: 401 });
      manifestMethods.add(method);
      const challenge = { "www-authenticate": `Bearer realm="${origin}/token",service="test"` };
      if (headers.get("authorization") !== "Bearer repository:team/web:pull")
        return new Response(null, { status: 401, headers: challenge });
      const isFound =
        pathname === "/v2/team/web/manifests/1" && headers.get("accept")?.includes("image.index") === true;
      return new Response(null, isFound ? { headers: { "docker-content-digest": DIGEST } } : { status: 404 });
    },
  });
  onTestFinished(() => server.stop(true));
  return { repository: `127.0.0.1:${server.port}/team/web`, manifestMethods };
}

test("a node gets a registry token with the stored login, and reads an image's digest using only HEAD requests", async () => {
  const { repository, manifestMethods } = privateRegistry();
  const login = { username: "me", password: "secret" };
  expect(await resolveDigest(`${repository}:1`, login, SETTINGS)).toEqual({ digest: DIGEST });
  expect(await resolveDigest(`${repository}:2`, login, SETTINGS)).toEqual({
    reason: expect.stringContaining("no such image"),
    isUnknown: true,
  });
  expect(await resolveDigest(`${repository}:1`, undefined, SETTINGS)).toEqual({
    reason: expect.stringContaining("davit registry login"),
  });
  expect([...manifestMethods]).toEqual(["HEAD"]);
});

test("a node reads where an image declares its data from the registry's index, manifest and configuration", async () => {
  const parts = {
    "manifests/18": {
      manifests: [
        { digest: "attestation", platform: { os: "unknown" } },
        { digest: "amd64", platform: { os: "linux" } },
      ],
    },
    "manifests/amd64": { config: { digest: "config" } },
    "blobs/config": { config: { Volumes: { "/var/lib/postgresql/": {} } } },
  };
  const routes = Object.fromEntries(
    Object.entries(parts).map(([part, json]) => [`/v2/db/${part}`, Response.json(json)]),
  );
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    routes,
    fetch: () => new Response(null, { status: 404 }),
  });
  const pathsOf = (reference: string) => readDeclaredPaths(`${server.url.host}/db${reference}`, undefined, SETTINGS);
  expect(await Promise.all([":18", ":amd64", ":19"].map(pathsOf))).toEqual([
    ["/var/lib/postgresql"],
    ["/var/lib/postgresql"],
    [],
  ]);
});

test("the path of an official image on Docker Hub starts with library", () => {
  expect(
    ["nginx:1", "docker.io/nginx", "team/web", "localhost/web", "a.test:5000/web:1"].map(repositoryPathOf),
  ).toEqual(["library/nginx", "library/nginx", "team/web", "web", "web"]);
});

test.each([
  ["Basic", 403, "refused"],
  ["Bearer", 401, "refused"],
  ["Bearer", 429, "unknown"],
  ["Bearer", 503, "unknown"],
])("with %s authentication, a login that gets status %i counts as %s", async (scheme, status, kind) => {
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url, headers }) => {
      const given = headers.get("authorization");
      const challenge = { "www-authenticate": `${scheme} realm="${new URL("/token", url).href}"` };
      if (given === null) return new Response(null, { status: 401, headers: challenge });
      return [`Basic ${btoa("me:secret")}`, "Bearer t"].includes(given)
        ? Response.json({ token: "t" })
        : new Response(null, { status });
    },
  });
  const check = (password: string) => tryLogin(server.url.host, { username: "me", password }, SETTINGS);
  expect([await check("secret"), await check("other")]).toMatchObject([{ kind: "accepted" }, { kind }]);
});

test.each([200, 403])(
  "a registry that answers everybody with status %i tells nothing about a login",
  async (status) => {
    using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(null, { status }) });
    expect(await tryLogin(server.url.host, { username: "me", password: "x" }, SETTINGS)).toMatchObject({
      kind: "unknown",
    });
  },
);
