// Tests how a registry login is checked when it is given and later, and runs the remedy for one that has expired.

import { expect, onTestFinished, test } from "vitest";
import { createClient } from "#client/client.ts";
import { checkLogin, LoginCheckController } from "#coordinator/images/login-check-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { recordLoginCheck } from "#core/commands/access/registries.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "#test/cli/harness.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { expectRemedyEnds, problemOf, problemsOf } from "./owner.ts";

const HOST = "registry.test:5000";
const REFUSED = { kind: "refused", reason: "status 401" } as const;

async function loggedIn() {
  const serving = await serve();
  const { backend, client } = serving;
  for (const name of ["n1", "n2"]) backend.model.node(name);
  backend.registryPassword = "first";
  const logIn = async (stdin: string) => {
    const cli = new Harness({ client, stdin });
    return [await cli.run("registry", "login", HOST, "-u", "robot$ci", "--password-stdin"), cli.stderr];
  };
  expect(await logIn("first")).toEqual([0, ""]);
  const clock = new FakeClock();
  const controller = new LoginCheckController(
    controllerContext(clock, backend.model),
    backend.hosts.calls,
    () => "first",
  );
  controller.start();
  onTestFinished(() => controller.stop());
  const passHour = async (): Promise<void> => {
    await clock.advance(3_600_000);
    backend.run(5_000);
  };
  const stored = () => backend.model.state.registryLogin.get(HOST) ?? expect.fail("there is no login");
  return { serving, backend, logIn, passHour, stored };
}

test("a refused login leaves the earlier one, and one that cannot be checked is saved with a warning", async () => {
  const { backend, logIn, stored } = await loggedIn();
  const first = stored();
  expect(await logIn("mistyped")).toEqual([2, expect.stringContaining("refuses the login of robot$ci")]);
  expect(stored()).toBe(first);
  backend.registry = undefined;
  expect(await logIn("second")).toEqual([0, "warning: the login could not be checked: connection refused\n"]);
  expect(stored()).not.toEqual(first);
  expect(recordLoginCheck(backend.model.state, first, REFUSED).changes, "a late answer about the first").toEqual([]);
});

test("an expired login is a problem within an hour, which tenants do not see and the remedy ends", async () => {
  const { serving, backend, passHour } = await loggedIn();
  await passHour();
  expect(await problemsOf(serving)).toEqual([]);
  backend.registryPassword = "second";
  await passHour();
  const body = { name: "ci", role: "deployer", stack: "shop", confined: true } as const;
  const { token } = await serving.client("POST /v1/tokens", { body });
  expect(await problemsOf({ ...serving, client: createClient({ kind: "url", url: serving.url, token }) })).toEqual([]);
  await expectRemedyEnds(serving, "registry_login_refused", { answers: ["second"] });
});

test("the problem lasts while the registry is down, and ends when it takes the login again", async () => {
  const { serving, backend, passHour } = await loggedIn();
  backend.registryPassword = "second";
  await passHour();
  backend.registry = undefined;
  await passHour();
  expect((await problemOf(serving, "registry_login_refused")).subject.name).toBe(HOST);
  [backend.registry, backend.registryPassword] = [new Map(), "first"];
  await passHour();
  expect(await problemsOf(serving)).toEqual([]);
});

test("a login that works on one node is accepted, and a node that cannot check refuses none", async () => {
  const { backend } = await loggedIn();
  const checkWith = (answer: Parameters<typeof checkLogin>[1]["checkLogin"]) =>
    checkLogin(backend.model.world(), { checkLogin: answer }, { host: HOST, username: "ci", password: "x" });
  expect(await checkWith(async ({ name }) => (name === "n1" ? REFUSED : { kind: "accepted" }))).toEqual({
    kind: "accepted",
  });
  expect(await checkWith(() => Promise.reject(new DavitError("not_found", "no such call")))).toEqual({
    kind: "unknown",
    reason: "no such call",
  });
});
