// Defines the errors of an SSH connection that could not be opened. Their fields say which host has failed, and why.

import { DavitError } from "#core/base/errors.ts";
import { formatTarget, type SshTarget } from "./target.ts";

/** Thrown if a host cannot be reached, or its SSH handshake fails. `reason` is the message without the host's name. */
export class ConnectError extends DavitError {
  readonly target: string;
  readonly reason: string;
  /** Set if the host has presented another key than the expected one. */
  readonly fingerprint: string | undefined;

  constructor(
    target: SshTarget,
    reason: string,
    options: ConstructorParameters<typeof DavitError>[2] & {
      readonly fingerprint?: string;
      readonly through?: SshTarget;
    },
  ) {
    const name = formatTarget(target) + (options.through ? ` through ${formatTarget(options.through)}` : "");
    super("ssh_failed", `cannot connect to ${name}: ${reason}`, options);
    this.target = name;
    this.reason = reason;
    this.fingerprint = options.fingerprint;
  }
}
