// Tests on a real host that a confined token gets nothing outside its stack when an admin works on the same stack or
// on the same proxy. The token has the stack `shop`. The admin also runs the stack `vault`.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const lab = testLab();
const API = "http://127.0.0.1:7373";
const IMAGE = `${lab.registry}/web:v1`;
const REPOSITORY = "n1:/srv/backups";
const BIND = "type=bind,src=/srv/private,dst=/private,readonly";
/** What the stack `shop` has no grant for. */
const OUTSIDE = {
  secrets: { shared: { external: true } },
  networks: { vault: { external: true, name: "vault_default" } },
  volumes: { own: {}, vault: { external: true, name: "vault_data" } },
};
const USES_OUTSIDE = { secrets: ["shared"], networks: ["default", "vault"], volumes: ["vault:/vault:ro"] };
const ADMINS_SHOP = {
  ...OUTSIDE,
  services: {
    web: { image: IMAGE, ...USES_OUTSIDE, deploy: { replicas: 2 } },
    db: { image: IMAGE, volumes: ["own:/own"] },
  },
};
const CANARY_SHOP = {
  volumes: { own: {} },
  services: {
    web: { image: IMAGE, deploy: { replicas: 2 }, "x-davit": { update: { strategy: "canary", canaries: 1 } } },
    db: ADMINS_SHOP.services.db,
  },
};
let tokenVariables = "";

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await lab.copy(BINARY, "n1", "/root/davit");
  await lab.copy(lab.identityPath, "n1", "/root/.ssh/id_ed25519");
  await lab.on("n1", "/root/davit install");
  await admin(`node add root@${lab.ip("n1")} --accept-host-key`);
  tokenVariables = `DAVIT_HOST=${API} DAVIT_TOKEN=${await admin("token create ci --stack shop --confined")}`;
  await admin(`grant add shop image=${lab.registry}/web backup=${REPOSITORY} host=shop.test`);
  await lab.on("n1", "mkdir /srv/private && echo private >/srv/private/file");
  await admin("secret create shared /srv/private/file");
  const ingress = [{ host: "vault.test", port: 8080, tls: "off", rate_limit: { requests: 2, per: "1h" } }];
  const web = { image: IMAGE, volumes: ["data:/data"], "x-davit": { ingress } };
  await admin(`deploy ${fileOf({ name: "vault", services: { web }, volumes: { data: {} } }, "--file", "/root/vault")}`);
  await lab.on("n1", `docker save -o /root/web.tar ${IMAGE}`);
});
afterEach(async () => {
  await lab.shell("n1", "davit stack rm shop --volumes --yes");
});
afterAll(() => lab.down());

function admin(command: string): Promise<string> {
  return lab.on("n1", `davit ${command}`);
}

function token(command: string): Promise<string> {
  return lab.on("n1", `${tokenVariables} davit ${command}`);
}

/** Returns the error message of a command that must fail. */
function refusalOf(command: Promise<string>): Promise<string> {
  return command.then((output) => `not refused: ${output}`, String);
}

/** Writes a Compose file on the host, and returns the flag that names it. The default stack is `shop`. */
function fileOf(project: object, flag = "--file", folder = "/root/project"): string {
  mkdirSync(lab.pathOf("n1", folder), { recursive: true });
  const text = JSON.stringify(flag === "--file" ? { name: "shop", ...project } : project);
  writeFileSync(join(lab.pathOf("n1", folder), "compose.yaml"), text);
  return `${flag} ${folder}/compose.yaml`;
}

function withBackupCommand(services: object, before: string): object {
  return { services, volumes: { own: { "x-davit": { backup: { repository: REPOSITORY, before } } } } };
}

/** Returns the number of containers that have the admin's bind mount. */
async function containersWithBind(): Promise<number> {
  const containers = await lab.on("n1", "docker ps --all --no-trunc --format '{{.Mounts}}'");
  return containers.split("\n").filter((mounts) => mounts.includes("/srv/private")).length;
}

test("a token cannot update a service that has another stack's volume, network or secret, but can replace it", async () => {
  await admin(`deploy ${fileOf(ADMINS_SHOP)}`);
  for (const project of [CANARY_SHOP, withBackupCommand(CANARY_SHOP.services, "cat /run/secrets/* >/own/seen")]) {
    const refusal = await refusalOf(token(`deploy --detach ${fileOf(project)}`));
    expect(refusal).toContain("davit grant add shop");
    for (const grant of ["secret=shared", "network=vault_default", "volume=vault_data"])
      expect(refusal).toContain(grant);
  }
  await token("service rm shop_web");
  await token(`deploy ${fileOf(CANARY_SHOP)}`);
  const vaultAddress = /10\.[\d.]+/.exec(await admin("service exec vault_web hostname -i"))?.[0];
  const fetchVault = (task: string) => `service exec ${task} wget -qO- http://${vaultAddress}:8080/`;
  expect(await admin(fetchVault("vault_web"))).toContain("version=v1");
  expect(await refusalOf(token(fetchVault("shop_web.1")))).toContain("Connection refused");
});

test("while old tasks have another stack's volume, network or secret, a token cannot use the stack", async () => {
  await admin(`deploy ${fileOf(ADMINS_SHOP)}`);
  await admin(`deploy --detach ${fileOf(CANARY_SHOP)}`);
  await waitUntil("the canary waits", 60_000, async () => (await admin("rollout ls")).includes("promot"));
  for (const command of [
    "service scale shop_web=4",
    "service exec shop_db true",
    `volume backup shop_own --to ${REPOSITORY}`,
    "volume import shop_own </root/web.tar",
    `deploy --detach ${fileOf(withBackupCommand(CANARY_SHOP.services, "cat /vault/* >/own/seen"))}`,
  ])
    expect(await refusalOf(token(command)), command).toContain("in its earlier version 1");
  await admin("rollout promote shop_web");
  await waitUntil("the old tasks have stopped", 60_000, async () => {
    return (await token("service exec shop_db echo allowed").catch(String)) === "allowed";
  });
});

test("a token's old task stays out of a network that an admin's version adds, until the network is granted", async () => {
  await token(`deploy ${fileOf(CANARY_SHOP)}`);
  const web = { ...CANARY_SHOP.services.web, networks: ["default", "vault"], environment: { FROM_ADMIN: "1" } };
  await admin(
    `deploy --detach ${fileOf({ ...CANARY_SHOP, services: { ...CANARY_SHOP.services, web }, networks: OUTSIDE.networks })}`,
  );
  await waitUntil("the canary waits", 60_000, async () => (await admin("rollout ls")).includes("promot"));
  const vaultAddress = await admin("service exec vault_web hostname -i");
  /** Returns for the new task and then for each old one whether it reaches the vault by name and by address. */
  const reach = async (): Promise<readonly string[]> => {
    const results: string[] = [];
    for (const { Id } of await lab.containers("n1", "davit.service=shop_web")) {
      const succeeds = async (command: string) =>
        (await lab.shell("n1", `docker exec ${Id} ${command}`)).exitCode === 0;
      const byName = await succeeds("wget -qO- http://vault_web:8080/");
      const byAddress = await succeeds(`wget -qO- http://${vaultAddress}:8080/`);
      results.push(`${(await succeeds("sh -c 'test $FROM_ADMIN'")) ? "new" : "old"} ${byName} ${byAddress}`);
      expect(await succeeds("wget -qO- http://db:8080/")).toBe(true);
    }
    return [...new Set(results)].sort();
  };
  expect(await reach()).toEqual(["new true true", "old false false"]);
  await admin("grant add shop network=vault_default");
  await waitUntil(
    "the old tasks have joined",
    60_000,
    async () => (await reach()).join() === "new true true,old true true",
  );
  await admin("grant rm shop network=vault_default");
});

test("a token's run container is removed when a grant that it uses is taken back", async () => {
  await admin("grant add shop secret=shared");
  await token(
    `deploy ${fileOf({ services: { web: { image: IMAGE, secrets: ["shared"] } }, secrets: OUTSIDE.secrets })}`,
  );
  const ended = refusalOf(token("run shop_web serve </dev/null"));
  const isRunning = async () => (await lab.on("n1", "docker ps --format '{{.Names}}'")).includes("-run-");
  await waitUntil("the container runs", 60_000, isRunning);
  await admin("grant rm shop secret=shared");
  expect(await ended).toContain("uses the secret shared");
  await waitUntil("the container has stopped", 60_000, async () => !(await isRunning()));
  await waitUntil("its task has ended", 60_000, async () => !(await admin("ps")).includes("-run-"));
});

test("a token that makes its update fail gets no task with a bind mount whose grant was taken back", async () => {
  const web = { image: IMAGE, deploy: { update_config: { failure_action: "rollback", monitor: "1h" } } };
  await admin("grant add shop bind=/srv/private:ro");
  await token(`deploy ${fileOf({ services: { web: { image: IMAGE, volumes: ["/srv/private:/private:ro"] } } })}`);
  await token(`deploy --detach ${fileOf({ services: { web } })}`);
  await admin("grant rm shop bind=/srv/private:ro");
  await waitUntil("the token can end the new task", 60_000, async () => {
    return !(await token("service exec shop_web kill 1").catch(String)).includes("davit:");
  });
  await waitUntil("the update has failed", 60_000, async () =>
    /paused|roll(ed|ing) back/.test(await admin("rollout ls")),
  );
  expect(await admin("rollout ls")).toContain("paused");
  await waitUntil(
    "a task runs again",
    60_000,
    async () => (await lab.containers("n1", "davit.service=shop_web")).length > 0,
  );
  expect(await lab.on("n1", "docker ps --no-trunc --format '{{.Mounts}}'")).not.toContain("/srv/private");
});

test("a token's constraint on a label named constructor matches no node, and does not stop the scheduler", async () => {
  await token(`deploy ${fileOf({ services: { web: { image: IMAGE } } })}`);
  const deploy = { placement: { constraints: ["node.labels.constructor == x"] } };
  const file = fileOf({ services: { web: { image: IMAGE, deploy } } });
  expect(await refusalOf(token(`run ${file} web true </dev/null`))).toContain("no node can run it");
  await admin("service restart vault_web");
});

test("an idle time and a health check interval of thirty days overflow no timer of the coordinator or the agent", async () => {
  const healthcheck = { test: ["CMD", "true"], interval: "720h", timeout: "720h" };
  const web = { image: IMAGE, expose: ["8080"], healthcheck, "x-davit": { scale: { min: 0, idle: "720h" } } };
  await token(`deploy ${fileOf({ services: { web } })}`);
  await admin("service restart vault_web");
  const journal = await lab.on("n1", "journalctl --lines 2000 --unit davit --unit davit-agent");
  expect(journal).toContain("shop_web");
  expect(journal).not.toContain("TimeoutOverflowWarning");
});

test("an admin's service with a bind mount cannot mount a volume whose backup command a token has set", async () => {
  await token(`deploy ${fileOf(withBackupCommand({ db: ADMINS_SHOP.services.db }, "cat /private/file >/own/seen"))}`);
  const label = "--label com.docker.stack.namespace=shop";
  const create = `docker service create --detach --name shop_helper ${label} --mount ${BIND} --mount src=shop_own,dst=/own ${IMAGE}`;
  expect(await refusalOf(admin(create))).toContain("a confined token has set the backup commands");
  expect(await containersWithBind()).toBe(0);
});

test("a token's pushed image does not replace the image of an admin's service that has a shared secret", async () => {
  const file = fileOf({ services: { web: { image: IMAGE, secrets: ["shared"] } }, secrets: OUTSIDE.secrets });
  await admin(`deploy ${file}`);
  await token(`image push /root/web.tar --name ${IMAGE} --stack shop`);
  const refusal = await refusalOf(admin(`deploy ${file}`));
  expect(refusal).toContain("a confined token has pushed its image");
  await admin(/davit (image rm --stack shop \S+)\. /.exec(refusal)?.[1] ?? "");
  await admin(`deploy ${file}`);
});

test("docker service update gives no bind mount to a token's image", async () => {
  await token("image push /root/web.tar --name app:1 --stack shop");
  await admin(`deploy ${fileOf({ services: { web: { image: "app:1" } } })}`);
  const update = `docker service update --detach --mount-add ${BIND} shop_web`;
  expect(await refusalOf(admin(update))).toContain("a confined token has pushed its image app:1");
  expect(await containersWithBind()).toBe(0);
});

test("a token's hook does not run with an admin's bind mount: docker stack deploy is refused, and davit deploy drops the hook", async () => {
  const hook = { command: ["sh", "-c", "cat /private/file >/tmp/seen; true"] };
  await token(`deploy ${fileOf({ services: { web: { image: IMAGE, post_start: [hook] } } })}`);
  const project = { version: "3.8", services: { web: { image: IMAGE, volumes: ["/srv/private:/private:ro"] } } };
  const refusal = await refusalOf(admin(`docker stack deploy ${fileOf(project, "--compose-file")} shop`));
  expect(refusal).toContain("it would keep what a confined token may have deployed");
  expect(await containersWithBind()).toBe(0);
  await admin(`deploy ${fileOf(project)}`);
  expect(await containersWithBind()).toBe(1);
  expect(await admin("service exec shop_web ls /tmp")).not.toContain("seen");
});

test("the HEALTHCHECK of a token's image runs at most every 100 ms", async () => {
  const change = "HEALTHCHECK --interval=1ms CMD true";
  await lab.on("n1", `docker commit --change '${change}' $(docker create --name source ${IMAGE}) busy:1`);
  await lab.on("n1", "docker save -o /root/busy.tar busy:1 && docker rm source && docker image rm busy:1");
  await token("image push /root/busy.tar --name busy:1 --stack shop");
  await token(`deploy ${fileOf({ services: { web: { image: "busy:1" } } })}`);
  const [container] = await lab.containers("n1", "davit.service=shop_web");
  const check = await lab.on("n1", `docker inspect --format '{{json .Config.Healthcheck}}' ${container?.Id}`);
  expect(JSON.parse(check)).toEqual({ Test: ["CMD-SHELL", "true"], Interval: 100e6 });
});

test("a reload of the proxy for a token's route keeps the counters of another stack's rate limit", async () => {
  const status = (host: string) =>
    lab.on("n1", `curl -s -o /dev/null -w '%{http_code}' -H 'Host: ${host}' ${lab.ip("n1")}`);
  expect([await status("vault.test"), await status("vault.test"), await status("vault.test")]).toEqual([
    "200",
    "200",
    "429",
  ]);
  const workers = () => lab.on("n1", "pgrep --parent $(cat /run/davit-ingress/haproxy.pid)");
  const oldWorker = await workers();
  const ingress = [{ host: "shop.test", port: 8080, tls: "off", timeout: "31s" }];
  await token(`deploy ${fileOf({ services: { web: { image: IMAGE, "x-davit": { ingress } } } })}`);
  await waitUntil("the old worker has ended", 90_000, async () => !(await workers()).split("\n").includes(oldWorker));
  expect([await status("shop.test"), await status("vault.test")]).toEqual(["200", "429"]);
  expect(await lab.on("n1", "stat -c '%U %a' /run/davit-ingress/peers.sock")).toBe("haproxy 600");
});
