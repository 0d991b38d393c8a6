// Detects whether containerd hangs or stays stopped. Docker then still answers pings, but cannot start or stop
// containers and does not notice when they exit. When in doubt, the check passes, because a false report of an outage
// would move the node's tasks to other nodes. So the check passes if the path of containerd's socket is unknown, or if
// a connection error does not show that containerd is stopped.

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { basename, isAbsolute } from "node:path";
import { EngineError } from "../../../src/ports/container-engine.ts";

/**
 * The HTTP/2 client preface and an empty SETTINGS frame. A gRPC server answers with its own settings. Each check uses a
 * new connection, because gRPC closes a connection that sends frequent PING frames.
 */
const HTTP2_GREETING = Buffer.concat([
  Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]),
]);

type ProbeResult = "stopped" | "passed";

export class ContainerdCheck {
  readonly #dockerSocketPath: string;
  readonly #timeoutMs: number;
  /**
   * Probes that containerd has not answered yet, by socket path. Later checks wait for the same probe instead of
   * connecting again. New connections would fill the listen queue of a hung containerd, and the resulting connection
   * error would count as a passed check.
   */
  readonly #pendingProbes = new Map<string, Promise<ProbeResult>>();
  /**
   * The time (monotonic clock) since which nothing has been listening on containerd's socket. Undefined while
   * containerd listens.
   */
  #stoppedSinceMs: number | undefined;

  constructor(dockerSocketPath: string, timeoutMs: number) {
    this.#dockerSocketPath = dockerSocketPath;
    this.#timeoutMs = timeoutMs;
  }

  /** Throws if Docker's containerd does not answer in time, or has been stopped for longer than a restart takes. */
  async run(): Promise<void> {
    const socketPath = await findContainerdSocket(this.#dockerSocketPath);
    if (socketPath === undefined) return;
    const probe =
      this.#pendingProbes.get(socketPath) ??
      probeSocket(socketPath).finally(() => this.#removePendingProbe(socketPath));
    this.#pendingProbes.set(socketPath, probe);
    const probeResult = await new Promise<ProbeResult>((resolve, reject) => {
      // The error kind is not "timeout", because users would then see a generic Docker timeout instead of this message.
      const fail = (): void =>
        reject(
          new EngineError(
            "failed",
            `containerd did not answer within ${this.#timeoutMs / 1_000} s; restart containerd`,
          ),
        );
      const timer = setTimeout(fail, this.#timeoutMs);
      void probe.finally(() => clearTimeout(timer)).then(resolve);
    });
    this.#stoppedSinceMs = probeResult === "stopped" ? (this.#stoppedSinceMs ?? performance.now()) : undefined;
    if (this.#stoppedSinceMs !== undefined && performance.now() - this.#stoppedSinceMs >= this.#timeoutMs)
      throw new EngineError("failed", "containerd is not running; run 'systemctl start containerd'");
  }

  #removePendingProbe(socketPath: string): void {
    this.#pendingProbes.delete(socketPath);
  }
}

/**
 * Returns the `--containerd` option of the running Docker daemon, whose process ID is in docker.pid next to
 * docker.sock. Docker's `/info` cannot be used: only new versions include the socket path, and the call blocks if
 * containerd hangs.
 */
async function findContainerdSocket(dockerSocketPath: string): Promise<string | undefined> {
  const pid = await readOrEmpty(`${dockerSocketPath.replace(/\.sock$/, "")}.pid`);
  if (!/^\d+$/.test(pid.trim())) return undefined;
  const commandLine = await readOrEmpty(`/proc/${pid.trim()}/cmdline`);
  const [program = "", ...args] = commandLine.replaceAll("\0--containerd=", "\0--containerd\0").split("\0");
  const optionIndex = args.lastIndexOf("--containerd");
  if (basename(program) !== "dockerd" || optionIndex === -1) return undefined;
  const socketPath = (args[optionIndex + 1] ?? "").replace(/^unix:\/\//, "");
  // A Docker in its own mount namespace may have a socket that the agent cannot see.
  const isHidden = !existsSync(socketPath) && existsSync(`/proc/${pid.trim()}/root${socketPath}`);
  return isAbsolute(socketPath) && !isHidden ? socketPath : undefined;
}

function readOrEmpty(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

/** Resolves when the server sends something, or when the connection fails or closes. */
function probeSocket(socketPath: string): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const socket = createConnection({ path: socketPath }, () => socket.write(HTTP2_GREETING));
    const finish = (): void => {
      socket.destroy();
      resolve("passed");
    };
    socket.on("error", ({ code }: NodeJS.ErrnoException) => {
      if (code === "ENOENT" || code === "ECONNREFUSED") resolve("stopped");
    });
    // An unanswered connection must not keep a stopping agent alive.
    socket.on("data", finish).on("error", finish).on("close", finish).unref();
  });
}
