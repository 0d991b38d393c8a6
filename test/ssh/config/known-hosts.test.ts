// Tests how davit checks a host's key against OpenSSH's known_hosts files.

import { createHmac } from "node:crypto";
import { describe, expect, test } from "vitest";
import { verifyHostKey, knownHostLinesFor, parseKnownHosts } from "#ssh/config/known-hosts.ts";

describe("known hosts", () => {
  const address = { host: "web", port: 22 };

  test("an SSH host key is 'known' if known_hosts lists it, 'changed' if it lists a different key for the host, and 'unknown' if it lists none", () => {
    const entries = parseKnownHosts("# comment\nweb,10.0.0.1 ssh-ed25519 AAAAone comment\n");
    expect(verifyHostKey(entries, address, "AAAAone")).toEqual({ kind: "known" });
    expect(verifyHostKey(entries, { host: "10.0.0.1", port: 22 }, "AAAAone")).toEqual({ kind: "known" });
    expect(verifyHostKey(entries, address, "AAAAtwo")).toEqual({ kind: "changed", expected: ["AAAAone"] });
    expect(verifyHostKey(entries, { host: "db", port: 22 }, "AAAAone")).toEqual({ kind: "unknown" });
  });

  test("a known_hosts entry with a port does not match the same host on another port", () => {
    const entries = parseKnownHosts("[web]:2222 ssh-ed25519 AAAAone");
    expect(verifyHostKey(entries, { host: "web", port: 2222 }, "AAAAone").kind).toBe("known");
    expect(verifyHostKey(entries, address, "AAAAone").kind).toBe("unknown");
  });

  test("a known_hosts entry without a port also matches the same key on other ports, while a different key there counts as unknown", () => {
    const address2222 = { host: "web", port: 2222 };
    const lines = knownHostLinesFor("web ssh-ed25519 AAAAone\ndb ssh-ed25519 AAAAdb", address2222);
    expect(lines).toEqual(["web ssh-ed25519 AAAAone"]);
    const entries = parseKnownHosts(lines.join("\n"));
    expect(verifyHostKey(entries, address2222, "AAAAone").kind).toBe("known");
    expect(verifyHostKey(entries, address2222, "AAAAtwo").kind).toBe("unknown");
  });

  test("hashed host names in known_hosts are matched by their hash", () => {
    const salt = Buffer.from("salty salt salted 20");
    const hash = createHmac("sha1", salt).update("[web]:2222").digest("base64");
    const entries = parseKnownHosts(`|1|${salt.toString("base64")}|${hash} ssh-ed25519 AAAAone`);
    expect(verifyHostKey(entries, { host: "web", port: 2222 }, "AAAAone").kind).toBe("known");
    expect(verifyHostKey(entries, address, "AAAAone").kind).toBe("unknown");
  });

  test("a revoked host key is rejected even if it is also listed as known", () => {
    const entries = parseKnownHosts("web ssh-ed25519 AAAAone\n@revoked * ssh-ed25519 AAAAone\n");
    expect(verifyHostKey(entries, address, "AAAAone")).toEqual({ kind: "revoked" });
  });

  test("a @cert-authority entry does not match a plain host key", () => {
    const entries = parseKnownHosts("@cert-authority * ssh-ed25519 AAAAca\n");
    expect(verifyHostKey(entries, address, "AAAAca")).toEqual({ kind: "unknown" });
  });

  test("known_hosts lines with wildcards are found for a matching host", () => {
    expect(knownHostLinesFor("*.lan ssh-ed25519 AAAA\nweb ssh-ed25519 BBBB", { host: "a.lan", port: 22 })).toEqual([
      "*.lan ssh-ed25519 AAAA",
    ]);
  });
});
