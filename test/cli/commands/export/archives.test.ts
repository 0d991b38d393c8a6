// Tests the data and images that `davit export --compose --data` adds. The lab tests run its script.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { refusal } from "#test/api/serving.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { tarOf } from "#test/images/archives.ts";
import { deployedProject } from "./exporting.ts";

async function shop(mounts: string, rest = "volumes: {data: {}}") {
  const compose = `name: shop\nservices: {db: {image: db:1, volumes: ${mounts}}}\n${rest}`;
  const project = await deployedProject("", { "compose.yaml": compose }, "");
  const { nodeStatus } = project.backend.model.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  await project.must("deploy --yes");
  const { volumePin } = project.backend.model.state;
  const nodeIds = [asId<"node">("n1")];
  for (const id of volumePin.keys())
    volumePin.set(id, pinFrom({ id: asId<"volume">(id), nodeIds, createdOnNodeIds: nodeIds }));
  project.backend.archives.set("n1/shop_data", await tarOf({ rows: Buffer.from("order ".repeat(9_000)) }));
  return project;
}

test("--data adds the archive of a volume, and the commands that load it", async () => {
  const { exportTo } = await shop('["data:/it is/$$HOME"]');
  expect((await exportTo()).paths.join()).not.toContain(".tar");
  const { read, said } = await exportTo(" --data");
  expect(read("davit-export/data/1-shop_data.tar")).toContain("order");
  expect(read("davit-export/load.sh")).toContain("\nload_volume data/1-shop_data.tar db '/it is/$HOME'\n");
  expect(said).not.toContain("warning");
});

const STOP = "Run davit stop -p shop";

test.each([
  ["keeps changing", { liveReason: "rows changed" }, 3, "at one moment: shop_data: rows changed", STOP],
  ["is too busy for a pause", { failure: { kind: "impossible", reason: "too slow" } }, 1, "moment: too slow", STOP],
  ["cannot be read", { readFailure: new DavitError("unavailable", "EIO") }, 1, "shop_data: EIO", "See davit status"],
] as const)("an export whose data %s fails, and keeps nothing", async (_case, fault, attempts, message, advice) => {
  const { exportTo, backend } = await shop('["data:/data"]');
  const seen: unknown[] = [];
  Object.assign(backend, fault);
  backend.momentFailureOf = ({ exportAttempt }) => (
    seen.push(exportAttempt),
    "failure" in fault ? fault.failure : undefined
  );
  const { code, said, paths } = await exportTo(" --data");
  expect([code === 0, paths, seen]).toEqual([false, [], [1, 2, 3].slice(0, attempts)]);
  expect(said).toContain(message);
  expect(said).toContain(advice);
});

test("an export begins again after a change, and keeps only the archives of its last moment", async () => {
  const { exportTo, backend } = await shop('["data:/data", "wal:/wal"]', "volumes: {data: {}, wal: {}}");
  const [first, last] = [await tarOf({ rows: Buffer.from("first") }), await tarOf({ rows: Buffer.from("last") })];
  backend.momentFailureOf = ({ exportAttempt, volumes }) => {
    expect(volumes).toEqual(["shop_data", "shop_wal"]);
    backend.liveReason = exportAttempt === 2 ? "rows changed" : undefined;
    for (const name of volumes) backend.archives.set(`n1/${name}`, exportAttempt === 3 ? last : first);
    return exportAttempt === 1 ? { kind: "changed", reason: "a container has started" } : undefined;
  };
  const { read, said } = await exportTo(" --data");
  for (const name of ["1-shop_data", "2-shop_wal"])
    expect(read(`davit-export/data/${name}.tar`)).toBe(Buffer.from(last).toString());
  expect(said.match(/starting again/g)).toHaveLength(2);
  expect(said).not.toContain("warning");
});

test("an export asks for no pause of a volume with pause: false, and lists its files before the others pause", async () => {
  const volumes = "volumes: {data: {}, film: {x-davit: {backup: {repository: n1:/backups, pause: false}}}}";
  const { exportTo, backend } = await shop('["data:/data", "film:/film"]', volumes);
  const requests: unknown[] = [];
  backend.momentFailureOf = (request) => void requests.push([request.volumes, request.mayPause]);
  expect((await exportTo(" --data")).code).toBe(0);
  expect(requests).toEqual([
    [["shop_film"], false],
    [["shop_data"], true],
  ]);
});

test("an agent that cannot export a held moment is not asked", async () => {
  const { exportTo, backend } = await shop('["data:/data"]');
  const { nodeStatus } = backend.model.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, protocol: 11 });
  expect(await exportTo(" --data")).toMatchObject({ paths: [], said: expect.stringContaining("n1 is too old") });
});

test("an export names data that it lacks: that of a file server, and of another stack", async () => {
  const nfs = 'nfs: {driver_opts: {type: nfs, o: "addr=10.0.0.9", device: ":/x"}}';
  const { exportTo, write, must, client } = await shop('["data:/data", "nfs:/nfs"]', `volumes: {data: {}, ${nfs}}`);
  const blog = 'services: {web: {image: w:1, volumes: ["d:/d:ro"]}}\nvolumes: {d: {external: true, name: shop_data}}';
  write("blog.yaml", blog);
  await must("deploy -f blog.yaml --name blog --yes");
  const { said, paths } = await exportTo(" --data");
  expect(said).toContain("lacks the data of shop_nfs: a file server or a driver keeps it");
  expect(said).toContain("lacks the data of shop_data: it is also the data of another stack");
  expect(paths.join()).not.toContain(".tar");
  expect(Buffer.concat(await Array.fromAsync(client.exportStackData("blog", 1))).toString()).not.toContain("order");
});

test("an export names a volume that its node has not reported yet", async () => {
  const { exportTo } = await deployedProject("db: {image: db:1, volumes: [/data]}");
  expect((await exportTo(" --data")).said).toContain("lacks the data of shop_db-data: no node has reported any yet");
});

test("only an admin gets a host's folder, and a file of the host is named", async () => {
  const { exportTo, clientOf, backend } = await shop('["/srv/db:/data"]', "");
  backend.placeOn = () => ({ directory: "1:2" });
  expect((await exportTo(" --data")).read("davit-export/load.sh")).toContain(
    "\nload_folder data/1-srv-db.tar /srv/db\n",
  );
  expect((await exportTo(" --data")).read("davit-export/README.md")).toContain("as root into /srv/db on one node");
  const asDeployer = await exportTo(" --data", { client: await clientOf("deployer") });
  expect(asDeployer.said).toContain("lacks the data of /srv/db: only an admin can export a host's folder");
  backend.placeOn = () => undefined;
  expect((await exportTo(" --data")).said).toContain("lacks the data of /srv/db: it is not a folder");
});

test("--data adds a stored image under the name that Docker Compose expects, and names one in a registry", async () => {
  const services = "web: {build: .}, api: {build: ., image: registry.test/api}";
  const { exportTo, imageOf, client } = await deployedProject(services, {}, "deploy --build");
  const { read, said } = await exportTo(" --data");
  expect(read("davit-export/images/1-shop_web-latest.tar")).toContain(`"RepoTags":["${await imageOf()}"]`);
  expect(read("davit-export/load.sh")).toContain(
    `\nload_image images/1-shop_web-latest.tar ${await imageOf()} shop-web\n`,
  );
  expect(said).toContain("lacks the built image of api, which is in its registry");
  expect((await refusal(Array.fromAsync(client.exportStackImage("shop", "other")))).code).toBe("not_found");
});
