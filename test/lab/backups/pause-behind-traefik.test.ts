// Tests on real hosts that Traefik, which leaves out the containers that Docker calls unhealthy, serves through backups.

import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
const NGINX = `${lab.registry}/apps:nginx-1`;
const TRAEFIK = `${lab.registry}/apps:traefik-1`;
const SITES = ["vault", "wiki"];
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  await pushImages(lab, `${NGINX},${TRAEFIK}`);
});
afterAll(() => cluster.down());

test.each(["n1", "n2"])("on %s, no request fails when two images with a check are backed up in turn", async (node) => {
  const check = "HEALTHCHECK CMD curl -f localhost/hi";
  await lab.on(node, `docker commit -c '${check}' $(docker create ${NGINX}) site:${node}`);
  const deploy = { placement: { constraints: [`node.hostname==${node}`] } };
  const site = (name: string) => ({
    image: `site:${node}`,
    command: ["sh", "-c", "nginx; while sleep 0.05; do date >>/data/log; done"],
    volumes: [`${name}:/data`],
    labels: [`traefik.http.routers.${name}.rule=Host(\`${name}.test\`)`],
    stop_grace_period: "0s",
    deploy,
  });
  const traefik = {
    image: TRAEFIK,
    command: "traefik --providers.docker --entrypoints.web.address=:80 --global.checknewversion=false",
    ports: ["8010:80"],
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"],
    deploy,
  };
  const project = new ProjectFolder(cluster, node);
  await project.mustDeploy({ traefik, vault: site("vault"), wiki: site("wiki") }, { vault: {}, wiki: {} });
  const answers = new Set<string>();
  const ask = (name: string) => lab.on(node, `curl -s -H 'Host: ${name}.test' ${lab.ip(node)}:8010/hi`);
  for (const name of SITES) await waitUntil(`${name} answers`, 60_000, async () => (await ask(name)) === "hi");
  for (const name of SITES)
    expect(await project.must(`davit volume backup ${node}_${name} --to /srv/backups`)).toContain("with a pause");
  const checks = `docker events --since ${Math.floor(Date.now() / 1_000)} --until 0s -f event=exec_die`;
  await waitUntil("Docker has checked both again", 120_000, async () => {
    for (const name of SITES) answers.add(await ask(name));
    const events = await lab.on(node, checks);
    return SITES.every((name) => events.includes(`${node}_${name}`));
  });
  await project.remove();
  expect([...answers]).toEqual(["hi"]);
});
