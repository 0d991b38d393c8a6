// Tells the Linux capabilities that every container has from those that a service adds. Pure.

/** The capabilities that Docker gives every container. Compose files often drop all and add some back. */
const DEFAULT_CAPABILITIES: ReadonlySet<string> = new Set(
  "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT".split(
    " ",
  ),
);

/** Returns the plain names of those entries of `cap_add` that go beyond the default. */
export function addedCapabilities(capAdd: readonly string[]): readonly string[] {
  return capAdd
    .map((text) => text.toUpperCase().replace(/^CAP_/, ""))
    .filter((name) => !DEFAULT_CAPABILITIES.has(name));
}
