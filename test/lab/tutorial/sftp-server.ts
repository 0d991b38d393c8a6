// Starts the backup server of the manual's examples: the host nas, with the user ann.

import type { Lab } from "../harness/lab.ts";

/** Returns the private key for ann's account. */
export async function startSftpServer(lab: Lab): Promise<string> {
  await lab.add("nas", "bare");
  return await lab.on(
    "nas",
    `set -e; useradd -m -p '*' ann; mkdir ~ann/.ssh; install -d -o ann /backups
    ssh-keygen -q -t ed25519 -N '' -f key; cp key.pub ~ann/.ssh/authorized_keys; cat key`,
  );
}
