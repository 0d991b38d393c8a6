// Provides services that must never run twice for lab tests. Each of their containers writes its fencing token to a log
// many times a second, so the order of the lines shows whether two have run at the same time.

import type { LabStack, ServiceText } from "./stack.ts";

/** A folder of each host. Lab hosts have it on this machine's file system, so one file can be linked into all. */
export const LOG_FOLDER = "/var/lib/containers";
export const LEASE_SECONDS = 20;

/** `$$` is Compose's escape for `$`. */
const WRITER = `say() { echo "$$SERVICE $$DAVIT_FENCING_TOKEN $$NODE $$1" >>/log/writers.log; }
trap 'say stopped; exit' TERM
while :; do say wrote; sleep "$$PAUSE_SECONDS"; done`;

export function writerService(stack: LabStack, more: ServiceText = {}, pauseSeconds = 0.05): ServiceText {
  return {
    image: stack.image("v1"),
    command: ["sh", "-c", WRITER],
    environment: { SERVICE: "{{.Service.Name}}", NODE: "{{.Node.Hostname}}", PAUSE_SECONDS: String(pauseSeconds) },
    volumes: [`${LOG_FOLDER}:/log`],
    stop_grace_period: "2s",
    "x-davit": { on_lease_lost: "stop", lease: `${LEASE_SECONDS}s`, drain: "0s", unpinned: ["/log"] },
    ...more,
  };
}

/** Consecutive lines of one task. `lastWord` is "stopped" if it got SIGTERM, and "wrote" if it runs or was killed. */
export type Turn = { readonly token: bigint; readonly node: string; readonly lastWord: string };

/** Returns the turns of a service's tasks in the order of the log. Tasks that overlap have several turns each. */
export function turnsOf(log: string, service: string): readonly Turn[] {
  const lines = log.split("\n").flatMap((line) => {
    const [name, token = "", node = "", lastWord] = line.split(" ");
    return name === service && lastWord !== undefined ? [{ token: BigInt(token), node, lastWord }] : [];
  });
  return lines.filter(({ token }, index) => lines[index + 1]?.token !== token);
}

/** A script for a host. Docker's starts of containers then hang for as long as /run/hold exists. */
export const HOLD_STARTS = `runc=$(command -v runc); mv "$runc" "$runc.real"
cat >"$runc" <<END
#!/bin/sh
case " \\$* " in *" create "*) while [ -e /run/hold ]; do touch /run/held; sleep 0.2; done ;; esac
exec $runc.real "\\$@"
END
chmod +x "$runc"; touch /run/hold`;
