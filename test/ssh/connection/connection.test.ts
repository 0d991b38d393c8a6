// Tests SSH connections, commands and streams against the server of the ssh2 package on loopback.

import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { afterEach, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import type { SshKeyPair } from "#ssh/base/key-pair.ts";
import { CONTROL_SOCKET } from "#ssh/base/paths.ts";
import type { HostKeyRule } from "#ssh/base/target.ts";
import { TRANSFER_KEEP_ALIVE, connect, type Connection, type Hop, type KeepAlive } from "#ssh/connection/connection.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { dialSocket } from "#ssh/connection/dial.ts";
import { permanentLoginFailure } from "#ssh/connection/permanent-login-failures.ts";
import { withJoinedWrites } from "#ssh/connection/tcp.ts";
import { SshHostShell } from "#ssh/shell/host-shell.ts";
import { closeFakeHosts, credentialsOf, type FakeHost, makeKey, startFakeHost, startRelay } from "../fake-host.ts";
const key = makeKey();
const dialPolicy = new DialPolicy();
const opened: Connection[] = [];
const sockets: Server[] = [];

afterEach(() => {
  for (const connection of opened.splice(0)) connection.close();
  for (const server of sockets.splice(0)) server.close();
  closeFakeHosts();
});

const anyKey: HostKeyRule = { kind: "known", knownHosts: [], acceptNew: true };

function hopTo(
  host: FakeHost,
  keys: readonly SshKeyPair[] = [key],
  hostKeyRule: HostKeyRule = { kind: "pinned", hostKey: host.hostKey },
): Hop {
  return { target: host.target, credentials: credentialsOf(...keys), hostKeyRule };
}

async function open(hops: readonly [Hop, ...Hop[]], keepAlive: KeepAlive = TRANSFER_KEEP_ALIVE): Promise<Connection> {
  const connection = await connect(hops, {
    dialPolicy,
    keepAlive,
    connectTimeoutMs: 2_000,
    handshakeTimeoutMs: 5_000,
  });
  opened.push(connection);
  return connection;
}

async function failureOf(work: Promise<unknown>): Promise<DavitError> {
  const result = await work.then(
    () => new Error("it did not fail"),
    (error: unknown) => error,
  );
  if (!(result instanceof DavitError)) throw result;
  return result;
}

test("an SSH connection with an authorised key returns the host key for pinning", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const connection = await open([hopTo(host, [key], anyKey)]);
  expect(connection.hostKey).toBe(host.hostKey);
});

test("an SSH login with an unauthorised key fails with the list of tried keys and a hint", async () => {
  const host = await startFakeHost({ authorized: [makeKey().publicKey] });
  const failure = await failureOf(open([hopTo(host)]));
  expect(failure.code).toBe("ssh_failed");
  expect(failure.message).toMatch(/the server accepted none of the 1 keys: key file ssh-ed25519 SHA256:/);
  expect(failure.hint).toContain("authorized_keys");
  expect(permanentLoginFailure(failure)).toBe("key-rejected");
});

test("SSH keys are offered one by one until the server accepts one", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  await open([hopTo(host, [makeKey(), makeKey(), key])]);
  expect(new Set(host.keysTried).size).toBe(3);
});

test("an unknown host key is rejected with its fingerprint before any login key is offered", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const failure = await failureOf(open([hopTo(host, [key], { kind: "known", knownHosts: [], acceptNew: false })]));
  expect(failure.message).toMatch(/its host key is not known: ssh-ed25519 SHA256:/);
  expect(host.keysTried).toEqual([]);
});

test("a changed host key is rejected with both fingerprints, even when new host keys are accepted", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const other = makeKey().publicKey;
  const failure = await failureOf(open([hopTo(host, [key], { kind: "pinned", hostKey: other })]));
  expect(failure.message).toMatch(/the host key changed: expected SHA256:\S+, got SHA256:/);
  expect(permanentLoginFailure(failure)).toBe("host-key-changed");
  const line = `[127.0.0.1]:${host.target.port} ${other}`;
  const known = await failureOf(open([hopTo(host, [key], { kind: "known", knownHosts: [line], acceptNew: true })]));
  expect(known.message).toMatch(/the host key changed/);
  expect(host.keysTried).toEqual([]);
});

test("an SSH connection to a closed port reports that there is no SSH server on that port", async () => {
  const host = await startFakeHost({ authorized: [] });
  await host.close();
  const failure = await failureOf(open([hopTo(host)]));
  expect(failure.message).toContain("no SSH server answers on port");
});

test("an SSH connection without any key reports that there is no key to offer", async () => {
  const host = await startFakeHost({ authorized: [] });
  const failure = await failureOf(open([{ ...hopTo(host), credentials: { identities: [] } }]));
  expect(failure.message).toContain("there is no key to offer");
  expect(failure.hint).toContain("IdentityFile in ~/.ssh/config");
});

test("an unreadable SSH key does not prevent the other keys from being offered", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const unread = "sk-ssh-ed25519@openssh.com AAAAGnNrLXNzaC1lZDI1NTE5QG9wZW5zc2guY29t me";
  await open([{ ...hopTo(host), credentials: { identities: [unread, key.privateKey] } }]);
  const failure = await failureOf(open([{ ...hopTo(host), credentials: { identities: [unread] } }]));
  expect(failure.message).toContain("cannot read the SSH key");
});

test("a host is reached through its jump host, and both host keys are checked", async () => {
  const jump = await startFakeHost({ authorized: [key.publicKey] });
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const connection = await open([hopTo(jump), hopTo(host)]);
  expect(connection.jumpConnections.map((hop) => hop.hostKey)).toEqual([jump.hostKey]);
  const result = await new SshHostShell(connection, { rootAccess: "is-root" }).exec(["echo", "there"]);
  expect(result.stdout).toBe("there\n");
});

test("an SSH connection through a jump host closes when the target host disconnects", async () => {
  const jump = await startFakeHost({ authorized: [key.publicKey] });
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const relay = await startRelay(host.target.port);
  const hop = hopTo(host);
  const connection = await open([hopTo(jump), { ...hop, target: { ...hop.target, port: relay.port } }]);
  relay.close();
  expect(await connection.closed).toBe("the host closed the connection");
});

test("when a jump host forbids forwarding, the error names that host and the AllowTcpForwarding setting", async () => {
  const jump = await startFakeHost({ authorized: [key.publicKey], allowsTcpForwarding: false });
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const failure = await failureOf(open([hopTo(jump), hopTo(host)]));
  expect(failure.message).toContain(`through root@127.0.0.1:${jump.target.port}`);
  expect(failure.hint).toContain("AllowTcpForwarding");
});

test("an SSH connection is closed when the host stops answering keep-alives", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const relay = await startRelay(host.target.port);
  const hop = hopTo(host);
  const connection = await open([{ ...hop, target: { ...hop.target, port: relay.port } }], {
    intervalMs: 20,
    maxMissed: 3,
  });
  const shell = new SshHostShell(connection, { rootAccess: "is-root" });
  const running = failureOf(shell.exec(["sh", "-c", "echo up; sleep 10"], { onOutput: () => relay.cut() }));
  expect(await connection.closed).toBe("the host stopped answering");
  expect((await running).message).toContain("the connection ended: the host stopped answering");
  relay.close();
});

test("data from the host restarts the timer of keep-alives", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const { client } = await open([hopTo(host)]);
  const { _sock: socket, _resetKA: restartTimer } = client as unknown as { _sock: Duplex; _resetKA: unknown };
  expect(restartTimer).toBeTypeOf("function");
  expect(socket.listeners("data")).toContain(restartTimer);
});

test("the writes of one turn of the event loop reach an SSH connection's socket together", async () => {
  const batches: string[] = [];
  const socket = new Duplex({
    writev: (chunks, done) => {
      batches.push(chunks.map(({ chunk }) => String(chunk)).join(""));
      done();
    },
  });
  withJoinedWrites(socket);
  for (const parts of [
    ["a", "b", "c"],
    ["d", "e"],
  ]) {
    for (const part of parts) socket.write(part);
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(batches).toEqual(["abc", "de"]);
});

test("an SSH command receives its input and returns its exit code, stdout and stderr", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const shell = new SshHostShell(await open([hopTo(host)]), { rootAccess: "is-root" });
  const result = await shell.exec(["sh", "-c", "cat; echo bad >&2; exit 7"], { stdin: "a 'b'\n" });
  expect(result).toEqual({ exitCode: 7, stdout: "a 'b'\n", stderr: "bad\n" });
});

test("a large input to an SSH command arrives intact with progress reports, and the upload is aborted if the progress callback throws", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const shell = new SshHostShell(await open([hopTo(host)]), { rootAccess: "is-root" });
  const stdin = new Uint8Array(3_000_000).map((_, at) => (at * at) % 251);
  const sent: number[] = [];
  const { stdout } = await shell.exec(["sha256sum"], { stdin, onSent: (bytes) => sent.push(bytes) });
  expect(stdout).toContain(createHash("sha256").update(stdin).digest("hex"));
  expect(sent).toEqual(sent.toSorted((a, b) => a - b));
  expect([sent.length > 5, sent.at(-1)]).toEqual([true, stdin.length]);
  const stopped = new DavitError("unavailable", "stopped on request");
  const onSent = (): never => {
    throw stopped;
  };
  expect(await failureOf(shell.exec(["cat"], { stdin, onSent }))).toBe(stopped);
});

test("an SSH command that exceeds its time limit fails with a timeout", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const shell = new SshHostShell(await open([hopTo(host)]), { rootAccess: "is-root" });
  const failure = await failureOf(shell.exec(["sleep", "10"], { timeoutMs: 50 }));
  expect(failure.code).toBe("timeout");
});

test("the output of an SSH command is truncated at one mebibyte", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const shell = new SshHostShell(await open([hopTo(host)]), { rootAccess: "is-root" });
  const result = await shell.exec(["sh", "-c", "head -c 3000000 /dev/zero | tr '\\0' x"]);
  expect(result.stdout.length).toBe(1024 * 1024);
});

test("the sudo password never appears in a command line", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey], onCommand: (command) => command });
  const shell = new SshHostShell(await open([hopTo(host)]), { rootAccess: "sudo-password", sudoPassword: "geheim" });
  await shell.exec(["id"], { root: true });
  expect(host.commands).toEqual(["env LC_ALL=C sudo -k -S -p '' -- id"]);
});

test("a stream to a remote Unix socket uses SSH forwarding when sshd allows it", async () => {
  const dir = mkdtempSync(join(tmpdir(), "davit-dial-"));
  const path = join(dir, "echo.sock");
  const echo = createServer((socket) => socket.pipe(socket));
  sockets.push(echo);
  await new Promise<void>((resolve) => echo.listen(path, resolve));
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const stream = await dialSocket(await open([hopTo(host)]), path);
  const answer = new Promise<string>((resolve) => stream.once("data", (chunk: Buffer) => resolve(chunk.toString())));
  stream.write("hello");
  expect(await answer).toBe("hello");
  stream.destroy();
  rmSync(dir, { recursive: true });
});

test("a stream to the agent's socket falls back to `davit agent dial` when sshd forbids forwarding", async () => {
  const host = await startFakeHost({
    authorized: [key.publicKey],
    allowsSocketForwarding: false,
    onCommand: () => "from the agent",
  });
  const stream = await dialSocket(await open([hopTo(host)]), CONTROL_SOCKET);
  const said = await new Promise<string>((resolve) =>
    stream.once("data", (chunk: Buffer) => resolve(chunk.toString())),
  );
  expect(said).toBe("from the agent");
  expect(host.commands).toEqual(["/usr/local/lib/davit/davit agent dial control"]);
});

test("dialling a remote socket without a listener fails with a hint", async () => {
  const host = await startFakeHost({ authorized: [key.publicKey] });
  const failure = await failureOf(dialSocket(await open([hopTo(host)]), "/nowhere/at/all.sock"));
  expect(failure.message).toContain("reach /nowhere/at/all.sock on root@127.0.0.1");
  expect(failure.hint).toContain("davit-agent");
});

test("a connection that ends during a dial is blamed, not the agent", async () => {
  const connection = await open([hopTo(await startFakeHost({ authorized: [key.publicKey] }))]);
  const dialling = dialSocket(connection, CONTROL_SOCKET);
  connection.client.destroy();
  const failure = await failureOf(dialling);
  expect(failure.message).toMatch(/^the SSH connection to root@127\S+ ended: the host closed the connection$/);
  expect(failure.hint).not.toContain("davit-agent");
});
