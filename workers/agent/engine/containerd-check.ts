// Detects whether containerd hangs or stays stopped. Docker then still answers pings, but cannot start or stop
// containers and does not notice when they exit. When in doubt, the check passes, because a false report of an outage
// would move the node's tasks to other nodes. So the check passes if the path of containerd's socket is unknown, or if
// a connection error does not show that containerd is stopped.

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, isAbsolute } from "node:path";
import { readTextOrEmpty } from "#disk/read-file.ts";
import { EngineError } from "#ports/container-engine.ts";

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
  /** Containerd's socket according to the Docker daemon with this process ID. */
  #known: { readonly pid: string; readonly socketPath: string } | undefined;

  constructor(dockerSocketPath: string, timeoutMs: number) {
    this.#dockerSocketPath = dockerSocketPath;
    this.#timeoutMs = timeoutMs;
  }

  /** Throws if Docker's containerd does not answer in time, or has been stopped for longer than a restart takes. */
  async run(): Promise<void> {
    const socketPath = await this.#findSocket();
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
      throw new EngineError("failed", "containerd is not running; run `systemctl start containerd`");
  }

  /** The process ID of the running Docker daemon is in docker.pid next to docker.sock, on tmpfs. */
  async #findSocket(): Promise<string | undefined> {
    const pid = readTextOrEmpty(`${this.#dockerSocketPath.replace(/\.sock$/, "")}.pid`).trim();
    // While containerd seems stopped, the daemon may be another process that has got the same ID.
    if (this.#known?.pid === pid && this.#stoppedSinceMs === undefined) return this.#known.socketPath;
    const socketPath = /^\d+$/.test(pid) ? await findContainerdSocket(pid) : undefined;
    this.#known = socketPath === undefined ? undefined : { pid, socketPath };
    return socketPath;
  }

  #removePendingProbe(socketPath: string): void {
    this.#pendingProbes.delete(socketPath);
  }
}

/**
 * Returns the `--containerd` option of a Docker daemon. Docker's `/info` cannot be used: only new versions include the
 * socket path, and the call blocks if containerd hangs.
 */
async function findContainerdSocket(pid: string): Promise<string | undefined> {
  const commandLine = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
  const [program = "", ...args] = commandLine.replaceAll("\0--containerd=", "\0--containerd\0").split("\0");
  const optionIndex = args.lastIndexOf("--containerd");
  if (basename(program) !== "dockerd" || optionIndex === -1) return undefined;
  const socketPath = (args[optionIndex + 1] ?? "").replace(/^unix:\/\//, "");
  // A Docker in its own mount namespace may have a socket that the agent cannot see.
  const isHidden = !existsSync(socketPath) && existsSync(`/proc/${pid}/root${socketPath}`);
  return isAbsolute(socketPath) && !isHidden ? socketPath : undefined;
}

/**
 * Resolves when the server sends something, or when the connection fails or closes. It uses Bun's own sockets, because
 * those of node:net cost several times the processor time, every two seconds.
 */
function probeSocket(socketPath: string): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const finish = (socket: { terminate(): void }): void => {
      resolve("passed");
      socket.terminate();
    };
    Bun.connect({
      unix: socketPath,
      socket: {
        open: (socket) => {
          // An unanswered connection must not keep a stopping agent alive.
          socket.unref();
          socket.write(HTTP2_GREETING);
        },
        data: finish,
        error: finish,
        close: () => resolve("passed"),
      },
    }).catch(({ code }: NodeJS.ErrnoException) =>
      resolve(code === "ENOENT" || code === "ECONNREFUSED" ? "stopped" : "passed"),
    );
  });
}
