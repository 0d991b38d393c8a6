// Parses image references into repository and tag, and builds the authentication header for Docker's pull
// API.

import { registryOf } from "#core/model/access/registry-key.ts";
import type { RegistryLogin } from "#ports/container-engine.ts";

/**
 * Returns the value of the X-Registry-Auth header. Docker requires padded base64url, and silently pulls without a login
 * if it cannot decode the value. With the containerd image store, Docker sends the login only to the registry in
 * `serveraddress`. For Docker Hub, that must be the legacy address.
 */
export function registryAuthHeader(reference: string, { username, password }: RegistryLogin): string {
  const registry = registryOf(reference);
  const serveraddress = registry === "docker.io" ? "https://index.docker.io/v1/" : registry;
  const text = Buffer.from(JSON.stringify({ username, password, serveraddress })).toString("base64url");
  return text.padEnd(Math.ceil(text.length / 4) * 4, "=");
}

/**
 * Splits a reference into the repository and the tag or digest (default: "latest"). If it has both, the tag is dropped.
 */
export function splitReference(reference: string): { readonly repository: string; readonly tag: string } {
  const atIndex = reference.indexOf("@");
  if (atIndex !== -1) return { ...splitReference(reference.slice(0, atIndex)), tag: reference.slice(atIndex + 1) };
  const colonIndex = reference.lastIndexOf(":");
  return colonIndex > reference.lastIndexOf("/")
    ? { repository: reference.slice(0, colonIndex), tag: reference.slice(colonIndex + 1) }
    : { repository: reference, tag: "latest" };
}

/** Returns the repository's path in its registry, such as "library/nginx" for "nginx:1". */
export function repositoryPathOf(reference: string): string {
  const { repository } = splitReference(reference);
  const path = repository.replace(/^(?:[^/]*[.:A-Z][^/]*|localhost)\//, "");
  return registryOf(reference) === "docker.io" && !path.includes("/") ? `library/${path}` : path;
}
