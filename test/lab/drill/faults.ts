// Defines the faults of the drill, and chooses five of them from a seed.

import { join } from "node:path";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";
import type { CoordinatorProcess } from "../harness/cluster.ts";
import type { Lab } from "../harness/lab.ts";

const FAULT_COUNT = 5;
const DEPLOY_TIMEOUT_MS = 300_000;

export type Drill = { readonly lab: Lab; readonly coordinator: CoordinatorProcess };

export type Fault = {
  /** What the reader has to find out. */
  readonly answer: string;
  /** The problem that a message must report. */
  readonly problem: readonly [kind: ClusterProblem["kind"], subject: string];
  readonly inject: (drill: Drill) => Promise<unknown>;
};

export function deployShop({ lab, coordinator }: Drill, checkoutTag = "v1"): ReturnType<CoordinatorProcess["cli"]> {
  const env = { REGISTRY: lab.registry, CHECKOUT_TAG: checkoutTag };
  const file = join(import.meta.dirname, "compose.yaml");
  return coordinator.cli(["deploy", "-f", file], { env, timeoutMs: DEPLOY_TIMEOUT_MS });
}

/**
 * Returns the faults in the order in which they must be injected. The update comes first, because a deployment would
 * wait for the services that other faults break. Each of n2 and n3 gets at most one fault.
 */
export function chooseFaults(seed: string): readonly Fault[] {
  const random = new SeededRandom(seed);
  const hosts = sample(random, ["n2", "n3"], 2);
  const nodeFaults = sample(random, NODE_FAULTS, hosts.length).map((create, index) => create(hosts[index] ?? ""));
  const faults = [ROLLED_BACK_UPDATE, ...programFaults(random), ...nodeFaults];
  const chosen = sample(random, faults, FAULT_COUNT);
  return faults.filter((fault) => chosen.includes(fault));
}

function sample<Item>(random: SeededRandom, items: readonly Item[], count: number): readonly Item[] {
  const remaining = [...items];
  return Array.from({ length: count }).flatMap(() => remaining.splice(random.below(remaining.length), 1));
}

const ROLLED_BACK_UPDATE: Fault = {
  answer:
    'An update of shop_checkout to the image web:bad was rolled back: it logs "bad: exits at once" and exits with 1.',
  problem: ["service_rolled_back", "shop_checkout"],
  inject: (drill) => deployShop(drill, "bad"),
};

/** Makes a step of the shop's programs print this error and fail. */
function breakStep({ lab }: Drill, step: string, error: string): Promise<string> {
  return lab.on("n1", `echo '${error}' > /srv/shop/errors/${step}`);
}

function programFaults(random: SeededRandom): readonly Fault[] {
  const mailerError = random.oneOf(
    "FATAL: smtp.example.org refused the password of shop (535)",
    "FATAL: the template welcome.html has no closing tag in line 12",
  );
  const paymentsError = random.oneOf("the API key of the bank was revoked", "all 20 database connections are in use");
  const invoicesError = random.oneOf("ERROR: no tax rate for the country XK", "ERROR: invoice 20417 exists already");
  const backupError = random.oneOf("dump: permission denied for table orders", "dump: server version mismatch");
  return [
    {
      answer: `shop_mailer is in a crash loop. Its log says: ${mailerError}`,
      problem: ["service_degraded", "shop_mailer"],
      inject: (drill) => breakStep(drill, "mailer", mailerError),
    },
    {
      answer: `shop_payments fails its health check, which says: ${paymentsError}`,
      problem: ["service_degraded", "shop_payments"],
      inject: (drill) => breakStep(drill, "payments", paymentsError),
    },
    {
      answer: `The scheduled job shop_invoices fails. Its log says: ${invoicesError}`,
      problem: ["job_failed", "shop_invoices"],
      inject: (drill) => breakStep(drill, "invoices", invoicesError),
    },
    {
      answer: `The backup of shop_orders failed, because its command "before" says: ${backupError}`,
      problem: ["volume_backup_failed", "shop_orders"],
      inject: async (drill) => {
        await breakStep(drill, "backup", backupError);
        await drill.coordinator.cli(["volume", "backup", "shop_orders"]);
      },
    },
  ];
}

const NODE_FAULTS: readonly ((host: string) => Fault)[] = [
  (host) => ({
    answer: `The host ${host} has lost power. The service that is bound to it is down as a consequence.`,
    problem: ["node_down", host],
    inject: ({ lab }) => lab.crash(host),
  }),
  (host) => ({
    answer: `Docker was stopped on ${host}. The service that is bound to it may be down as a consequence.`,
    problem: ["node_engine_down", host],
    inject: ({ lab }) => lab.on(host, "systemctl mask --runtime --now docker.socket docker.service"),
  }),
  (host) => ({
    answer: `The disk of ${host} is full.`,
    problem: ["node_disk_low", host],
    inject: async ({ lab }) => {
      const freeBytes = Number((await lab.on(host, "df --output=avail -B1 /var/tmp")).split("\n").at(-1));
      await lab.on(host, `fallocate -l ${freeBytes - 20 * 1024 ** 2} /var/tmp/export.csv`);
    },
  }),
];
