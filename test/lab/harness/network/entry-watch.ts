// Observes the conntrack entries of lab hosts, so that a test can say why a connection was lost. A connection whose
// entry is deleted fails about 200 ms later with a reset, and leaves no trace in any log.

import { waitUntil } from "../cluster.ts";
import type { Lab } from "../lab.ts";

const TABLE = "ip entry_watch";
const PORTS = "ip saddr . tcp sport . ip daddr . tcp dport";
const SET = "type ipv4_addr . inet_service . ipv4_addr . inet_service; flags dynamic, timeout; timeout 5m;";
const RULES = `table ${TABLE} {
  set without_entry { ${SET} }
  set invalid { ${SET} }
  chain watch {
    type filter hook prerouting priority mangle;
    ct state new tcp flags & syn == 0 add @without_entry { ${PORTS} }
    ct state invalid add @invalid { ${PORTS} }
  }
}`;

/** Records the packets that match no entry, or that conntrack finds invalid. The kernel does this at almost no cost. */
export class EntryWatch {
  readonly #lab: Lab;
  readonly #nodes: readonly string[];

  constructor(lab: Lab, nodes: readonly string[]) {
    this.#lab = lab;
    this.#nodes = nodes;
  }

  async start(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => this.#lab.on(node, `nft '${RULES}'`)));
  }

  async stop(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => this.#lab.on(node, `nft delete table ${TABLE}`)));
  }

  /**
   * Lists for each node the recorded packets of these client ports. Adds when containers ended and what the agent
   * logged since `startMs`, a value of `performance.now()`.
   */
  async describe(ports: readonly number[], startMs: number): Promise<string> {
    const since = ((performance.timeOrigin + startMs) / 1_000).toFixed(3);
    const reports = this.#nodes.map(async (node) => [
      `--- ${node}`,
      ...(await this.#packets(node, "without_entry", ports)),
      ...(await this.#packets(node, "invalid", ports)),
      await this.#lab.on(
        node,
        `docker events --since ${since} --until 0s -f event=die --format '{{.TimeNano}} a container ended'`,
      ),
      await this.#lab.on(node, `journalctl -q -u davit-agent -o short-unix --since @${since}`),
    ]);
    return [`0 s is ${since}`, ...(await Promise.all(reports)).flat()].join("\n");
  }

  async #packets(node: string, set: string, ports: readonly number[]): Promise<readonly string[]> {
    const listing = await this.#lab.on(node, `nft list set ${TABLE} ${set}`);
    return [...listing.matchAll(/(\S+) \. (\d+) \. (\S+) \. (\d+)/g)]
      .filter(([, , from, , to]) => ports.includes(Number(from)) || ports.includes(Number(to)))
      .map(([tuple]) => `packet ${set}: ${tuple}`);
  }
}

const EVENTS_PATH = "/run/conntrack-events";

/** Records the entries for a port that programs on a node delete, until `stop` returns them as lines of `conntrack`. */
export async function watchDeletions(
  lab: Lab,
  node: string,
  port: number,
): Promise<{ stop(): Promise<readonly string[]> }> {
  const events = `conntrack -E -e DESTROY -o userspace -p tcp --dport ${port}`;
  await lab.on(
    node,
    `systemd-run --quiet --collect --unit=conntrack-events -p StandardOutput=truncate:${EVENTS_PATH} ${events}`,
  );
  const read = async (): Promise<readonly string[]> =>
    (await lab.on(node, `cat ${EVENTS_PATH}`)).split("\n").filter((line) => line.includes("[USERSPACE]"));
  /** Creates and deletes an entry until its event is recorded. All earlier events have been recorded by then. */
  const untilRecorded = (sourcePort: number): Promise<number> => {
    const entry = `-p tcp -s 192.0.2.1 -d 192.0.2.2 --sport ${sourcePort} --dport ${port}`;
    return waitUntil("deletions are recorded", 20_000, async () => {
      await lab.on(node, `conntrack -I ${entry} --state ESTABLISHED -t 60 && conntrack -D ${entry}`);
      return (await read()).some((line) => line.includes(` sport=${sourcePort} `));
    });
  };
  await untilRecorded(1);
  return {
    async stop() {
      await untilRecorded(2);
      await lab.on(node, "systemctl stop conntrack-events");
      return (await read()).filter((line) => !line.includes(" src=192.0.2.1 "));
    },
  };
}
