// Reads what a member of a pair (the primary coordinator or its standby) must know about the machine that it runs on.

import { readFileOrEmpty } from "#ssh/base/local-file.ts";
import { PAIR_MEMBER_SOCKET, NODE_FILE, SSH_USER } from "#ssh/base/paths.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";

export type Machine = {
  /** Whether this process is the service of `davit install`, which systemd restarts after every exit. */
  readonly runsAsSystemdService: () => boolean;
  /** The ID of the node on this machine, if there is one. */
  readonly nodeId: () => string | undefined;
  /** The group ID of the SSH user that the other member uses to log in. */
  readonly sshUserGroupId: () => number | undefined;
  readonly memberSocket: string;
};

export const THIS_MACHINE: Machine = {
  runsAsSystemdService: () => /\/davit\.service$/m.test(readFileOrEmpty("/proc/self/cgroup")),
  nodeId: () => parseNodeFile(readFileOrEmpty(NODE_FILE))?.nodeId,
  sshUserGroupId: () => {
    const id = new RegExp(`^${SSH_USER}:[^:]*:(\\d+):`, "m").exec(readFileOrEmpty("/etc/group"))?.[1];
    return id === undefined ? undefined : Number(id);
  },
  memberSocket: PAIR_MEMBER_SOCKET,
};
