// Keeps a clone of a node out of the WireGuard mesh. A clone has the node's key, so peers would send the node's
// traffic to the clone. While the coordinator is connected, the agent records the machine's hardware IDs and IP
// addresses. If the host later has none of the recorded values, it counts as a clone until the coordinator connects. A
// host with at least one recorded value does not count as a clone, so the real node can change either its address or
// its hardware.

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { readIfExists } from "../../os/disk.ts";
import { writeIfChanged } from "../../os/files.ts";

/** A network interface. `address` is its MAC address, and `addresses` are its IPv4 addresses in CIDR notation. */
export type NetworkInterface = { readonly address: string; readonly addresses: readonly string[] };

export type Machine = {
  /** The UUID in the firmware. A hypervisor gives each clone of a virtual machine a new one. */
  readonly firmwareId: string | undefined;
  /** All network interfaces by name, each with its MAC address and its IPv4 addresses in CIDR notation. */
  readonly links: ReadonlyMap<string, NetworkInterface>;
  /**
   * The interfaces that connect to other nodes. Other interfaces, such as Docker's bridges, are identical on a clone.
   */
  readonly uplinks: readonly string[];
  /** Set on an edge node, which the coordinator cannot reach while it stays out of the mesh. */
  readonly isEdgeNode?: boolean;
};

/** UUIDs that manufacturers leave on all of their boards. */
const PLACEHOLDER_ID =
  /^(03000200-0400-0500-0006-000700080009|00020003-0004-0005-0006-000700080009|12345678-.*|[0f-]*)$/i;
const NO_MAC_ADDRESS = /^[0:.]*$/;

/**
 * Returns the firmware's UUID, or undefined if there is no usable one. Also returns undefined in a container, because a
 * container sees the UUID of its host.
 */
export async function readFirmwareId(): Promise<string | undefined> {
  if ((await readIfExists("/run/systemd/container")) !== undefined) return undefined;
  const id = (await readFile("/sys/class/dmi/id/product_uuid", "utf8").catch(() => "")).trim();
  return PLACEHOLDER_ID.test(id) ? undefined : id;
}

/** Returns the interfaces that are hardware. */
export function findNetworkCards(links: Iterable<string>): readonly string[] {
  return [...links].filter((link) => existsSync(`/sys/class/net/${link}/device`));
}

/** Returns the reason if the host must stay out of the mesh. Updates the recorded IDs and addresses in `directory`. */
export async function detectClone(
  directory: string,
  machine: Machine,
  isCoordinatorConnected: boolean,
): Promise<string | undefined> {
  // restore-mesh.sh reads the IDs too.
  const [idsFile, addressesFile] = [`${directory}/machine-ids`, `${directory}/machine-addresses`];
  const recordedIds = await readLines(idsFile);
  if (isCoordinatorConnected || recordedIds.length === 0) {
    const uplinks = machine.uplinks.flatMap((name) => machine.links.get(name) ?? []);
    if (uplinks.length === 0) return undefined;
    await writeLines(addressesFile, ipAddressesOf(uplinks));
    await writeLines(idsFile, machine.firmwareId === undefined ? macAddressesOf(uplinks) : [machine.firmwareId]);
    return undefined;
  }
  const links = [...machine.links.values()];
  const current = new Set([machine.firmwareId, ...macAddressesOf(links), ...ipAddressesOf(links)]);
  if ([...recordedIds, ...(await readLines(addressesFile))].some((value) => current.has(value))) return undefined;
  return (
    "this disk now runs on another machine with another address, so the host stays out of the mesh. " +
    (machine.isEdgeNode === true
      ? "If this machine replaces the node, run `davit node invite NODE` and join it again"
      : "If this machine replaces the node, run `davit node update NODE --address ADDRESS`. If it is a clone, run `davit node add USER@HOST`")
  );
}

function macAddressesOf(links: readonly NetworkInterface[]): readonly string[] {
  return links.map(({ address }) => address).filter((address) => !NO_MAC_ADDRESS.test(address));
}

function ipAddressesOf(links: readonly NetworkInterface[]): readonly string[] {
  return links.flatMap(({ addresses }) => addresses.map((cidr) => cidr.split("/")[0] ?? ""));
}

async function readLines(path: string): Promise<readonly string[]> {
  return ((await readIfExists(path)) ?? "").split("\n").filter((line) => line !== "");
}

async function writeLines(path: string, lines: readonly string[]): Promise<void> {
  await writeIfChanged(path, lines.map((line) => `${line}\n`).join(""));
}
