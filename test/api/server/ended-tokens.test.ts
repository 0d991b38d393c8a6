// Tests that revoking a token, or its expiry, closes the event streams, logs and terminals that it opened, each with
// the reason.

import { PassThrough } from "node:stream";
import { describe, expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { collect, deploy, refusal, serve, until } from "../serving.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web")]);

describe("open streams", () => {
  test("revoking a token closes its event streams, logs and terminals with the reason, while other tokens' streams continue", async () => {
    const clock = new FakeClock();
    const serving = await serve({ clock });
    const { backend, client } = serving;
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(3_000);
    backend.logsOf = () => ({ lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text: "hello" }] });
    const streams: PassThrough[] = [];
    backend.execOf = () => {
      const stream = new PassThrough();
      streams.push(stream);
      return stream;
    };
    const deployer = await serving.clientOf("deployer");
    const other = await serving.clientOf("viewer");
    const stop = new AbortController();
    const ended = [
      collect(deployer.events({ since: 0, reconnect: true })),
      collect(deployer.serviceLogs("shop_web", { follow: true })),
      collect(
        deployer.watchProgress([(await client("GET /v1/services/{ref}", { ref: "shop_web" })).id], {
          waitMonitor: true,
        }),
      ),
    ];
    const left = collect(other.events({ since: 0 }, stop.signal));
    const exec = await deployer.exec("shop_web.1", { argv: ["sh"], tty: true });
    await until(() => [...ended, left].every(({ got }) => got.length > 0));
    await clock.advance(1_000);
    await client("DELETE /v1/tokens/{ref}", { ref: "deployer 1" });
    await clock.advance(1_000);
    const reason = "the token 'deployer 1' was revoked";
    for (const stream of ended) expect(await stream.ended).toMatchObject({ code: "unauthenticated", message: reason });
    expect(await refusal(exec.exited)).toMatchObject({ message: `exec: ${reason}` });
    await until(() => streams.every((stream) => stream.destroyed));
    const { length } = left.got;
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    await until(() => left.got.length > length);
    stop.abort();
  });

  test("an event stream ends when its token expires", async () => {
    const clock = new FakeClock();
    const { backend, client, url } = await serve({ clock });
    const { token } = await client("POST /v1/tokens", {
      body: { name: "short", role: "viewer", expiresInSeconds: 60 },
    });
    const { got, ended } = collect(createClient({ kind: "url", url, token }).events({ since: 0 }));
    await until(() => got.length > 0);
    backend.model.nowMs += 60_000;
    await clock.advance(1_000);
    expect(await ended).toMatchObject({ code: "unauthenticated", message: "the token 'short' has expired" });
  });
});
