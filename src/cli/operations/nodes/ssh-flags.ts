// Defines the flags with which `davit init` and `davit node add` log in to hosts.

import type { CliContext } from "../../base/context.ts";
import { booleanFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";

export type SshFlags = {
  readonly identity?: readonly string[];
  readonly acceptHostKey: boolean;
  readonly sudoPasswordStdin: boolean;
  readonly sshConfig?: string;
};

export const SSH_FLAGS = {
  identity: repeatableFlag("FILE", "private key file; no other key is used"),
  acceptHostKey: booleanFlag("accept new host keys without asking"),
  sudoPasswordStdin: booleanFlag("read the sudo password from standard input"),
  sshConfig: stringFlag("FILE", "use this file instead of ~/.ssh/config"),
} as const;

export const VERBOSE_FLAG = booleanFlag("show each step");

export async function readSudoPassword(context: CliContext, flags: SshFlags): Promise<string | undefined> {
  return flags.sudoPasswordStdin ? (await context.readStdin()).replace(/\r?\n$/, "") : undefined;
}
