// Tests the warnings of a deployment about names that behave differently under Docker Compose.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { nameWarnings } from "#core/commands/warnings/name-warnings.ts";
import type { UserToken } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import { load, services, web } from "#test/compose/harness.ts";

test.each([
  [{ image: "redis" }, true],
  [{ image: "valkey/valkey:8" }, true],
  [{ image: "example.com:5000/apps:redis-1" }, true],
  [{ image: "own", command: "redis-server --replicaof a 6379" }, true],
  [{ image: "redis", command: "redis-server --replica-announce-ip shop_db" }, false],
  [{ image: "redis", deploy: { endpoint_mode: "dnsrr" } }, false],
  [{ image: "rediscommander/redis-commander" }, false],
  [{ image: "app", command: "serve redis://redis:6379" }, false],
])("beside a Sentinel, %j is told to announce its name: %s", (db, isWarned) => {
  const warnings = (all: object): readonly string[] =>
    nameWarnings(emptyState(), Object.values(services(load(JSON.stringify({ services: all })))));
  const watcher = { image: "redis", command: "redis-sentinel /s.conf" };
  expect(warnings({ db, watcher })).toEqual(isWarned ? [expect.stringContaining("--replica-announce-ip shop_db")] : []);
  expect(warnings({ db })).toEqual([]);
});

test("host-gateway causes a warning only in a confined stack", () => {
  const [state, service] = [emptyState(), web('extra_hosts: ["host=host-gateway"]')];
  expect(nameWarnings(state, [service])).toEqual([]);
  const token = { id: asId("ci"), role: "deployer", stack: "shop", confined: true } as UserToken;
  state.userToken.set(token.id, token);
  expect(nameWarnings(state, [service])).toEqual([expect.stringContaining("in a confined stack")]);
});
