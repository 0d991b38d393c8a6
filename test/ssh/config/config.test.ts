// Tests how davit reads SSH targets and OpenSSH's config files.

import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { isEncrypted } from "#ssh/config/key-files.ts";
import { verifyHostKey, parseKnownHosts } from "#ssh/config/known-hosts.ts";
import { parseConfigLines } from "#ssh/config/parse.ts";
import { matchesPattern, matchesPatterns } from "#ssh/config/patterns.ts";
import { parseTarget, type ResolveOptions, resolveRoute, resolveTarget } from "#ssh/config/resolve.ts";

const ACCOUNT = execFileSync("id", ["-un"], { encoding: "utf8" }).trim();
const WITH_SSH = { PATH: process.env["PATH"] };
let home = "";

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "davit-home-"));
  mkdirSync(join(home, ".ssh"));
});
afterEach(() => rmSync(home, { recursive: true }));

function put(name: string, text: string): void {
  writeFileSync(join(home, ".ssh", name), text);
}

function options(more: Partial<ResolveOptions> = {}): ResolveOptions {
  return { home, configFile: join(home, ".ssh/config"), environment: {}, ...more };
}

describe("SSH targets", () => {
  test("an SSH target is split into user, host and port, with IPv6 addresses in brackets", () => {
    expect(parseTarget("admin@web-1:2222")).toEqual({ user: "admin", host: "web-1", port: 2222 });
    expect(parseTarget("10.0.0.11")).toEqual({ host: "10.0.0.11" });
    expect(parseTarget("ssh://root@[fd00::1]:22")).toEqual({ user: "root", host: "fd00::1", port: 22 });
  });

  test.each(["", "@host", "a b", "-oProxyCommand=x", "host:99999", "host;id"])(
    "the value %j is rejected as an SSH target",
    (text) => {
      expect(() => parseTarget(text)).toThrow("write [user@]host[:port]");
    },
  );
});

describe("~/.ssh/config", () => {
  test("the first matching value in the SSH config wins, and values in the user@host:port argument override it", () => {
    put("config", "Host web-*\n  HostName 10.0.0.1\n  User first\n  Port 2201\nHost *\n  User second\n  Port=2202\n");
    expect(resolveTarget("web-1", options())).toMatchObject({ host: "10.0.0.1", user: "first", port: 2201 });
    expect(resolveTarget("typed@web-1:22", options())).toMatchObject({ host: "10.0.0.1", user: "typed", port: 22 });
    expect(resolveTarget("db", options())).toMatchObject({ host: "db", user: "second", port: 2202 });
  });

  test("a Host pattern that starts with an exclamation mark excludes matching hosts", () => {
    put("config", "Host *.lan !bad.lan\n  User lan\nHost *\n  User other\n");
    expect(resolveTarget("good.lan", options()).user).toBe("lan");
    expect(resolveTarget("bad.lan", options()).user).toBe("other");
  });

  test("%h in the SSH config's HostName expands to the host name that the user typed", () => {
    put("config", "Host web\n  HostName %h.example.org\n");
    expect(resolveTarget("web", options()).host).toBe("web.example.org");
  });

  test("IdentityFile entries accumulate, and a private key with a passphrase is reported as skipped instead of being sent", () => {
    put("one", "-----BEGIN PRIVATE KEY-----\none\n");
    put("two", "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n");
    put("two.pub", "ssh-rsa AAAA two");
    put("config", "Host *\n  IdentityFile ~/.ssh/one\n  IdentityFile ~/.ssh/two\n  IdentitiesOnly yes\n");
    const resolved = resolveTarget("web", options());
    expect(resolved.identities).toEqual(["-----BEGIN PRIVATE KEY-----\none\n", "ssh-rsa AAAA two"]);
    expect(resolved.identitiesOnly).toBe(true);
    expect(resolved.skippedKeyMessages).toEqual([
      `${home}/.ssh/two has a passphrase: load it into ssh-agent (\`ssh-add ${home}/.ssh/two\`)`,
    ]);
  });

  test("when an SSH identity file is given on the command line, no other key is offered", () => {
    put("config", "Host *\n  IdentityFile ~/.ssh/one\n");
    put("one", "one");
    put("mine", "mine");
    const resolved = resolveTarget("web", options({ identityFiles: [join(home, ".ssh/mine")] }));
    expect(resolved.identities).toEqual(["mine"]);
    expect(resolved.identitiesOnly).toBe(true);
    expect(() => resolveTarget("web", options({ identityFiles: ["/no/such"] }))).toThrow("there is no such file");
  });

  test("ProxyJump resolves to its hops in order, each with its own config, including chained jumps", () => {
    put(
      "config",
      "Host inner\n  ProxyJump outer\nHost outer\n  HostName 192.0.2.1\n  User jumper\n  ProxyJump edge:2022\nHost edge\n  User e\nHost two\n  ProxyJump a@x,b@y:23\n",
    );
    expect(resolveTarget("root@inner", options()).jump).toEqual([
      { user: "e", host: "edge", port: 2022 },
      { user: "jumper", host: "192.0.2.1", port: 22 },
    ]);
    expect(resolveTarget("two", options()).jump).toEqual([
      { user: "a", host: "x", port: 22 },
      { user: "b", host: "y", port: 23 },
    ]);
  });

  test("a circular ProxyJump is rejected", () => {
    put("config", "Host a\n  ProxyJump b\nHost b\n  ProxyJump a\n");
    expect(() => resolveTarget("a", options())).toThrow("is circular");
  });

  test("Include reads files relative to ~/.ssh and applies them only within the enclosing block", () => {
    mkdirSync(join(home, ".ssh/conf.d"));
    put("conf.d/10-web", "User included\n");
    put("config", "Host web\n  Include conf.d/*\nHost *\n  User other\n");
    expect(resolveTarget("web", options()).user).toBe("included");
    expect(resolveTarget("db", options()).user).toBe("other");
  });

  test("`Match host` in an SSH config is supported, and an unsupported Match criterion is rejected with file and line", () => {
    put("config", "Host short\n  HostName real.lan\nMatch host *.lan\n  User lan\n");
    expect(resolveTarget("short", options()).user).toBe("lan");
    put("config", "\nMatch exec true\n  User x\n");
    expect(() => resolveTarget("short", options())).toThrow(/config:2: Match exec is not supported/);
  });

  test("Match final, which Red Hat systems use by default, is evaluated after the real host name is resolved", () => {
    // Modelled on /etc/ssh/ssh_config.d/50-redhat.conf.
    put("redhat", "Match final all\n  GSSAPIAuthentication yes\n  User last\nHost *.lan\n  Port 2201\n");
    put("config", "Host short\n  HostName real.lan\nHost *\n  Include redhat\n");
    expect(resolveTarget("short", options())).toMatchObject({ host: "real.lan", user: "last", port: 2201 });
  });

  test("Match user and negated Match criteria are supported", () => {
    put("config", 'Match user deploy !host=bad.lan\n  Port 2201\nMatch "localuser" nobody-here\n  Port 1\n');
    expect(resolveTarget("deploy@web", options()).port).toBe(2201);
    expect(resolveTarget("deploy@bad.lan", options()).port).toBe(22);
    expect(resolveTarget("root@web", options()).port).toBe(22);
  });

  test("an unsupported Match criterion is ignored when it cannot affect the result", () => {
    put("config", 'Match exec "test -e /vpn"\n  ForwardAgent yes\nHost web\n  User web\n');
    expect(resolveTarget("web", options()).user).toBe("web");
    put("config", "Match host db exec true\n  User x\n");
    expect(resolveTarget("web", options()).host).toBe("web");
    expect(() => resolveTarget("db", options())).toThrow("Match exec is not supported");
  });

  test("when an SSH config sets both ProxyCommand and ProxyJump, the first one wins, even if its value is none", () => {
    put("config", "Host web\n  ProxyCommand none\nHost db\n  ProxyJump none\nHost *\n  ProxyJump edge\n");
    expect(resolveTarget("web", options()).jump).toEqual([]);
    expect(resolveTarget("db", options()).jump).toEqual([]);
    put("config", "Host web\n  ProxyJump none\nHost *\n  ProxyCommand nc %h %p\n");
    expect(resolveTarget("web", options()).jump).toEqual([]);
  });

  test("tokens and environment variables in SSH config paths are expanded as ssh expands them", () => {
    const [username, { uid }] = [ACCOUNT, userInfo()];
    const name = `key-web.lan-web-2222-admin-${username}-${uid}-%-work`;
    put(name, "one");
    put(
      "config",
      `Host web\n  HostName web.lan\n  Port 2222\n  User admin\n  IdentityFile \${KEYS}/key-%h-%n-%p-%r-%u-%i-%%-\${KIND}\n  IdentityFile \${UNSET}/key\n  IdentityAgent "\${KEYS}/agent-%k.sock"\n`,
    );
    const resolved = resolveTarget("web", options({ environment: { KEYS: join(home, ".ssh"), KIND: "work" } }));
    expect(resolved.identities).toEqual(["one"]);
    expect(resolved.agentSocket).toBe(`${home}/.ssh/agent-web.sock`);
  });

  test("of a security key only the public part is used, and the message names the ssh-agent", () => {
    const blob = Buffer.from("openssh-key-v1\0\0\0\0\u0004none\0\0\0\u0004none\0\0\0\u001ask-ssh-ed25519@openssh.com");
    put(
      "id_ed25519_sk",
      `-----BEGIN OPENSSH PRIVATE KEY-----\n${blob.toString("base64")}\n-----END OPENSSH PRIVATE KEY-----\n`,
    );
    put("id_ecdsa_sk.pub", "sk-ecdsa-sha2-nistp256@openssh.com AAAA me\n");
    put("id_rsa", "one");
    put("config", "");
    const resolved = resolveTarget("web", options());
    expect(resolved.identities).toEqual(["one", "sk-ecdsa-sha2-nistp256@openssh.com AAAA me\n"]);
    expect(resolved.skippedKeyMessages).toEqual([
      expect.stringMatching(/id_ecdsa_sk needs a security key/),
      expect.stringMatching(/id_ed25519_sk needs a security key/),
    ]);
  });

  test("when an SSH config sets HostKeyAlias, the host key is looked up only under that alias", () => {
    put("config", "Host web\n  HostName 192.0.2.1\n  Port 2222\n  HostKeyAlias shop\n");
    put("known_hosts", "shop ssh-ed25519 AAAAshop\n[192.0.2.1]:2222 ssh-ed25519 AAAAold\n");
    const { knownHosts } = resolveTarget("web", options());
    expect(knownHosts).toEqual(["[192.0.2.1]:2222 ssh-ed25519 AAAAshop"]);
    const address = { host: "192.0.2.1", port: 2222 };
    expect(verifyHostKey(parseKnownHosts(knownHosts.join("\n")), address, "AAAAshop").kind).toBe("known");
  });

  test("a ProxyCommand gets the host's names, unless they mean something to a shell, and stays on this machine", () => {
    put("config", "Host tunnel\n  ProxyCommand nc '%h'  %p %r\n");
    expect(resolveRoute("me@tunnel", options()).target.proxyCommand).toBe("nc 'tunnel'  22 me");
    expect(() => resolveRoute("a&b@tunnel", options())).toThrow('cannot pass "a&b" to a ProxyCommand');
    expect(resolveTarget("tunnel", options())).not.toHaveProperty("proxyCommand");
    expect(resolveRoute("web", options()).target.proxyCommand).toBeUndefined();
  });

  test("the SSH agent socket comes from SSH_AUTH_SOCK unless IdentityAgent overrides it", () => {
    put("config", "Host none\n  IdentityAgent none\nHost own\n  IdentityAgent ~/agent.sock\n");
    const environment = { SSH_AUTH_SOCK: "/tmp/agent" };
    expect(resolveTarget("web", options({ environment })).agentSocket).toBe("/tmp/agent");
    expect(resolveTarget("none", options({ environment })).agentSocket).toBeUndefined();
    expect(resolveTarget("own", options({ environment })).agentSocket).toBe(`${home}/agent.sock`);
  });

  test("a resolved SSH target includes only the known_hosts lines of the host and its jump hosts", () => {
    put("config", "Host web\n  ProxyJump edge\n");
    put("known_hosts", "web ssh-ed25519 AAAAweb\nother ssh-ed25519 AAAAother\nedge ssh-ed25519 AAAAedge\n");
    expect(resolveTarget("web", options()).knownHosts).toEqual([
      "edge ssh-ed25519 AAAAedge",
      "web ssh-ed25519 AAAAweb",
    ]);
  });

  test("an OpenSSH private key is detected as encrypted by its cipher name", () => {
    const keyWith = (cipher: string): string => {
      const name = Buffer.from(cipher);
      const length = Buffer.alloc(4);
      length.writeUInt32BE(name.length);
      const body = Buffer.concat([Buffer.from("openssh-key-v1\0"), length, name, Buffer.alloc(40)]).toString("base64");
      return `-----BEGIN OPENSSH PRIVATE KEY-----\n${body}\n-----END OPENSSH PRIVATE KEY-----\n`;
    };
    expect(isEncrypted(keyWith("none"))).toBe(false);
    expect(isEncrypted(keyWith("aes256-ctr"))).toBe(true);
  });
});

describe("with OpenSSH", () => {
  const withSsh = (): ResolveOptions => ({ home, environment: WITH_SSH });

  test("Match exec chooses the agent, and ~ means $HOME", () => {
    put("config", 'Match host * exec "test -z $SSH_TTY"\n IdentityAgent ~/Group\\ Containers/agent.sock\n');
    put("known_hosts", "web ssh-ed25519 AAAAweb");
    expect(resolveTarget("Web", withSsh())).toMatchObject({
      host: "Web",
      user: ACCOUNT,
      agentSocket: `${home}/Group Containers/agent.sock`,
      knownHosts: ["web ssh-ed25519 AAAAweb"],
    });
  });

  test("a name with special characters reaches no command of the configuration", () => {
    put("config", 'Match exec "true %r"\n Port 23\n');
    expect(resolveTarget("a@web", withSsh()).port).toBe(23);
    expect(() => resolveTarget("a*@web", withSsh())).toThrow("Match exec is not supported");
  });

  test.each([
    "Host web\n ProxyJump me@edge:23,[fd00::1]\nHost edge\n IdentityFile ~/.ssh/one\n IdentityAgent '~/a b'",
    'UserKnownHostsFile "~/.ssh/old hosts" ~/.ssh/more\nHostKeyAlias shop\nIdentitiesOnly yes',
    "Include part\nHostName %h.lan\nCertificateFile ~/.ssh/one\nIdentityFile none",
    'ProxyCommand nc "%h" %p\nProxyJump edge\nIdentityAgent none',
  ])("ssh and davit's own parser find the same route in %j", (config) => {
    put("one", "one");
    put("part", "Port 2201");
    put("old hosts", "shop ssh-ed25519 AAAAshop");
    put("config", `User me\n${config}\n`);
    const expected = resolveRoute("web", { home, environment: {} });
    // Only ssh can read this.
    put("config", `Match exec true\nUser me\n${config}\n`);
    expect(resolveRoute("web", withSsh())).toEqual(expected);
  });

  test("the settings that davit cannot follow are named", () => {
    put("config", "PKCS11Provider /lib/card.so\nProxyUseFdpass yes\nHost vm\n ProxyCommand nc -F %h %p\n");
    expect(resolveTarget("web", withSsh()).skippedKeyMessages.join()).toContain("ssh-add -s /lib/card.so");
    expect(() => resolveTarget("vm", withSsh())).toThrow("does not support ProxyUseFdpass");
  });

  test("a file that ssh rejects is still read", () => {
    put("config", "NoSuchKeyword yes\nPort 23\n");
    expect(resolveTarget("web", withSsh()).port).toBe(23);
  });

  test("a file outside of the home folder includes one beside it", () => {
    put("config", "Include part\n");
    put("part", "Port 23\n");
    expect(resolveTarget("web", options({ home: join(home, "other"), environment: WITH_SSH })).port).toBe(23);
  });

  test("davit splits a line into the same words as ssh", async () => {
    const unit = fc.constantFrom("a", "b", " ", "\t", "\\", "\\", '"', "'", "#", '"a b"', "'\\ '");
    await fc.assert(
      fc.property(fc.string({ unit, maxLength: 12, size: "max" }), (text) => {
        const line = `SendEnv first ${text}`;
        put("config", line);
        const { status, stdout } = spawnSync("ssh", ["-GF", join(home, ".ssh/config"), "web"], { encoding: "utf8" });
        fc.pre(status === 0);
        expect(parseConfigLines(line, "config")[0]?.values).toEqual(stdout.match(/(?<=^sendenv ).*/gm));
      }),
      { numRuns: 100 },
    );
  }, 60_000);
});

test("SSH host patterns treat only * and ? as wildcards", () => {
  expect(matchesPattern("10.0.?.*", "10.0.1.200")).toBe(true);
  expect(matchesPattern("10.0.?.*", "10a0.1.200")).toBe(false);
  expect(matchesPatterns(["*", "!x"], "x")).toBe(false);
});
