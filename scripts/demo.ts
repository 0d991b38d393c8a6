// Runs the demo (`npm run demo`): joins three bare local hosts over SSH, deploys the shop from examples/, then kills
// and restarts one host. Checks use the Docker engines and pages with a nonce instead of trusting davit's status. With
// --once the demo removes everything and prints the check counts; otherwise the lab keeps running.

import { join } from "node:path";
import { BINARY, cleanLab, joinNodes, waitUntil } from "#test/lab/harness/cluster.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import {
  createDemoEnvironment,
  fetchPage,
  formatCountsPerHost,
  runningContainers,
  type ShopContainer,
  SHOP,
  SHOP_HOST,
  fetchThroughIngress,
  visitsOf,
} from "./demo/demo-environment.ts";
import { seconds, Reporter } from "./demo/reporter.ts";
import { pushShopImages } from "./demo/shop-images.ts";

const ROOT = join(import.meta.dirname, "..");
const HOSTS = ["n1", "n2", "n3"] as const;
const VICTIM = "n2";
const SURVIVORS = ["n1", "n3"] as const;
const WEB_REPLICAS = 4;
/** A node's lease lasts 6 s. The indirect probe and the start of the replacements follow. */
const HEALED_WITHIN_MS = 8_000;
const WAIT_TIMEOUT_MS = 60_000;

const once = process.argv.includes("--once");
const demo = createDemoEnvironment();
const { lab, coordinator } = demo;
const reporter = new Reporter();

async function main(): Promise<number> {
  await prepare();
  await joinHosts();
  await deployShop();
  const before = await checkHealthyShop();
  await killVictim(before);
  await powerVictimOn(before);
  if (once) {
    await reporter.step("takes everything down", () => cleanLab(lab));
    console.log(`\n${reporter.passed} passed, ${reporter.failed} failed, 0 skipped`);
  } else await printNextSteps();
  return reporter.failed === 0 ? 0 : 1;
}

async function prepare(): Promise<void> {
  reporter.section("Bare hosts");
  await reporter.step("builds davit", async () => {
    await runOrThrow([process.execPath, join(ROOT, "scripts", "build.ts"), "--target", "linux-x64"], { cwd: ROOT });
  });
  await reporter.step("takes down what an earlier demo left", () => cleanLab(lab));
  await reporter.step("boots three hosts with systemd and an SSH server, and nothing of Docker", async () => {
    await lab.up(HOSTS.length, "bare");
  });
  await reporter.step("makes the shop's images for a registry of its own", async () => {
    await lab.registryUp();
    await pushShopImages(lab, "v1");
  });
}

async function joinHosts(): Promise<void> {
  reporter.section("Two commands: davit up, davit node add");
  await reporter.step("starts the coordinator", () => coordinator.start());
  await reporter.step("joins the three hosts over SSH, Docker's installation included", async () => {
    await joinNodes(lab, coordinator, HOSTS, reporter.printOutput);
  });
}

async function deployShop(): Promise<void> {
  reporter.section("One more: davit deploy");
  const files = [join(SHOP, "compose.yaml"), join(SHOP, "compose.lab.yaml")];
  const env = { REGISTRY: lab.registry, STORE_NODE: VICTIM };
  const argv = ["deploy", ...files.flatMap((file) => ["-f", file]), "--name", "shop", "--timeout", "2m"];
  await reporter.step(`deploys the shop: ${WEB_REPLICAS} × web, api on every node, store on ${VICTIM}`, () =>
    coordinator.must(argv, { env, onOutput: reporter.printOutput }),
  );
}

type StateBeforeCrash = { readonly survivors: ReadonlySet<string>; readonly visits: number };

/** Checks the healthy shop through the engines and its pages. Returns the state to compare with after the crash. */
async function checkHealthyShop(): Promise<StateBeforeCrash> {
  const web = await runningContainers(lab, HOSTS, "web");
  const api = await runningContainers(lab, HOSTS, "api");
  const store = await runningContainers(lab, HOSTS, "store");
  await reporter.check(`the engines run ${WEB_REPLICAS} containers of web, spread over the nodes`, async () => ({
    holds: web.length === WEB_REPLICAS && new Set(web.map(({ host }) => host)).size === HOSTS.length,
    detail: formatCountsPerHost(web),
  }));
  await reporter.check("one api on every node, and the store where its data shall be", async () => ({
    holds: formatCountsPerHost(api) === "n1: 1, n2: 1, n3: 1" && formatCountsPerHost(store) === `${VICTIM}: 1`,
    detail: `api ${formatCountsPerHost(api)}; store ${formatCountsPerHost(store)}`,
  }));
  let visits = 0;
  await reporter.check("each web serves its page, by an api of any node and the store", async () => {
    for (const task of web) {
      const page = await fetchPage(lab, task);
      const isByOne = api.some(({ id }) => page.text.includes(`api: version=v1 host=${id.slice(0, 12)} `));
      if (!isByOne) return { holds: false, detail: page.text };
      visits = visitsOf(page);
    }
    return { holds: web.length > 0, detail: `the store has counted ${visits} visits` };
  });
  await checkHttps(web);
  const survivors = [...web, ...api].filter(({ host }) => host !== VICTIM).map(({ id }) => id);
  return { survivors: new Set(survivors), visits };
}

/**
 * Checks HTTPS through the ingress of every node. The page names the container that served it and the client's address.
 */
async function checkHttps(web: readonly ShopContainer[]): Promise<void> {
  await reporter.check(
    `https://${SHOP_HOST} answers on every node, names the container and sees the visitor`,
    async () => {
      const told: string[] = [];
      for (const host of HOSTS) {
        const page = await fetchThroughIngress(demo, host);
        const [, by = "", nonce = "", client] = /host=(\S+) nonce=(\S+) client=(\S+)/.exec(page.text) ?? [];
        const isOurs = page.url.endsWith(nonce) && client === lab.gateway;
        if (by === "" || !isOurs || !web.some(({ id }) => id.startsWith(by)))
          return { holds: false, detail: page.text };
        told.push(`by ${host}: container ${by}, visitor ${client}`);
      }
      return { holds: true, detail: told.join("; ") };
    },
  );
}

async function killVictim(before: StateBeforeCrash): Promise<void> {
  reporter.section(`The plug of ${VICTIM} is pulled`);
  await reporter.step(`kills ${VICTIM}`, () => lab.crash(VICTIM));
  const tookMs = await reporter.step(`waits until ${WEB_REPLICAS} web run on the others`, () =>
    waitUntil("web runs elsewhere", WAIT_TIMEOUT_MS, async () => (await survivingWeb()).length === WEB_REPLICAS),
  );
  await reporter.check(`the engines of the others run all ${WEB_REPLICAS} web`, async () => ({
    holds: tookMs <= HEALED_WITHIN_MS,
    detail: `${formatCountsPerHost(await survivingWeb())}, ${seconds(tookMs)} after the crash`,
  }));
  await checkSurvivorsUntouched(before);
  await reporter.check("the store is not started on an empty volume: it waits, and says for what", async () => {
    const elsewhere = await runningContainers(lab, SURVIVORS, "store");
    const reasons = await waitForStoreReason();
    return { holds: elsewhere.length === 0 && reasons.includes(storeWaitReason), detail: reasons };
  });
  await reporter.check("pages are served by every web that is left, without the store", async () => {
    const pages = await Promise.all((await survivingWeb()).map((task) => fetchPageWhenReady(task)));
    return {
      holds: pages.length === WEB_REPLICAS && pages.every(({ text }) => text.includes("store: does not answer")),
    };
  });
}

const storeWaitReason = `its data is on ${VICTIM}, which is down`;

async function survivingWeb(): Promise<readonly ShopContainer[]> {
  return await runningContainers(lab, SURVIVORS, "web");
}

/** A container that has just started may not listen yet. */
async function fetchPageWhenReady(task: ShopContainer): ReturnType<typeof fetchPage> {
  const deadline = performance.now() + 5_000;
  for (;;) {
    try {
      return await fetchPage(lab, task);
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await Bun.sleep(100);
    }
  }
}

async function waitForStoreReason(): Promise<string> {
  let reasons = "";
  await waitUntil("the store's task says why it waits", 5_000, async () => {
    const tasks = await coordinator.json<readonly { readonly reason: string }[]>(["service", "ps", "shop_store"]);
    reasons = tasks.map(({ reason }) => reason).join("; ");
    return reasons.includes(storeWaitReason);
  }).catch(() => undefined);
  return reasons;
}

async function checkSurvivorsUntouched(before: StateBeforeCrash): Promise<void> {
  await reporter.check("no container of a healthy node was touched", async () => {
    const now = new Set(
      [...(await survivingWeb()), ...(await runningContainers(lab, SURVIVORS, "api"))].map(({ id }) => id),
    );
    const lost = [...before.survivors].filter((id) => !now.has(id));
    return {
      holds: lost.length === 0 && before.survivors.size > 0,
      detail: `${before.survivors.size} ids are the same`,
    };
  });
}

async function powerVictimOn(before: StateBeforeCrash): Promise<void> {
  reporter.section(`${VICTIM} comes back`);
  await reporter.step(`boots ${VICTIM}, and waits for the store`, async () => {
    await lab.start(VICTIM);
    await lab.wait(VICTIM);
    await waitUntil("the store runs", WAIT_TIMEOUT_MS, async () => (await storeOnVictim()).length === 1);
  });
  await reporter.step("waits until each web is there once", () =>
    waitUntil(
      "web is complete",
      WAIT_TIMEOUT_MS,
      async () => (await runningContainers(lab, HOSTS, "web")).length === WEB_REPLICAS,
    ),
  );
  await reporter.check("the store goes on with its data", async () => {
    const [task] = await runningContainers(lab, SURVIVORS, "web");
    if (task === undefined) return { holds: false, detail: "no web runs" };
    let visits = 0;
    await waitUntil("the store answers", 15_000, async () => {
      visits = await fetchPage(lab, task)
        .then(visitsOf)
        .catch(() => 0);
      return visits > 0;
    });
    return { holds: visits > before.visits, detail: `${visits} visits, ${before.visits} before the crash` };
  });
}

async function storeOnVictim(): Promise<readonly ShopContainer[]> {
  return await runningContainers(lab, [VICTIM], "store").catch(() => []);
}

async function printNextSteps(): Promise<void> {
  reporter.section("What runs where");
  reporter.print(await coordinator.must(["ps"]));
  reporter.section("Try it");
  const [task] = await runningContainers(lab, HOSTS, "web");
  const page = task === undefined ? "" : `  curl http://${lab.ip(task.host)}:8080/\n`;
  reporter.print(`  export DAVIT_HOST=${coordinator.environment["DAVIT_HOST"] ?? ""} ; alias davit=${BINARY}
  davit node ls
  davit service scale shop_web=6
  davit service logs -f shop_web
  davit node drain n3
${page}  davit certificate authority > /tmp/shop-ca.pem
  curl --cacert /tmp/shop-ca.pem --resolve ${SHOP_HOST}:443:${lab.ip("n1")} https://${SHOP_HOST}/
  npm run lab -- crash n1       # and: start n1, cut n3 all, heal, ssh n1
  npm run lab -- down           # takes the hosts down; npm run demo starts anew
  LAB_OPEN=1 npm run demo       # with hosts that reach the internet, to try public images

${reporter.failed === 0 ? "All" : `${reporter.passed} of ${reporter.passed + reporter.failed}`} claims were found true.`);
}

let isEnding = false;
for (const signal of ["SIGINT", "SIGTERM"] as const)
  process.on(signal, () => {
    if (isEnding) return;
    isEnding = true;
    console.log("\ndemo: interrupted; takes everything down");
    void cleanLab(lab).finally(() => process.exit(130));
  });

try {
  process.exitCode = await main();
} catch (error) {
  // An interrupt ends the running child process first. Give the signal handler above time to run.
  await Bun.sleep(200);
  if (!isEnding) {
    console.error(`demo: ${error instanceof Error ? error.message : String(error)}`);
    console.error(`--- coordinator\n${coordinator.log.split("\n").slice(-30).join("\n")}`);
    if (once) {
      await cleanLab(lab);
      console.log(`${reporter.passed} passed, ${reporter.failed + 1} failed, 0 skipped`);
    }
    process.exitCode = 1;
  }
}
