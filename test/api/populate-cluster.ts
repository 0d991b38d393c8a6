// Fills a served cluster with records of every kind, for tests that check every API response.

import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import type { CertificateRequest } from "#contract/network/ingress.ts";
import { asId } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { DataRollback } from "#core/model/cluster/data-rollback.ts";
import type { Rebuild } from "#core/model/cluster/rebuild.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { networkOf, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import { deploy, type Serving } from "./serving.ts";

/** Creates a certificate for shop.example.com, signed by an external authority. */
export function ownCertificate(): CertificateRequest {
  const [authorityKey, keyPem] = [newKey(), newKey()];
  const authority = { certificatePem: newCaCertificate("other", authorityKey, Date.now(), 1e10), keyPem: authorityKey };
  const hosts = ["shop.example.com"];
  return { certificatePem: newCertificate({ hosts, keyPem, authority, nowMs: Date.now(), lifetimeMs: 1e10 }), keyPem };
}

/** Records a rebuild that holds back no service. */
export function addRebuild({ backend: { model } }: Serving): void {
  const rebuild: Rebuild = {
    backupAtMs: 0,
    hasNodes: true,
    oldNodes: [{ name: "old", labels: {} }],
    items: [{ kind: "host_folder", name: "/a", source: "/a", stacks: [], services: [], bytes: 0, state: "left_out" }],
    notes: [],
  };
  model.state.cluster.set("cluster", { ...clusterOf(model.state), rebuild });
}

export function addDataRollback({ backend: { model } }: Serving): void {
  const place = { kind: "host_folder", name: "/a", source: "/a", node: "n1", nodeId: asId<"node">("n1") } as const;
  const rollback: DataRollback = {
    id: "rollback",
    stack: "shop",
    stage: "done",
    stageSinceMs: 0,
    backupId: "backup",
    backupAtMs: 0,
    returnsTo: 1,
    deployment: 1,
    items: [{ ...place, id: asId("item"), snapshot: "1a2b3c4d", bytes: 0, state: "swapped", keptAs: "/a.replaced-1" }],
  };
  setList(model.state, "dataRollback", [rollback]);
}

/** Adds nodes, a stack, a certificate, a token, a secret and a registry login to the cluster. */
export async function populateCluster({ backend, client }: Serving): Promise<void> {
  const home = backend.model.node("n1", { disk: "ssd" });
  const status = backend.model.state.nodeStatus.get(home);
  if (status !== undefined) backend.model.state.nodeStatus.set(home, { ...status, protocol: PROTOCOL_VERSION });
  const lost = backend.model.node("n2");
  const web = serviceOf("shop", "web", {
    template: { ports: [{ target: 80, published: { from: 8_000, to: 8_010 }, protocol: "tcp", mode: "ingress" }] },
  });
  backend.model.state.authority.set("internal", {
    id: "internal",
    certificatePem: "x",
    encryptedKey: "x",
    notAfterMs: 0,
  });
  const own = ownCertificate();
  await client("PUT /v1/certificates/{name}", { name: "mine", body: own });
  const ingress = [{ host: "shop.example.com", path: "/", port: 80, tls: { certificate: "mine" }, sticky: true }];
  const seed = { ...serviceOf("shop", "seed", { mode: { kind: "global-job" } }), job: JOB };
  await deploy(client, {
    project: { machine: "laptop", folder: "/home/shop" },
    ...stackOf(
      "shop",
      [{ ...web, ingress }, serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }), seed],
      [networkOf("shop", "back")],
    ),
  });
  backend.run(10_000);
  await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:v2" } });
  backend.run(3_000);
  backend.model.lose(lost);
  backend.run(3_000);
  await client("POST /v1/tokens", { body: { name: "ci", role: "deployer", stack: "shop" } });
  await client("PUT /v1/secrets/{name}", { name: "shared", body: { data: btoa("x") } });
  await client("PUT /v1/registries/{host}", { host: "10.0.0.1:5000", body: { username: "ann", password: "x" } });
}
