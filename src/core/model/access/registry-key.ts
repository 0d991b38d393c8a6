// Derives the key under which a registry's login is stored and looked up. Pure.

/** The host names of Docker Hub. Image names without a host also refer to it. */
const HUB_NAMES: readonly string[] = ["docker.io", "index.docker.io", "registry-1.docker.io", "hub.docker.com"];

/** Returns the host in lower case, with all names of Docker Hub mapped to "docker.io". */
export function registryKey(host: string): string {
  const key = host.toLowerCase();
  return HUB_NAMES.includes(key) ? "docker.io" : key;
}

/**
 * Returns the name of the image's registry. Registry logins are stored under this name. If the reference has no
 * registry host, the name is `docker.io`, as in the Docker CLI.
 */
export function registryOf(reference: string): string {
  const [first = "", ...rest] = reference.split("/");
  const isHost = rest.length > 0 && (/[.:A-Z]/.test(first) || first === "localhost");
  return isHost ? registryKey(first) : "docker.io";
}
