// Puts a password in front of the lab's registry, and refuses others in GitLab's words. It can also stop in mid-layer.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../lab.ts";

const PORT = 5_001;
/** Of a larger file in the repository `stalled`, only this much is sent. */
const STALL_AFTER_BYTES = 2_000_000;

export type PrivateRegistry = { readonly host: string; password: string; readonly stop: () => Promise<void> };

/** Starts the registry for the user `ci`, and makes these hosts trust it. */
export async function startPrivateRegistry(lab: Lab, hosts: readonly string[]): Promise<PrivateRegistry> {
  const pathOf = (name: string): string => join(lab.directory, "registry", name);
  const host = `${lab.gateway}:${PORT}`;
  const registry: PrivateRegistry = { host, password: "first", stop: () => server.stop(true) };
  const server = Bun.serve({
    hostname: lab.gateway,
    port: PORT,
    idleTimeout: 0,
    tls: { cert: readFileSync(pathOf("tls.crt")), key: readFileSync(pathOf("tls.key")) },
    fetch: async ({ url, method, headers }): Promise<Response> => {
      const { pathname } = new URL(url);
      const authorization = headers.get("authorization");
      if (pathname === "/token")
        return authorization === `Basic ${btoa(`ci:${registry.password}`)}`
          ? Response.json({ token: registry.password })
          : Response.json(
              { errors: [{ code: "DENIED", message: "access forbidden" }] },
              { status: method === "GET" ? 403 : 404 },
            );
      const challenge = { "www-authenticate": `Bearer realm="https://${host}/token",service="lab"` };
      if (authorization !== `Bearer ${registry.password}`)
        return new Response(null, { status: 401, headers: challenge });
      const tls = { ca: readFileSync(pathOf("ca.crt")) };
      const accept = headers.get("accept") ?? "*/*";
      const answer = await fetch(`https://${lab.registry}${pathname}`, { method, headers: { accept }, tls });
      const bytes = await answer.bytes();
      if (!pathname.startsWith("/v2/stalled/") || bytes.length < STALL_AFTER_BYTES)
        return new Response(method === "HEAD" ? null : bytes, { status: answer.status, headers: answer.headers });
      return new Response(new ReadableStream({ start: (body) => body.enqueue(bytes.slice(0, STALL_AFTER_BYTES)) }));
    },
  });
  for (const name of hosts) await lab.copy(pathOf("ca.crt"), name, `/etc/docker/certs.d/${host}/ca.crt`);
  // The containerd store checks a token server only against the system's certificates, which Docker reads once.
  for (const name of hosts) await lab.copy(pathOf("ca.crt"), name, "/etc/ssl/certs/lab.pem");
  return registry;
}
