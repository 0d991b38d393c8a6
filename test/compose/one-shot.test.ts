// Tests the warning for services that may be meant to run once. Without `restart:`, Docker Compose never restarts a
// container, while davit always does.

import { expect, test } from "vitest";
import { load, services, warnings } from "./harness.ts";

const STORAGE = "services:\n  web: {image: minio/minio, command: server /data, restart: always}\n";

test("when a one-off setup service has no restart policy but other services have one, davit warns that it will still be restarted", () => {
  const loaded = load(
    `${STORAGE}  setup:\n    image: minio/mc\n    entrypoint: sh -c "mc mb --ignore-existing s/files"`,
  );
  expect(warnings(loaded)).toEqual([
    "compose.yaml:4:5 services.setup: has no restart policy: davit restarts the container whenever it exits, Docker Compose does not. Set 'restart: on-failure' if it should run once, otherwise 'restart: always'",
  ]);
  expect(services(loaded)["setup"]?.template.restart.condition).toBe("any");
});

test("a service that runs a shell script without a restart policy gets a warning, even if it is the only service in the file", () => {
  expect(warnings(load("services:\n  setup: {image: app, command: sh -c 'migrate && seed'}"))).toHaveLength(1);
});

test.each([
  ["restart: on-failure", "says what it wants"],
  ["restart: 'no'", "says what it wants"],
  ["ports: ['80:80']", "is a server"],
  ["healthcheck: {test: curl localhost}", "is a server"],
  ["deploy: {replicas: 2}", "is a server"],
  ["x-davit: {schedule: '@daily'}", "is a job"],
])("a service gets no warning about a missing restart policy if it sets %s (reason: the service %s)", (key) => {
  expect(warnings(load(`${STORAGE}  other:\n    image: app\n    ${key}`))).toEqual([]);
});

test("a service gets no warning about a missing restart policy if another service depends on it", () => {
  expect(warnings(load(`${STORAGE}  db: {image: db}\n  app: {image: app, ports: ['80'], depends_on: [db]}`))).toEqual(
    [],
  );
});

test.each([
  ["", "pause"],
  ["restart: on-failure", "continue"],
  ["restart: on-failure, deploy: {update_config: {failure_action: rollback}}", "rollback"],
])("a migration with {%s} has the failure action %s", (keys, action) => {
  const app = "app: {image: app, depends_on: {migrate: {condition: service_completed_successfully}}}";
  const loaded = load(`services:\n  migrate: {image: app, ${keys}}\n  ${app}`);
  expect(services(loaded)["migrate"]?.update.failureAction).toBe(action);
});
