// Finds everything that keeps a machine from running the demo's virtual hosts, so that its user learns it at once and
// not after minutes of downloads. It installs nothing. Plain Node without packages, and it must also load in a Node.js
// that is too old.

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import process from "node:process";

const OLDEST_NODE = 26;
/** For the disks of three hosts, and at the first run also for the files that they are made of. */
const SPACE_GB = { first: 4, later: 2 };

/**
 * A fact is absent if it cannot be found out, such as the kernel's rights without root.
 * @typedef {object} Machine
 * @property {string} nodeVersion
 * @property {string} platform
 * @property {boolean} isRoot
 * @property {boolean} runsBinary
 * @property {boolean} [hasApt]
 * @property {boolean} [knowsMirror]
 * @property {boolean} [isPrepared]
 * @property {{ path: string, fileSystem: string, freeGb: number }} [disk]
 * @property {readonly string[]} [kernelLacks]
 */

/** @type {(script: string, ...argv: string[]) => string | undefined} */
function outputOf(script, ...argv) {
  const { status, stdout } = spawnSync("sh", ["-c", `PATH=$PATH:/usr/sbin:/sbin; ${script}`, "sh", ...argv]);
  return status === 0 ? String(stdout).trim() : undefined;
}

/** @type {(script: string) => boolean} */
function succeeds(script) {
  return outputOf(script) !== undefined;
}

/** @type {(env: NodeJS.ProcessEnv) => Machine} */
export function inspectMachine(env) {
  const isRoot = process.getuid?.() === 0;
  const runsBinary = process.arch === "x64" || Boolean(env.DAVIT_BINARY);
  const basics = { nodeVersion: process.versions.node, platform: process.platform, isRoot, runsBinary };
  if (process.platform !== "linux") return basics;
  const path = env.LAB || "/var/lib/davit-lab";
  let existing = path;
  while (!existsSync(existing)) existing = dirname(existing);
  const [fileSystem, blocks, blockBytes] = (outputOf("stat -fc '%T %a %S' \"$1\"", existing) ?? "").split(" ");
  return {
    ...basics,
    hasApt: succeeds("command -v apt-get"),
    knowsMirror: Boolean(env.MIRROR) || succeeds("grep -qx ID=debian /etc/os-release"),
    isPrepared: existsSync(`${env.BASE || "/var/lib/davit-lab/base"}/${env.SUITE || "bookworm"}/bare`),
    disk: { path, fileSystem, freeGb: (Number(blocks) * Number(blockBytes)) / 1e9 },
    kernelLacks: isRoot ? probeKernel() : [],
  };
}

/**
 * The trials run in a network namespace that ends with them. One whose program is not installed yet counts as passed.
 * @type {() => string[]}
 */
function probeKernel() {
  const namespaces = succeeds("unshare --net --mount true");
  const passes = (program, argv) =>
    !namespaces || succeeds(`! command -v ${program} || unshare --net ${program} ${argv}`);
  return Object.entries({
    namespaces,
    "writable cgroups": succeeds("[ -w /sys/fs/cgroup/cgroup.procs ] || [ -w /sys/fs/cgroup/memory ]"),
    overlayfs: succeeds("grep -qw overlay /proc/filesystems || modprobe --dry-run overlay"),
    bridges: passes("ip", "link add trial type bridge"),
    veth: passes("ip", "link add trial type veth peer name other"),
    "nftables for bridges": passes("nft", "add table bridge trial"),
    "WireGuard or /dev/net/tun": existsSync("/dev/net/tun") || passes("ip", "link add trial type wireguard"),
  }).flatMap(([name, isThere]) => (isThere ? [] : [name]));
}

/** @type {(version: string) => string | undefined} */
export function nodeObstacle(version) {
  if (Number.parseInt(version, 10) >= OLDEST_NODE) return undefined;
  return `Node.js ${version} is too old: install ${OLDEST_NODE} or newer`;
}

/** @type {(machine: Machine) => string[]} */
export function labObstacles(machine) {
  const { disk, kernelLacks = [] } = machine;
  const isLinux = machine.platform === "linux";
  const spaceGb = machine.isPrepared ? SPACE_GB.later : SPACE_GB.first;
  return [
    nodeObstacle(machine.nodeVersion),
    !isLinux && "this is not Linux: use a virtual machine with Debian 12",
    !machine.runsBinary && "the processor is not x86_64: use a machine with one",
    isLinux && !machine.isRoot && "you are not root: run it again as root",
    machine.hasApt === false && "there is no apt-get to install its tools: use a virtual machine with Debian 12",
    machine.hasApt &&
      !machine.knowsMirror &&
      !machine.isPrepared &&
      "the hosts run Debian, and this system does not: set MIRROR to the address of a Debian mirror",
    kernelLacks.length > 0 &&
      `the kernel gives it no ${kernelLacks.join(", no ")}: use a virtual machine with Debian 12, not a container`,
    ["overlayfs", "tmpfs", "nfs"].includes(disk?.fileSystem) &&
      `${disk.path} is on ${disk.fileSystem}, which cannot hold the hosts' disks: set LAB to a folder on ext4 or XFS`,
    disk?.freeGb < spaceGb && `${disk.path} has ${disk.freeGb.toFixed(1)} GB free: make room for ${spaceGb} GB`,
  ].filter(Boolean);
}

/**
 * Returns each command that the lab installs for itself, with its Debian package.
 * @type {() => string[][]}
 */
export function labCommands() {
  const script = readFileSync(new URL("../test/lab/harness/hosts/lab-build", import.meta.url), "utf8");
  return [...script.matchAll(/(?:^|; )has ([\w.-]+) ([\w-]+)/gm)].map((match) => match.slice(1));
}
