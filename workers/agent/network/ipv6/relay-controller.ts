// Lets published ports answer on the host's IPv6 addresses, by opening and closing the sockets of the relay (see
// ipv6-relay-plan.ts). A host without a reachable IPv6 address gets no sockets. A port that cannot be opened is
// reported, and blocks nothing else.

import { reasonOf } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkController, NetworkView } from "#ports/node-network.ts";
import type { Ipv6Address } from "../../host/ipv6-addresses.ts";
import { portName, relayedPorts } from "../base/ipv6-relay-plan.ts";
import { KernelWatch } from "../firewall/kernel-watch.ts";
import { TcpRelay } from "./tcp-relay.ts";
import { UdpRelay } from "./udp-relay.ts";

type RelayContext = { readonly clock: Clock; readonly log: Log; readonly readAddresses: () => readonly Ipv6Address[] };
/** `port` is a name such as "8080/tcp". */
type PlannedSocket = { readonly port: string; readonly open: () => Promise<{ close(): void }> };

export class Ipv6RelayController implements NetworkController {
  readonly name = "IPv6";
  readonly servesOnlyExternalClients = true;
  readonly #clock: Clock;
  readonly #readAddresses: RelayContext["readAddresses"];
  readonly #tcp: TcpRelay;
  readonly #udp: UdpRelay;
  readonly #sockets = new Map<string, { readonly port: string; readonly socket: { close(): void } }>();
  #problem: string | undefined;

  constructor({ clock, log, readAddresses }: RelayContext) {
    this.#clock = clock;
    this.#readAddresses = readAddresses;
    this.#tcp = new TcpRelay(log);
    this.#udp = new UdpRelay(clock);
  }

  get reportedProblem(): string | undefined {
    return this.#problem;
  }

  /** The ports that the relay listens on, such as "8080/tcp". */
  get openPorts(): readonly string[] {
    return [...this.#sockets.values()].map(({ port }) => port);
  }

  /** Each advertisement of a router renews the addresses, so most of the kernel's events change nothing. */
  watch(onOutsideChange: () => void): () => void {
    let known = this.#reachableAddresses().join();
    const watch = new KernelWatch(
      { argv: ["ip", "-6", "monitor", "address"], isRelevant: () => true },
      this.#clock,
      () => {
        const current = this.#reachableAddresses().join();
        if (current !== known) onOutsideChange();
        known = current;
      },
    );
    watch.start();
    return () => watch.close();
  }

  async apply(view: NetworkView): Promise<void> {
    const planned = this.#planSockets(view);
    this.#closeAllExcept(planned);
    const failures = new Map<string, string>();
    for (const [key, { port, open }] of planned) {
      if (this.#sockets.has(key)) continue;
      try {
        this.#sockets.set(key, { port, socket: await open() });
      } catch (error) {
        failures.set(port, describeFailure(error));
      }
    }
    const problems = [...failures].slice(0, 3).map(([port, why]) => `port ${port} does not answer over IPv6: ${why}`);
    this.#problem = problems.length === 0 ? undefined : problems.join("; ");
  }

  remove(): Promise<void> {
    this.#closeAllExcept(new Map());
    return Promise.resolve();
  }

  #planSockets(view: NetworkView): ReadonlyMap<string, PlannedSocket> {
    const planned = new Map<string, PlannedSocket>();
    const ports = relayedPorts(view);
    const addresses = ports.length === 0 ? [] : this.#reachableAddresses();
    for (const address of addresses) {
      for (const each of ports) {
        const port = portName(each);
        if (each.protocol === "tcp") planned.set(port, { port, open: () => this.#tcp.listen(each.published) });
        else planned.set(`${port} ${address}`, { port, open: () => this.#udp.listen(address, each.published) });
      }
    }
    return planned;
  }

  #reachableAddresses(): readonly string[] {
    return this.#readAddresses().flatMap(({ address, isReachable }) => (isReachable ? [address] : []));
  }

  #closeAllExcept(planned: ReadonlyMap<string, PlannedSocket>): void {
    for (const [key, { socket }] of this.#sockets) {
      if (planned.has(key)) continue;
      socket.close();
      this.#sockets.delete(key);
    }
  }
}

function describeFailure(error: unknown): string {
  return (error as NodeJS.ErrnoException).code === "EADDRINUSE"
    ? "another program listens on it (see `ss -6lntup`); stop that program, or publish another port"
    : reasonOf(error);
}
