// Tests `volume import` and `volume export`.

import { gzipSync } from "node:zlib";
import { expect, test, vi } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { tarOf } from "#test/tar-archive.ts";
import { Harness } from "../../harness.ts";
import { join, serveShop } from "./one-node-shop.ts";

test("volume data can be imported from plain or gzipped standard input, exported to standard output, and moved to another node", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const archive = tarOf("echo 1 > one; head -c 3000 /dev/zero > two");
  const [home = ""] = (await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).nodes;
  for (const stdin of [archive, gzipSync(archive)]) {
    const cli = new Harness({ client, stdin: stdin.toString("latin1") });
    expect(await cli.run("volume", "import", "shop_data", "--detach"), cli.stderr).toBe(0);
    expect(backend.archives.get(`${home}/shop_data`)).toEqual(archive);
    const [transfer] = backend.model.state.volumeTransfer.keys();
    await backend.mutate(completeTransfer(asId(transfer ?? "")));
    backend.run(10_000);
  }
  const cut = new Harness({ client, stdin: archive.subarray(0, 2_000).toString("latin1") });
  expect(await cut.run("volume", "import", "shop_data")).not.toBe(0);
  expect(cut.stderr).toContain("cannot import shop_data: the tar archive is cut off");
  const out = new Harness({ client });
  expect(await out.run("volume", "export", "shop_data")).toBe(0);
  expect(Buffer.concat(out.piped).length).toBeGreaterThan(0);
  const other = home === "n1" ? "n2" : "n1";
  const mover = new Harness({ client });
  const moved = mover.run("volume", "move", "shop_data", other);
  await vi.waitFor(
    () => expect(mover.stderr).toContain(`shop_data: copying from ${home} to ${other} while shop_store runs`),
    { timeout: 20_000 },
  );
  const [transfer] = backend.model.state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(transfer ?? "")));
  backend.run(20_000);
  expect(await moved, mover.stderr).toBe(0);
  expect(mover.stdout).toContain(`volume shop_data moved from ${home} to ${other}`);
});

test.each([
  ["the archive of a mistyped path", () => tarOf("", "typo"), "the archive has no files"],
  ["the archive of empty folders", () => tarOf("mkdir -p a/b"), "the archive has no files"],
  ["empty input", () => Buffer.alloc(0), "the input is empty"],
  ["a dump", () => Buffer.from("SELECT 1;\n".repeat(100)), "the input is not a tar archive"],
  ["a short compressed dump", () => gzipSync("SELECT 1;\n"), "the input is not a tar archive"],
  ["a zip file", () => Buffer.from("PK\u0003\u0004"), "the input is not a tar archive: it is a zip file"],
  [
    "an xz file",
    () => Buffer.from("\u00FD7zXZ\0", "latin1"),
    "the input is not a tar archive: it is compressed with xz",
  ],
])("`volume import` rejects %s and changes nothing", async (_, input, why) => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, stdin: input().toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain(`cannot import shop_data: ${why}`);
  expect(backend.model.state.volumeTransfer.size).toBe(0);
});

test.each([
  [() => tarOf("mkdir d; touch a d/b"), [], "replacing 50 files with 2 files from the archive\n$"],
  [() => tarOf(""), ["--allow-empty"], "replacing 50 files with 0 files from the archive\n$"],
  [() => tarOf("mkdir data; touch data/a", "data"), [], "1 file .*\nwarning: all files .* in the folder data,"],
])(
  "`volume import` prints the old and new file counts, and warns when all files are in one top-level folder: %#",
  async (input, flags, said) => {
    const { client } = await serveShop();
    const cli = new Harness({ client, stdin: input().toString("latin1") });
    expect(await cli.run("volume", "import", "shop_data", "--detach", ...flags)).toBe(0);
    expect(cli.stderr).toMatch(new RegExp(said));
  },
);

test("a volume export warns of files that are in a VOLUME of the image below the volume", async () => {
  const { backend, client } = await serveShop();
  backend.archives.set("n1/shop_data", tarOf("touch one"));
  const { volumePin } = backend.model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, outsidePaths: ["/data/db"] }));
  const cli = new Harness({ client });
  expect(await cli.run("volume", "export", "shop_data")).toBe(0);
  expect(cli.stderr).toMatch(/the files in \/data\/db are not in the volume.*the archive lacks them/);
});

test("an import rejects two archives that were compressed separately and then joined", async () => {
  const { client } = await serveShop();
  const stdin = Buffer.concat(["a", "b"].map((name) => gzipSync(tarOf(`touch ${name}`))));
  const cli = new Harness({ client, stdin: stdin.toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("the input has several tar archives");
});

test("only the export that is not crash-consistent warns, even if the user's clock is ahead", async () => {
  const { backend, client } = await serveShop();
  const warnings = async (): Promise<string> => {
    const cli = new Harness({ client, nowMs: backend.model.nowMs + 60_000 });
    expect(await cli.run("volume", "export", "shop_data")).toBe(0);
    return cli.stderr;
  };
  backend.liveReason = "a file changed";
  expect(await warnings()).toContain("the archive of shop_data may not be crash-consistent: a file changed");
  backend.liveReason = undefined;
  expect(await warnings()).toBe("");
});

test("a volume export that fails midway reports the reason", async () => {
  const { backend, client } = await serveShop();
  backend.archives.set("n1/shop_data", tarOf("seq 9000 > one").subarray(0, 5_000));
  backend.readFailure = new DavitError("unavailable", "tar: ./one: Read error");
  const cli = new Harness({ client, nowMs: 0 });
  expect(await cli.run("volume", "export", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("cannot export shop_data: tar: ./one: Read error");
});

test("when a volume has data on several nodes, `volume import` suggests choosing one with --node", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumePin } = backend.model.state;
  const nodeIds = [asId<"node">("n1"), join(backend, "n2")];
  for (const { id } of volume.values()) volumePin.set(id, pinFrom({ id, nodeIds }));
  const cli = new Harness({ client, stdin: tarOf("touch a").toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("--node");
});

test("`volume import --delete-previous` uploads only a complete archive file, never a pipe, and tells the node how much space the data needs", async () => {
  const { backend, client } = await serveShop();
  const uploads: unknown[] = [];
  backend.receiveVolume = async (...[, , , deletePrevious]: unknown[]) => {
    uploads.push(deletePrevious);
    throw new DavitError("conflict", "the archive does not fit");
  };
  const archive = tarOf("head -c 5000 /dev/zero > a");
  const errorOf = async (stdin: Buffer, isStdinFile: boolean): Promise<string> => {
    const cli = new Harness({ client, stdin: stdin.toString("latin1"), isStdinFile });
    await cli.run("volume", "import", "shop_data", "--delete-previous");
    return cli.stderr;
  };
  expect(await errorOf(archive, false)).toContain("does not accept a pipe");
  expect(await errorOf(archive.subarray(0, 2_000), true)).toContain("cut off");
  expect(await errorOf(gzipSync(archive), true)).toContain("does not fit");
  expect(uploads).toEqual([{ neededBytes: 3 * 4_096 }]);
});

test("after an upload fails or its import is refused, the node is checked for partial data that it could not delete at once", async () => {
  const { backend, client } = await serveShop();
  const archive = tarOf("head -c 5000 /dev/zero > a");
  async function* upload(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
    yield bytes;
  }
  await expect(client.importVolume("shop_data", {}, upload(archive.subarray(0, 2_000)))).rejects.toThrow("cut off");
  expect(backend.stagingChecks).toEqual(["n1"]);
  await backend.discardStagedImport(
    asId("n1"),
    [...backend.model.state.volume.values()][0] ?? expect.fail("no volume"),
  );
  expect(backend.stagingChecks).toEqual(["n1", "n1"]);
  await client.importVolume("shop_data", {}, upload(archive));
  expect(backend.stagingChecks).toHaveLength(2);
});

test("when the node refuses a large upload midway, `volume import` always shows the node's reason", async () => {
  const { backend, client } = await serveShop();
  backend.receiveVolume = async (_node, _volume, archive) => {
    let bytes = 0;
    for await (const chunk of archive) if ((bytes += chunk.length) > 2_000_000) break;
    throw new DavitError("conflict", "not enough disk space");
  };
  const header = tarOf("truncate -s 30M a", "a").subarray(0, 512);
  async function* upload(): AsyncGenerator<Uint8Array> {
    yield header;
    for (let count = 0; count < 400; count++) yield new Uint8Array(65_536);
  }
  for (let turn = 0; turn < 20; turn++)
    await expect(client.importVolume("shop_data", {}, upload())).rejects.toThrow("not enough disk space");
});

test("a volume can be neither imported nor moved while it is being restored", async () => {
  const { backend, client } = await serveShop();
  join(backend, "n2");
  const { volume, volumeBackup } = backend.model.state;
  for (const [command, node] of [
    ["import", "n1"],
    ["move", "n2"],
    ["move", "n1"],
  ] as const) {
    for (const { id } of volume.values())
      volumeBackup.set(id, { id, run: { id: asId("r"), kind: "restore", requestedAtMs: 0, nodeId: asId(node) } });
    const cli = new Harness({ client, stdin: tarOf("touch a").toString("latin1") });
    expect(await cli.run("volume", command, "shop_data", "--detach")).toBe(4);
    expect(cli.stderr).toContain("a restore of shop_data is in progress");
  }
});
