// Tests the logins of the command line: shared connections, keys for each hop, passphrases, and agents that wait.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { formatTarget } from "#ssh/base/target.ts";
import { resolveRoute, type UserRoute } from "#ssh/config/resolve.ts";
import { socketDialer } from "#ssh/connection/dial.ts";
import { serveAsAgent, type SigningKey } from "#ssh/keys/agent-protocol.ts";
import { Keyring } from "#ssh/keys/keyring.ts";
import { userLoginsOf } from "#ssh/shell/user-logins.ts";
import { type FakeHost, type FakeHostOptions, startFakeHost } from "../fake-host.ts";

const noAnswer = (): Promise<undefined> => Promise.resolve(undefined);
const ANY_HOST = { acceptNewHostKey: true, askPassphrase: noAnswer };
let home = "";

beforeEach(() => void (home = mkdtempSync(join(tmpdir(), "davit-home-"))));
afterEach(() => rmSync(home, { recursive: true }));

/** Returns the public key, and leaves only the private file. */
function createKey(name: string, passphrase = "", format = "RFC4716"): string {
  execFileSync("ssh-keygen", ["-q", "-a1", "-tecdsa", "-m", format, "-N", passphrase, "-f", join(home, name)]);
  const line = readFileSync(join(home, `${name}.pub`), "utf8");
  rmSync(join(home, `${name}.pub`));
  return line;
}

async function hostFor(key: string, more: Partial<FakeHostOptions> = {}): Promise<FakeHost> {
  const host = await startFakeHost({ authorized: [key], ...more });
  onTestFinished(() => host.close());
  return host;
}

function routeTo({ target }: FakeHost, ...config: readonly string[]): UserRoute {
  const configFile = join(home, "config");
  writeFileSync(configFile, config.join("\n"));
  return resolveRoute(formatTarget(target), { home, configFile, environment: {} });
}

async function startAgent(name: string, key: string, sign: SigningKey["sign"]): Promise<void> {
  const blob = Buffer.from(key.split(" ")[1] ?? "", "base64");
  const server = createServer((stream) => void serveAsAgent(stream, () => [{ blob, comment: "", sign }]));
  await new Promise<void>((resolve) => void server.listen(join(home, name), resolve));
  onTestFinished(() => void server.close());
}

test("all callers share one connection until it closes, and each checks the host key", async () => {
  const [logins, route] = [userLoginsOf({}), routeTo(await hostFor(createKey("key")), "IdentityFile ~/key")];
  const [first, second] = await Promise.all([logins.connect(route, ANY_HOST), logins.connect(route, ANY_HOST)]);
  expect(second).toBe(first);
  await expect(logins.connect(route)).rejects.toThrow("its host key is not known");
  first.close();
  expect((await logins.connect(route, ANY_HOST)).client === first.client).toBe(false);
});

test("a jump host gets its own key, and one connection for all hosts behind it", async () => {
  const [logins, jump, key] = [userLoginsOf({}), await hostFor(createKey("outer")), createKey("inner")];
  const config = ["Host 127.*", "ProxyJump root@edge", "IdentityFile ~/inner"];
  config.push("Host edge", "HostName 127.0.0.1", `Port ${jump.target.port}`, "IdentityFile ~/outer");
  const first = await logins.connect(routeTo(await hostFor(key), ...config), ANY_HOST);
  const second = await logins.connect(routeTo(await hostFor(key), ...config), ANY_HOST);
  expect(first.jumpConnections[0]?.hostKey).toBe(jump.hostKey);
  expect(second.jumpConnections[0]).toBe(first.jumpConnections[0]);
});

test.each(["RFC4716", "PEM"])("one passphrase serves all hosts, and other keys stay locked: %s", async (format) => {
  const [logins, key] = [userLoginsOf({}), createKey("key", "secret", format)];
  createKey("other", "secret");
  const askPassphrase = vi.fn<() => Promise<string>>().mockResolvedValue("secret");
  const hosts = [await hostFor(key), await hostFor(key)];
  const routes = hosts.map((host) => routeTo(host, "IdentityFile ~/other", "IdentityFile ~/key"));
  await Promise.all(routes.map((route) => logins.connect(route, { ...ANY_HOST, askPassphrase })));
  expect(askPassphrase.mock.calls).toEqual([[expect.stringContaining(`${home}/key`), undefined]]);
});

test("without the passphrase, the error names the locked file", async () => {
  const route = routeTo(await hostFor(createKey("key", "secret")), "IdentityFile ~/key");
  await expect(userLoginsOf({}).connect(route, ANY_HOST)).rejects.toThrow(/\/key\), but .* passphrase was not given/);
});

test("a key that the Keychain puts into the agent signs without a question", async () => {
  const key = createKey("key", "secret");
  await startAgent("loaded", key, () => Promise.resolve(Buffer.from("signed")));
  const { target } = routeTo(await hostFor(key), "IdentityFile ~/key", "IdentityAgent ~/agent");
  const keyring = new Keyring(["mv", join(home, "loaded"), join(home, "agent")]);
  const { value: offer } = await keyring.offers([target], noAnswer).next();
  expect(String(await offer?.sign(Buffer.of(1), undefined))).toBe("signed");
});

test("an agent that declines is named as the cause", async () => {
  const key = createKey("key");
  await startAgent("agent", key, () => Promise.reject(new Error("no")));
  const login = userLoginsOf({}).connect(routeTo(await hostFor(key), "IdentityAgent ~/agent"), ANY_HOST);
  await expect(login).rejects.toThrow("did not sign: the ssh-agent refused");
});

test("an agent is named as the cause if the server gives up before the approval", async () => {
  const key = createKey("key");
  const host = await hostFor(key);
  await startAgent("agent", key, () => new Promise(() => void host.close()));
  const login = userLoginsOf({}).connect(routeTo(host, "IdentityAgent ~/agent"), ANY_HOST);
  await expect(login).rejects.toThrow(/agent key .* the server stopped waiting/);
});

test("a server that needs no key lets a user in who has none", async () => {
  const host = await hostFor("", { loginMethod: "none" });
  expect((await userLoginsOf({}).connect(routeTo(host), ANY_HOST)).hostKey).toBe(host.hostKey);
});

test.each([
  ["OpenSSH_9.2", 1],
  ["Tailscale", 0],
])("%s is offered %i keys before a login without a key", async (software, count) => {
  createKey("key");
  const host = await hostFor("", { loginMethod: "none", software });
  await userLoginsOf({}).connect(routeTo(host, "IdentityFile ~/key"), ANY_HOST);
  expect(host.keysTried).toHaveLength(count);
});

test("a socket is reached through a server that is not OpenSSH, and a missing one fails before anything is sent", async () => {
  const host = await hostFor("", { loginMethod: "none", onCommand: () => "" });
  const dial = socketDialer(await userLoginsOf({}).connect(routeTo(host), ANY_HOST), join(home, "socket"));
  await expect(dial()).rejects.toThrow("cannot reach");
  expect(host.commands).toEqual([expect.stringContaining(`agent dial ${home}/socket`)]);
  await startAgent("socket", "", () => Promise.reject(new Error("not used")));
  (await dial()).destroy();
});

test("a server that takes only passwords is refused for that reason", async () => {
  const route = routeTo(await hostFor(createKey("key"), { loginMethod: "password" }), "IdentityFile ~/key");
  await expect(userLoginsOf({}).connect(route, ANY_HOST)).rejects.toThrow("the server asks for password");
});

test("a ProxyCommand that fails is quoted with its own message", async () => {
  const route = routeTo(await hostFor(""), "ProxyCommand echo token for %h expired >&2");
  await expect(userLoginsOf({}).connect(route)).rejects.toThrow("ProxyCommand has ended: token for 127.0.0.1 expired");
});
