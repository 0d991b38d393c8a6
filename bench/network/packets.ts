// Measures the overhead of the kernel's packet rules by comparing a service address and a published port with the
// container's own address. Also measures how long it takes to apply the rules for 1,000 services, and to change one
// endpoint.

import { asId } from "#core/base/ids.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import { endpoint, inNetworks, service } from "#test/agent/network/firewall/views.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { NetworkHosts } from "#test/lab/harness/network/hosts.ts";
import { median, type Row } from "../harness/statistics.ts";

const SERVICES = 1_000;
/** Changes per run. One endpoint is alternately removed and added back. */
const CHANGES = 6;
const DOWNLOAD_SECONDS = 1;
const REQUESTS = 2_000;
const MIN_THROUGHPUT_RATIO = 0.9;
const MAX_LATENCY_RATIO = 1.1;
const MAX_APPLY_ALL_MS = 300;
const MAX_APPLY_ONE_MS = 40;
/** Client and server share this core. Waking another one takes longer than a request, and would hide the rules' cost. */
const CORE = 0;

const web = service(1, "web", [endpoint("10.210.1.10")], {
  ports: [{ published: 8_000, target: 8_080, protocol: "tcp" }],
});
const far = service(2, "far", [endpoint("10.210.2.10")]);
const caller = service(3, "caller", [endpoint("10.210.1.11")]);

/**
 * A network path to one of the two containers: the source, the container's own address, and the address that the rules
 * route to it.
 */
type NetworkPath = {
  readonly what: string;
  readonly from: string;
  readonly direct: readonly [string, number];
  readonly led: readonly [string, number];
};

export async function measurePackets(lab: Lab, runs: number): Promise<readonly Row[]> {
  const hosts = new NetworkHosts(lab, 2, "off");
  try {
    await hosts.up();
    await hosts.startKeeping();
    await hosts.applyView([web, far, caller]);
    for (const each of [web, far, caller]) await hosts.run(each);
    const pidOf = (host: string, name: string): Promise<string> =>
      lab.on(host, `docker inspect -f '{{.State.Pid}}' ${name}-${host}`);
    await lab.on("n1", `taskset -apc ${CORE} ${await pidOf("n1", "web")}`);
    await lab.on("n2", `taskset -apc ${CORE} ${await pidOf("n2", "far")}`);
    const inCaller = `nsenter --net --target ${await pidOf("n1", "caller")} `;
    const ways: readonly NetworkPath[] = [
      {
        what: "service address, same host",
        from: inCaller,
        direct: ["10.210.1.10", 8_080],
        led: ["10.210.224.1", 8_080],
      },
      {
        what: "service address, other host",
        from: inCaller,
        direct: ["10.210.2.10", 8_080],
        led: ["10.210.224.2", 8_080],
      },
      { what: "published port", from: "", direct: ["10.210.1.10", 8_080], led: [lab.ip("n1"), 8_000] },
    ];
    const rows: Row[] = [];
    for (const way of ways) rows.push(...(await measurePath(lab, way, runs)));
    return [...rows, ...(await measureRules(hosts, runs))];
  } finally {
    await lab.down();
  }
}

/** Alternates between the two addresses, so that background load affects both equally. */
async function measurePath(lab: Lab, { what, from, direct, led }: NetworkPath, runs: number): Promise<readonly Row[]> {
  const client = `taskset -c ${CORE} ${from}origin`;
  const pulled = { direct: [] as number[], led: [] as number[] };
  const asked = { direct: [] as number[], led: [] as number[] };
  for (let run = 0; run < runs * 2; run++) {
    for (const [kind, [address, port]] of [
      ["direct", direct],
      ["led", led],
    ] as const) {
      pulled[kind].push(Number(await lab.on("n1", `${client} pull ${address} ${port} ${DOWNLOAD_SECONDS}`)));
      asked[kind].push(Number(await lab.on("n1", `${client} ask ${address} ${port} ${REQUESTS}`)));
    }
  }
  const throughput = median(pulled.led) / median(pulled.direct);
  const latency = median(asked.led) / median(asked.direct);
  return [
    {
      what: `${what}: throughput`,
      davit: `${median(pulled.led).toFixed(0)} MB/s`,
      floor: `${median(pulled.direct).toFixed(0)} MB/s direct`,
      target: `≥ ${MIN_THROUGHPUT_RATIO} × (${throughput.toFixed(2)} ×)`,
      holds: throughput >= MIN_THROUGHPUT_RATIO,
    },
    {
      what: `${what}: latency`,
      davit: `${median(asked.led).toFixed(0)} µs`,
      floor: `${median(asked.direct).toFixed(0)} µs direct`,
      target: `≤ ${MAX_LATENCY_RATIO} × (${latency.toFixed(2)} ×)`,
      holds: latency <= MAX_LATENCY_RATIO,
    },
  ];
}

async function measureRules(hosts: NetworkHosts, runs: number): Promise<readonly Row[]> {
  const thousand = Array.from({ length: SERVICES }, (_, at) => bulkService(at));
  const whole: number[] = [];
  const change: number[] = [];
  for (let run = 0; run < runs; run++) {
    await hosts.applyViewInTurn([web, far, caller]);
    whole.push(...(await hosts.applyViewInTurn([web, far, caller, ...thousand])));
    const [first = web, ...others] = thousand;
    const less = { ...first, endpoints: first.endpoints.slice(1) };
    for (let time = 0; time < CHANGES; time++)
      change.push(...(await hosts.applyViewInTurn([web, far, caller, time % 2 === 0 ? less : first, ...others])));
  }
  const row = (what: string, times: readonly number[], within: number): Row => ({
    what,
    davit: `${median(times).toFixed(0)} ms`,
    target: `≤ ${within} ms`,
    holds: median(times) <= within,
  });
  return [
    row(`load the rules of ${SERVICES} services with three tasks each`, whole, MAX_APPLY_ALL_MS),
    row("change them when one task comes or goes", change, MAX_APPLY_ONE_MS),
  ];
}

function bulkService(at: number): ServiceRoutes {
  const group = Math.floor(at / 250);
  const endpoints = [1, 2, 3].map((node) => endpoint(`10.210.${100 + node + 3 * group}.${2 + (at % 250)}`));
  const address = `10.210.${230 + group}.${2 + (at % 250)}`;
  return service(0, `bulk${at}`, endpoints, {
    serviceId: asId(`bulk${at}`),
    address,
    networks: inNetworks(`net${at % 100}`),
  });
}
