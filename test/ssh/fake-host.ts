// Provides a fake SSH host for tests: the server of the ssh2 package on a loopback port. It runs commands with the real
// /bin/sh and can simulate failures.

import { spawn } from "node:child_process";
import { type AddressInfo, connect as connectLocal, createServer, type Socket } from "node:net";
import { type Connection as ServerConnection, Server, type ServerConnectionListener, utils } from "ssh2";
import { createKeyPair, type SshKeyPair } from "#ssh/base/key-pair.ts";
import type { Credentials, SshTarget } from "#ssh/base/target.ts";
import { publicKeyLine } from "./public-key.ts";

export function makeKey(): SshKeyPair {
  return createKeyPair("");
}

export type FakeHostOptions = {
  /** The public key lines that are allowed to log in. */
  readonly authorized: readonly string[];
  /** "none" lets everybody in, as Tailscale SSH does within its network. "password" accepts no key. */
  readonly loginMethod?: "none" | "password";
  readonly software?: string;
  readonly allowsSocketForwarding?: boolean;
  /** Never answers a request for a socket stream, like an sshd that is still setting up the session. */
  readonly ignoresSocketRequests?: boolean;
  /** The number of sessions after which a connection gets no further one. */
  readonly maxSessions?: number;
  readonly allowsTcpForwarding?: boolean;
  /** Agrees to listen on a socket for the client, but does not create it. */
  readonly acceptsListeners?: boolean;
  /** Produces a command's output instead of running it in a shell. */
  readonly onCommand?: (command: string) => string;
  /** Answers each chunk of a command's input instead of running it in a shell. */
  readonly onInput?: (input: string) => string;
};

export type FakeHost = {
  readonly target: SshTarget;
  readonly hostKey: string;
  /** The command lines that the host received. */
  readonly commands: string[];
  readonly keysTried: string[];
  close(): Promise<void>;
};

const servers = new Set<Server>();

/** Starts a fake host. `closeFakeHosts` stops all of them. */
export async function startFakeHost(options: FakeHostOptions): Promise<FakeHost> {
  const key = makeKey();
  const commands: string[] = [];
  const keysTried: string[] = [];
  const open = new Set<ServerConnection>();
  const serve: ServerConnectionListener = (client) => {
    open.add(client);
    client.on("error", () => undefined);
    client.on("close", () => open.delete(client));
    authenticate(client, options, keysTried);
    if (options.acceptsListeners === true) client.on("request", (accept) => accept?.());
    client.on("ready", () => {
      acceptSessions(client, options, commands);
    });
  };
  const server = new Server(
    {
      hostKeys: [key.privateKey],
      ident: options.software ?? (options.loginMethod === "none" ? "Tailscale" : "OpenSSH_9.2"),
    },
    serve,
  );
  servers.add(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address() as AddressInfo;
  return {
    target: { user: "root", host: "127.0.0.1", port: address.port },
    hostKey: publicKeyLine(key.privateKey),
    commands,
    keysTried,
    close: async () => {
      for (const client of open) client.end();
      await new Promise<void>((resolve) => server.close(() => resolve()));
      servers.delete(server);
    },
  };
}

export function closeFakeHosts(): void {
  for (const server of servers) server.close();
  servers.clear();
}

export function credentialsOf(...keys: readonly SshKeyPair[]): Credentials {
  return { identities: keys.map((key) => key.privateKey) };
}

function authenticate(client: ServerConnection, options: FakeHostOptions, keysTried: string[]): void {
  client.on("authentication", (context) => {
    if (options.loginMethod === "none" && context.method === "none") return context.accept();
    if (options.loginMethod === "password") return context.reject(["password"]);
    if (context.method !== "publickey") return context.reject(["publickey"]);
    const offered = `${context.key.algo} ${context.key.data.toString("base64")}`;
    keysTried.push(offered);
    const isAuthorized = options.authorized.some((line) => line.startsWith(offered));
    const [key, { blob, signature, hashAlgo }] = [utils.parseKey(offered), context];
    const isForged = blob && signature && (key instanceof Error || !key.verify(blob, signature, hashAlgo));
    if (isAuthorized && isForged !== true) return context.accept();
    return context.reject(["publickey"]);
  });
}

function acceptSessions(client: ServerConnection, options: FakeHostOptions, commands: string[]): void {
  let sessionCount = 0;
  client.on("session", (accept, reject) => {
    if (++sessionCount > (options.maxSessions ?? Infinity)) return reject();
    const session = accept();
    session.on("exec", (acceptExec, _reject, { command }) => {
      commands.push(command);
      const channel = acceptExec();
      const { onInput } = options;
      if (onInput !== undefined)
        return void channel.on("data", (input: Buffer) => channel.write(onInput(String(input))));
      if (options.onCommand !== undefined) {
        channel.write(options.onCommand(command));
        channel.exit(0);
        channel.end();
        return;
      }
      const child = spawn("/bin/sh", ["-c", command]);
      channel.pipe(child.stdin);
      child.stdin.on("error", () => undefined);
      child.stdout.on("data", (chunk) => channel.write(chunk));
      child.stderr.on("data", (chunk) => channel.stderr.write(chunk));
      child.on("close", (code) => {
        channel.exit(code ?? 1);
        channel.end();
      });
    });
  });
  client.on("openssh.streamlocal", (accept, reject, info) => {
    if (options.ignoresSocketRequests === true) return;
    if (options.allowsSocketForwarding === false) return reject();
    const socket = connectLocal(info.socketPath);
    socket.once("error", reject);
    socket.once("connect", () => {
      const channel = accept();
      channel.on("error", () => socket.destroy());
      channel.pipe(socket).pipe(channel);
    });
  });
  client.on("tcpip", (accept, reject, info) => {
    if (options.allowsTcpForwarding === false) return reject();
    const channel = accept();
    const socket = connectLocal({ port: info.destPort, host: info.destIP, allowHalfOpen: true });
    socket.on("error", () => channel.close());
    channel.on("error", () => socket.destroy());
    channel.pipe(socket).pipe(channel, { end: false });
    // Like OpenSSH, send EOF when the target closes, and keep the channel open until the client closes it too.
    socket.on("end", () => channel.eof());
  });
}

export type Relay = {
  readonly port: number;
  /** Drops all further data in both directions without closing the connections. */ cut(): void;
  close(): void;
};

/** Starts a TCP relay to a host. The test can cut it to simulate a network failure. */
export async function startRelay(port: number, host = "127.0.0.1"): Promise<Relay> {
  const sockets = new Set<Socket>();
  let isCut = false;
  const server = createServer((near) => {
    const far = connectLocal(port, host);
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(from);
      from.on("error", () => undefined);
      from.on("data", (chunk) => {
        if (!isCut) to.write(chunk);
      });
      from.on("close", () => {
        if (!isCut) to.destroy();
      });
    }
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address() as AddressInfo;
  return {
    port: address.port,
    cut: () => {
      isCut = true;
    },
    close: () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}
