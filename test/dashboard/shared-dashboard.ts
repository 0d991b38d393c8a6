// Runs the coordinator's dashboard server beside a test API. A listener on loopback stands in for a node's ingress, and
// passes its connections through a real tunnel.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { dirname } from "node:path";
import { createServer as createTlsServer } from "node:tls";
import { onTestFinished } from "vitest";
import { startDashboardServer } from "#coordinator/dashboard/server.ts";
import { Tunnel } from "#core/protocol/tunnel.ts";
import { createHasher } from "#system/hasher.ts";
import { pemFor } from "#test/agent/network/ingress/controller-fixture.ts";
import type { Serving } from "#test/api/serving.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

export const DASHBOARD_HOST = "davit.test";

export type SharedDashboard = {
  readonly port: number;
  /** Runs the server's timers. */
  readonly clock: FakeClock;
  /** Replaces the server with a new one, which knows only the stored state. `whileDown` runs in between. */
  readonly restart: (whileDown?: () => Promise<void>) => Promise<void>;
};

/** Returns both ends of a TCP connection on loopback. */
export async function socketPair(): Promise<readonly [Socket, Socket]> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const near = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [far] = (await once(server, "connection")) as [Socket];
  server.close();
  onTestFinished(() => void near.destroy());
  return [near, far];
}

/** Enables the dashboard at DASHBOARD_HOST. */
export async function shareDashboard(serving: Serving, protocol: "http" | "https"): Promise<SharedDashboard> {
  await serving.client("PUT /v1/dashboard", { body: { host: DASHBOARD_HOST } });
  const clock = new FakeClock();
  const dataDir = dirname(serving.socketPath);
  const input = { ...serving, dataDir, clock, hasher: createHasher() };
  let server = await startDashboardServer(input);
  const [agentEnd, coordinatorEnd] = await socketPair();
  const [agentTunnel, coordinatorTunnel] = [new Tunnel(agentEnd), new Tunnel(coordinatorEnd, () => server.connect())];
  const forward = (socket: Socket): void => agentTunnel.forward(socket);
  const pem = pemFor(DASHBOARD_HOST);
  const ingress = protocol === "https" ? createTlsServer({ cert: pem, key: pem }, forward) : createServer(forward);
  await once(ingress.listen(0, "127.0.0.1"), "listening");
  onTestFinished(async () => {
    ingress.close();
    coordinatorTunnel.close();
    await server.stop();
  });
  return {
    port: (ingress.address() as AddressInfo).port,
    clock,
    restart: async (whileDown) => {
      await server.stop();
      await whileDown?.();
      server = await startDashboardServer(input);
    },
  };
}
