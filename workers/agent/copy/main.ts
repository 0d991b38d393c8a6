// Runs one `davit cp` on a node, as a helper process of the agent. It uses the mounts that the container really has.
// `docker cp` builds them again, which fails for a file that is mounted onto a link, such as /etc/localtime. It also
// cannot write a single mounted file, and keeps no owners.

import { readFileSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import { reasonOf } from "#core/base/errors.ts";
import { ContainerFile, toBytes } from "./container-files.ts";
import { decompressed } from "./decompress.ts";
import { pack } from "./pack.ts";
import { type Container, unpack } from "./unpack.ts";

/** The archive is on standard input or output. Returns the exit code. */
export async function runCopyHelper([
  direction,
  containerId = "",
  pid = "",
  path = "",
]: readonly string[]): Promise<number> {
  try {
    const container = openContainer(containerId, pid);
    if (direction === "upload") await unpack(container, toBytes(path), decompressed(process.stdin));
    else for (const bytes of pack(container.root, toBytes(path))) await write(process.stdout, bytes);
    return 0;
  } catch (error) {
    await write(process.stderr, Buffer.from(describe(error), "latin1"));
    return 1;
  }
}

function openContainer(containerId: string, pid: string): Container {
  // The open folder stays that of this process, even if another one gets its number.
  using folder = new ContainerFile(`/proc/${pid}`, "");
  const read = (name: string): string => readFileSync(`${folder.handle}/${name}`, "latin1");
  if (!read("cgroup").includes(containerId)) throw new Error("the container has just stopped: try again");
  const [, uid, gid] = /^Uid:\s+\d+\s+(\d+).*\nGid:\s+\d+\s+(\d+)/m.exec(read("status")) ?? [];
  const mounts = read("mountinfo")
    .split("\n")
    .flatMap((line) => line.split(" ")[4] ?? [])
    .map((mount) => mount.replaceAll(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8))));
  return {
    root: new ContainerFile(`${folder.handle}/root/.`, "/"),
    mounts: mounts.filter((mount) => mount !== "/"),
    program: { uid: Number(uid), gid: Number(gid) },
  };
}

function write(stream: NodeJS.WriteStream, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => void stream.write(bytes, (error) => (error ? reject(error) : resolve())));
}

/** The system's own message names a path on the host, which tells the user nothing. */
function describe(error: unknown): string {
  const { code, errno = 0 } = error as NodeJS.ErrnoException;
  if (code === "EROFS")
    return "the container has it read-only. If it comes from your project, edit it there and deploy";
  return getSystemErrorMap().get(errno)?.[1] ?? reasonOf(error);
}
