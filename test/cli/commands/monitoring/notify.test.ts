// Tests the `davit notify` commands against the API, with a server on loopback as the channel.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { describe, expect, test } from "vitest";
import { refusal, serve } from "#test/api/serving.ts";
import { startReceiver } from "#test/fakes/http-receiver.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

async function start() {
  const serving = await serve();
  const davit = async (argv: readonly string[], options: HarnessOptions = {}) => {
    const harness = new Harness({ client: serving.client, nowMs: serving.backend.nowMs(), ...options });
    const code = await harness.run(...argv);
    return { code, stdout: harness.stdout, stderr: harness.stderr };
  };
  return { ...serving, davit, receiver: startReceiver() };
}

describe("davit notify", () => {
  test("a webhook is added, tested, listed and removed, and the printed key verifies its requests", async () => {
    const { davit, receiver } = await start();
    const key = (await davit(["notify", "add", "webhook", receiver.url])).stdout.trim();
    expect(await davit(["notify", "test"])).toMatchObject({ code: 0, stdout: "webhook: delivered\n" });
    const { body, headers } = receiver.requests[0] ?? expect.fail("there was no request");
    expect(new Webhook(key).verify(body, headers)).toMatchObject({ type: "davit.test" });
    expect((await davit(["notify", "ls"])).stdout).toMatch(/webhook +webhook +ok /);
    expect((await davit(["notify", "history"])).stdout).toMatch(/webhook: delivered\n {2}This channel works/);
    expect((await davit(["notify", "rm", "webhook"])).code).toBe(0);
    expect(await davit(["notify", "test"])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("no channels") as string,
    });
  });

  test("`notify add` reads the channel's URL from a file, from standard input or from a prompt", async () => {
    const { davit, receiver } = await start();
    const cwd = mkdtempSync(join(tmpdir(), "davit-notify-"));
    writeFileSync(join(cwd, "url.txt"), `${receiver.url}/file\n`);
    await davit(["notify", "add", "ntfy", "--file", "url.txt"], { cwd });
    await davit(["notify", "add", "slack", "-"], { stdin: `${receiver.url}/stdin\r\n` });
    await davit(["notify", "add", "ping"], { answers: [`${receiver.url}/prompt`] });
    await davit(["notify", "test"]);
    expect(receiver.requests.map(({ path }) => path).sort()).toEqual(["/file", "/prompt", "/stdin"]);
  });

  test("after a failed test notification, `davit status` reports the channel as a problem until --replace corrects the channel's URL", async () => {
    const { davit, receiver } = await start();
    receiver.respond = ({ path }) => new Response("", { status: path === "/right" ? 200 : 404 });
    await davit(["notify", "add", "ntfy", `${receiver.url}/wrong`]);
    expect(await davit(["notify", "test", "ntfy"])).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("status 404") as string,
      stderr: expect.stringContaining("davit notify add ntfy --name ntfy --replace") as string,
    });
    expect((await davit(["status"])).stdout).toContain("channel ntfy has delivery failures");
    expect((await davit(["notify", "add", "ntfy", `${receiver.url}/right`])).code).toBe(4);
    await davit(["notify", "add", "ntfy", `${receiver.url}/right`, "--replace"]);
    expect((await davit(["status"])).stdout).not.toContain("channel");
    expect((await davit(["notify", "test"])).code).toBe(0);
  });

  test("a notification channel's URL and signing key appear in no response, event, audit entry or stored state", async () => {
    const { davit, receiver, backend, client, errors } = await start();
    receiver.respond = ({ path }) => new Response(`cannot POST ${path}`, { status: 404 });
    const added = await davit(["notify", "add", "webhook", `${receiver.url}/hidden`]);
    const outputs = [added.stderr, await davit(["notify", "test"]), await davit(["notify", "ls", "--json"])];
    const stored = [[...backend.model.state.cluster.values()], backend.history, backend.entries, errors];
    const text = JSON.stringify([
      outputs,
      stored,
      await client("GET /v1/notifications"),
      await client("GET /v1/status"),
    ]);
    expect(backend.entries).toMatchObject([{ action: "channel.add", subject: "webhook" }]);
    for (const secret of ["hidden", "127.0.0.1", added.stdout.trim()]) expect(text).not.toContain(secret);
  });

  test("`davit notify` refuses mistyped arguments with a reason that does not reveal the channel's URL", async () => {
    const { davit, client } = await start();
    const url = "https://example.org/hidden";
    const mail = "smtp://ann:hidden@example.org?from=a@example.org";
    const cases: readonly (readonly [string, ...string[]])[] = [
      ["must be one of", url],
      ["no address", "ntfy"],
      ["unexpected argument", "ntfy", "ops", url],
      ["both an address and --file", "ntfy", url, "--file", "x"],
      ["does not exist", "ntfy", "--file", url],
      ["name is not valid", "ntfy", url, "--name", url],
      ["does not begin with https://", "ntfy", "example.org/hidden"],
      ["does not end with a topic", "ntfy", "https://hidden.example.org/"],
      ["a space or a line break", "slack", `${url}\nX: y`],
      ["not a valid URL", "slack", "https://ann:hid/den@example.org"],
      ["Write it as %25", "slack", "https://ann:hidden%@example.org"],
      ["/botTOKEN/sendMessage", "telegram", url],
      ["no chat_id", "telegram", "https://example.org/bothidden/sendMessage"],
      ["does not begin with smtp://", "email", url],
      ["parameter 'to'", "email", mail],
      ["parameter 'to'", "email", `${mail}&to=b@example.org%0D%0ABcc:c@example.org`],
      ["more than one sender", "email", `${mail},c@example.org&to=b@example.org`],
      ["other parameters", "email", `${mail}&to=b@example.org&cc=c@example.org`],
      ["only as tls=off", "email", `${mail}&to=b@example.org&tls=no`],
    ];
    for (const [reason, ...argv] of cases) {
      const { code, stderr } = await davit(["notify", "add", ...argv]);
      expect([code, stderr]).toEqual([2, expect.stringContaining(reason)]);
      expect(stderr).not.toContain("hidden");
    }
    expect((await davit(["notify", "rm", url])).stderr).toMatch(/no notification channel with this name/);
    expect(await client("GET /v1/notification-channels")).toEqual([]);
  });

  test("only an admin can add, test and remove channels, and a token for one stack cannot read messages", async () => {
    const { davit, clientOf, receiver } = await start();
    await davit(["notify", "add", "slack", receiver.url]);
    const [deployer, limited] = [await clientOf("deployer"), await clientOf("deployer", "shop")];
    const refusals = await Promise.all([
      refusal(deployer("POST /v1/notification-channels", { body: { kind: "ping", address: receiver.url } })),
      refusal(deployer("POST /v1/notification-channels/{name}/test", { name: "slack" })),
      refusal(deployer("DELETE /v1/notification-channels/{name}", { name: "slack" })),
      refusal(limited("GET /v1/notifications")),
    ]);
    expect(refusals.map(({ code }) => code)).toEqual(["forbidden", "forbidden", "forbidden", "forbidden"]);
    expect(await deployer("GET /v1/notifications")).toEqual([]);
  });

  test("a cluster can have at most 20 notification channels", async () => {
    const { client, receiver } = await start();
    const add = (name: string) =>
      client("POST /v1/notification-channels", { body: { kind: "slack", address: receiver.url, name } });
    for (let count = 0; count < 20; count++) await add(`team${count}`);
    expect((await refusal(add("extra"))).message).toContain("the limit is 20");
  });
});
