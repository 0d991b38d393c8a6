// Imitates the part of Hetzner Cloud's API that hcloud needs to assign one floating IP, which has the name `web`.

import { Hono } from "hono";
import { bearerAuth } from "hono/bearer-auth";

export type HetznerApi = {
  readonly url: string;
  /** The name of the server in each assignment so far. */
  readonly assignments: string[];
  readonly stop: () => Promise<void>;
};

export function startHetznerApi(hostname: string, token: string, names: readonly string[]): HetznerApi {
  const assignments: string[] = [];
  const servers = names.map((name, at) => ({ name, id: 100 + at }));
  const action = { id: 1, status: "success", progress: 100 };
  const app = new Hono()
    .use(bearerAuth({ token }))
    .get("/servers", (c) => c.json({ servers: servers.filter(({ name }) => name === c.req.query("name")) }))
    .get("/servers/:id", (c) => c.json({ server: servers.find(({ id }) => `${id}` === c.req.param("id")) }))
    .get("/floating_ips", (c) => {
      const server = servers.find(({ name }) => name === assignments.at(-1))?.id ?? null;
      const all = [{ id: 7, name: "web", type: "ipv4", ip: "192.0.2.7", server }];
      return c.json({ floating_ips: all.filter(({ name }) => name === c.req.query("name")) });
    })
    .post("/floating_ips/7/actions/assign", async (c) => {
      const { server } = await c.req.json<{ server: number }>();
      assignments.push(servers.find(({ id }) => id === server)?.name ?? "unknown");
      return c.json({ action }, 201);
    })
    .get("/actions", (c) => c.json({ actions: [action] }))
    .get("/actions/1", (c) => c.json({ action }));
  const listener = Bun.serve({ hostname, port: 0, fetch: app.fetch });
  return { url: listener.url.origin, assignments, stop: () => listener.stop(true) };
}
