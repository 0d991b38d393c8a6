// Tests that a saved context follows the standby, against the real API and SSH servers on loopback.

import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isSameCluster } from "#cli/connection/choose-cluster.ts";
import { compareContext } from "#cli/connection/context-changes.ts";
import { readContexts, type SavedContext, writeContexts } from "#cli/connection/saved-contexts.ts";
import { serve } from "#test/api/serving.ts";
import { makeKey, startFakeHost } from "#test/ssh/fake-host.ts";
import { Harness } from "../harness.ts";

/** The context prod has the address of n1, which has the primary. */
async function setUp(more: Partial<SavedContext> = {}) {
  const [{ backend, client }, key, home] = [await serve(), makeKey(), mkdtempSync(join(tmpdir(), "davit-follow-"))];
  onTestFinished(() => rmSync(home, { recursive: true }));
  const addNode = async (name: string) => {
    const host = await startFakeHost({ authorized: [key.publicKey], allowsSocketForwarding: true });
    onTestFinished(() => host.close());
    const { port } = host.target;
    const node = backend.model.state.node.get(backend.model.node(name));
    const pinKey = (hostKey: string): void => {
      if (node !== undefined)
        backend.model.state.node.set(node.id, { ...node, address: { host: "127.0.0.1", port }, hostKey });
    };
    pinKey(host.hostKey);
    return {
      url: `ssh://root@127.0.0.1:${port}/run/davit.sock`,
      name: `[127.0.0.1]:${port}`,
      key: host.hostKey,
      pinKey,
    };
  };
  const [n1, n2, n3] = [await addNode("n1"), await addNode("n2"), await addNode("n3")];
  const knownHosts = join(home, ".ssh/known_hosts");
  mkdirSync(join(home, ".ssh"));
  writeFileSync(join(home, ".ssh/id_ed25519"), key.privateKey, { mode: 0o600 });
  writeFileSync(knownHosts, `${n1.name} ${n1.key}\n`);
  writeContexts({ HOME: home }, { current: "prod", contexts: [{ name: "prod", host: n1.url, ...more }] });
  const run = async (command: string, env: Record<string, string> = { HOME: home }): Promise<string> => {
    const cli = new Harness({ client, env: { ...env } });
    expect(await cli.run(...command.split(" ")), cli.screen).toBe(0);
    return cli.stderr;
  };
  const urls = (): unknown => readContexts({ HOME: home }).contexts[0]?.host.split(",");
  return { n1, n2, n3, run, urls, home, knownHosts, pair: backend.pair };
}

test("`standby add` saves the standby's address and host key, and `standby rm` drops the address", async () => {
  const { n1, n2, run, urls, knownHosts } = await setUp();
  expect(await run("standby add n2")).toContain("the context prod now has");
  expect(urls()).toEqual([n1.url, n2.url]);
  expect(readFileSync(knownHosts, "utf8")).toBe(`${n1.name} ${n1.key}\n${n2.name} ${n2.key}\n`);
  expect(await run("node ls")).toBe("");
  await run("standby rm n2");
  expect(urls()).toEqual([n1.url]);
});

test("any command learns of a standby that another machine has moved, once that standby is paired", async () => {
  const { n1, n3, run, urls, pair } = await setUp();
  await run("standby add n2");
  for (const command of ["standby rm n2", "standby add n3"]) await run(command, {});
  pair.problem = "standby_unreachable";
  await run("node ls");
  expect(urls()).toEqual([n1.url]);
  pair.problem = undefined;
  await run("node ls");
  expect(urls()).toEqual([n1.url, n3.url]);
});

test("a host that shows another key than the cluster knows is not saved, and only `standby add` tries it again", async () => {
  const { n1, n2, run, urls, knownHosts } = await setUp();
  n2.pinKey(makeKey().publicKey);
  expect(await run("standby add n2")).toMatch(/lacks the coordinator on n2.*davit init root@127\S+ root@HOST/s);
  expect([urls(), await run("node ls")]).toEqual([[n1.url], ""]);
  expect(readFileSync(knownHosts, "utf8")).not.toContain(n2.name);
  n2.pinKey(n2.key);
  await run("standby add n2");
  expect(urls()).toEqual([n1.url, n2.url]);
});

test("the cluster cannot override a host key in the user's known_hosts", async () => {
  const { n1, n2, run, urls, knownHosts } = await setUp();
  appendFileSync(knownHosts, `${n2.name} ${makeKey().publicKey}\n`);
  expect(await run("standby add n2")).toContain("lacks the coordinator on n2");
  expect(urls()).toEqual([n1.url]);
});

test("a context does not follow another cluster at its address, nor a command that --host has sent there", async () => {
  const other = await setUp({ clusterId: "another" });
  await other.run("standby add n2");
  const own = await setUp();
  await own.run(`--host ${own.n1.url} standby add n2`);
  expect([other.urls(), own.urls()]).toEqual([[other.n1.url], [own.n1.url]]);
});

test("a context that cannot be saved fails no command", async () => {
  const { run, home } = await setUp();
  mkdirSync(join(home, `.config/davit/contexts.json.${process.pid}`));
  expect(await run("standby add n2")).toContain("warning: cannot update");
});

test("an alias is recognised by its host key, and an address is dropped only if its key shows another host", () => {
  const hosts = [{ node: "n1", address: "10.0.0.1", hostKey: "ssh-ed25519 one" }];
  const login = (url: string, key: string) => ({ url, address: url, hostKeys: [key] });
  const others = [login("rsa", "ssh-rsa two"), login("gone", "ssh-ed25519 two")];
  expect(compareContext([login("alias", "ssh-ed25519 one"), ...others], hosts)).toEqual({
    missing: [],
    stale: ["gone"],
    model: "alias",
  });
  expect(compareContext(others, hosts)).toBeUndefined();
});

test("a standby that was cloned with the primary's host key is still found to be missing", () => {
  const hosts = ["n1", "n2"].map((node) => ({ node, address: node, hostKey: "ssh-ed25519 one" }));
  const logins = [{ url: "n1", address: "n1", hostKeys: ["ssh-ed25519 one"] }];
  expect(compareContext(logins, hosts)?.missing).toEqual(hosts.slice(1));
});

test("DAVIT_HOST still means a context's cluster after that context has gained the standby", () => {
  const context = { host: "ssh://root@a,ssh://root@b" };
  expect(["ssh://root@a/", "ssh://root@c"].map((host) => isSameCluster({ host }, context))).toEqual([true, false]);
});
