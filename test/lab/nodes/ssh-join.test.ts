// Tests joining real bare hosts over SSH, including the failures that can occur during a join.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { uninstallFromHost } from "#ssh/install/remove-host.ts";
import { openNodeAsRoot, updateAgent } from "#ssh/install/update-agent.ts";
import { hostKeyLine } from "#ssh/keys/host-keys.ts";
import { NodeLinks, type NodeTarget } from "#ssh/links/node-links.ts";
import { makeKey, startRelay } from "#test/ssh/fake-host.ts";
import { publicKeyLine } from "#test/ssh/public-key.ts";
import {
  agentBinary,
  clusterKey,
  dialPolicy,
  join,
  lab,
  newHost,
  outcomesOf,
  userKey,
  opensSessionVia,
} from "../harness/ssh-lab.ts";

const links = new NodeLinks({ privateKey: clusterKey, dialPolicy });

afterAll(() => links.close());

async function failureOf(work: Promise<unknown>): Promise<DavitError> {
  const result = await work.then(
    () => new Error("it did not fail"),
    (error: unknown) => error,
  );
  if (!(result instanceof DavitError)) throw result;
  return result;
}

function nodeAt(address: string, hostKey: string): NodeTarget {
  return { id: asId(address), name: address, address: { host: address, port: 22 }, hostKey, jump: [] };
}

describe("a bare host", () => {
  let address = "";
  beforeAll(async () => {
    address = await newHost("join");
  });
  afterAll(() => lab.destroy("join"));

  test("a join that is interrupted at any step succeeds when it is run again", async () => {
    for (const cutIn of ["preflight", "Unpacking containerd", "access", "agent", "files", "start", "answer"]) {
      const relay = await startRelay(22, address);
      const cut = join({ host: "127.0.0.1", port: relay.port }, ({ step, message, state }) => {
        if (state === "started" && (step === cutIn || message.startsWith(cutIn))) setTimeout(() => relay.close(), 20);
      });
      const failure = await failureOf(cut);
      expect(["ssh_failed", "bootstrap_failed"], `${cutIn}: ${failure.message}`).toContain(failure.code);
    }
    const outcome = await join({ host: address });
    expect(outcome.nodeName).toBe("join");
    expect(JSON.parse(outcome.agentKey)).toMatchObject({ kty: "OKP", crv: "Ed25519" });
    expect(
      await lab.on(
        "join",
        "systemctl is-active docker davit-agent; dpkg --audit; docker info --format '{{.LiveRestoreEnabled}}'",
      ),
    ).toBe("active\nactive\ntrue");
  });

  test("a second join of the same host skips every step that changes the host", async () => {
    const outcomes = await outcomesOf({ host: address });
    expect(outcomes).toEqual({
      connect: "done",
      preflight: "done",
      engine: "skipped",
      access: "skipped",
      agent: "skipped",
      files: "skipped",
      firewall: "skipped",
      start: "skipped",
      answer: "done",
    });
  });

  test("the cluster's SSH key can open streams to a node's agent, but cannot run other commands on the host", async () => {
    const { hostKey } = await join({ host: address });
    const shell = await links.openShell(nodeAt(address, hostKey));
    const result = await shell.exec(["id"]);
    expect(result).toMatchObject({ exitCode: 126, stdout: "" });
    expect(await opensSessionVia(links, nodeAt(address, hostKey), nodeAt(address, hostKey))).toBe(true);
  });

  test("updateAgent replaces and restarts an agent whose binary differs, and leaves a current agent running", async () => {
    const { hostKey } = await join({ host: address });
    await lab.on(
      "join",
      "echo x >> /usr/local/lib/davit/davit.old; cp /usr/local/lib/davit/davit.old /usr/local/lib/davit/davit.new; mv /usr/local/lib/davit/davit.new /usr/local/lib/davit/davit",
    );
    const node = { address: { host: address, port: 22 }, hostKey, jump: [] };
    const root = await openNodeAsRoot(node, { user: "root", identities: [userKey()] }, clusterKey, dialPolicy);
    const input = {
      shell: root.shell,
      isInsideAgent: false,
      binaryFor: agentBinary,
      clusterKey: publicKeyLine(clusterKey),
      nowMs: () => performance.now(),
      report: () => undefined,
    };
    expect(await updateAgent(input)).toMatchObject({ wasRestarted: true });
    expect(await updateAgent(input)).toMatchObject({ wasRestarted: false });
    root.close();
    expect(await lab.on("join", "systemctl is-active davit-agent")).toBe("active");
  });

  test("the coordinator reaches the agent even if sshd forbids forwarding", async () => {
    const { hostKey } = await join({ host: address });
    await lab.on(
      "join",
      "printf 'AllowStreamLocalForwarding no\\nAllowTcpForwarding no\\n' > /etc/ssh/sshd_config.d/no.conf; systemctl reload ssh; sleep 1",
    );
    const notes: string[] = [];
    await join({ host: address }, ({ message }) => notes.push(message));
    expect(
      notes.find((note) => note.includes("the host can join"))?.match(/the SSH server does not allow/g),
    ).toHaveLength(2);
    const own = new NodeLinks({ privateKey: clusterKey, dialPolicy });
    const stream = await own.openControlStream(nodeAt(address, hostKey));
    const frame = await new Promise((resolve) => stream.onFrame(resolve));
    expect(frame).toMatchObject({ type: "challenge" });
    expect(await opensSessionVia(own, nodeAt(address, hostKey), nodeAt(address, hostKey))).toBe(false);
    own.close();
    await lab.on("join", "rm /etc/ssh/sshd_config.d/no.conf; systemctl reload ssh; sleep 1");
  });

  test("removing a host deletes everything that davit installed when the host joined, except Docker", async () => {
    const { hostKey } = await join({ host: address });
    const own = new NodeLinks({ privateKey: clusterKey, dialPolicy });
    const shell = await own.openShell(nodeAt(address, hostKey));
    await uninstallFromHost({ shell, mode: "keep-volumes", nowMs: () => performance.now(), report: () => undefined });
    own.close();
    const left = await lab.on(
      "join",
      "ls -d /etc/davit /var/lib/davit* /usr/local/lib/davit /run/davit /etc/systemd/system/davit* 2>/dev/null; getent passwd davit; systemctl is-active docker",
    );
    expect(left).toBe("active");
    await join({ host: address });
  });
});

describe("SSH authentication", () => {
  let address = "";
  let hostKey = "";
  beforeAll(async () => {
    address = await newHost("login");
    hostKey = await lab.on("login", "cut -d' ' -f1,2 /etc/ssh/ssh_host_ed25519_key.pub");
  });
  afterAll(() => lab.destroy("login"));

  test("a join with a wrong SSH key fails with a clear message", async () => {
    const failure = await failureOf(join({ host: address, identities: [makeKey().privateKey] }));
    expect(failure.message).toContain("the server accepted none of the 1 keys");
  });

  test("a join that offers too many SSH keys fails with a hint to use IdentitiesOnly", async () => {
    const identities = [...Array.from({ length: 9 }, () => makeKey().privateKey), userKey()];
    const failure = await failureOf(join({ host: address, identities }));
    expect(failure.message).toContain("MaxAuthTries");
    expect(failure.hint).toContain("IdentitiesOnly");
  });

  test("a join refuses an unknown host key that the user has not accepted, and shows its fingerprint", async () => {
    const failure = await failureOf(join({ host: address, acceptNewHostKey: false }));
    expect(failure.message).toMatch(/its host key is not known: .* SHA256:/);
  });

  test("a connection to a host whose key has changed is refused, and the error shows both fingerprints", async () => {
    const other = makeKey().publicKey;
    const failure = await failureOf(join({ host: address, knownHosts: [`${address} ${other}`] }));
    expect(failure.message).toMatch(/host key changed: expected SHA256:\S+, got SHA256:/);
    const pinned = await failureOf(
      links.openControlStream(nodeAt(address, hostKeyLine(Buffer.from(other.split(" ")[1] ?? "", "base64")))),
    );
    expect(pinned.message).toContain("host key changed");
  });

  test("a host that is down is reported as unreachable within the timeout", async () => {
    const failure = await failureOf(links.openControlStream(nodeAt(address.replace(/\d+$/, "199"), hostKey)));
    expect(failure.message).toContain("the host cannot be reached");
  }, 30_000);

  test("a join works with a sudo password, and reports a missing or wrong password", async () => {
    await lab.on(
      "login",
      "useradd -m -s /bin/bash admin; echo admin:geheim | chpasswd; mkdir -p /home/admin/.ssh; cp /root/.ssh/authorized_keys /home/admin/.ssh/; chown -R admin /home/admin/.ssh; echo 'admin ALL=(ALL) ALL' > /etc/sudoers.d/admin",
    );
    const without = await failureOf(join({ host: address, user: "admin" }));
    expect(without.code).toBe("preflight_failed");
    expect(without.message).toContain("sudo asks admin for a password");
    const wrong = await failureOf(join({ host: address, user: "admin", sudoPassword: "falsch" }));
    expect(wrong.message).toContain("sudo did not accept admin's password");
    await join({ host: address, user: "admin", sudoPassword: "geheim" });
    expect(
      await lab.on(
        "login",
        "systemctl is-active davit-agent; grep -c geheim /var/log/auth.log 2>/dev/null || journalctl | grep -c 'COMMAND.*geheim' || true",
      ),
    ).toBe("active\n0");
  });

  test("the checks before a host joins fail if sshd's AllowUsers excludes davit's user", async () => {
    await lab.on(
      "login",
      "echo 'AllowUsers root admin' > /etc/ssh/sshd_config.d/users.conf; systemctl reload ssh; sleep 1",
    );
    const failure = await failureOf(join({ host: address }));
    expect(failure.message).toContain("the SSH server allows only the users root, admin (AllowUsers)");
    await lab.on("login", "rm /etc/ssh/sshd_config.d/users.conf; systemctl reload ssh; sleep 1");
  });
});

test("when a host has an interrupted dpkg run, joining the host completes that run first", async () => {
  const address = await newHost("dpkg");
  await lab.on(
    "dpkg",
    "apt-get -q update >/dev/null; cd /tmp; apt-get -q download iptables libip6tc2 libnetfilter-conntrack3 libnfnetlink0 libnftnl11 >/dev/null; dpkg --unpack ./*.deb >/dev/null 2>&1; dpkg --audit | grep -q iptables",
  );
  const notes: string[] = [];
  await join({ host: address }, ({ message }) => notes.push(message));
  expect(notes.some((note) => note.startsWith("an installation of packages was interrupted"))).toBe(true);
  expect(await lab.on("dpkg", "dpkg --audit; systemctl is-active docker")).toBe("active");
  await lab.destroy("dpkg");
});
