// Tests what the overview says about the data that no backup has.

import { expect, test } from "vitest";
import { backupAdvice, dataWithoutBackup } from "#dashboard/model/data-without-backup.ts";

test("the data without a backup includes host folders and an image's volumes, which link to their service", () => {
  const place = { path: "/data", service: "shop_db", nodes: ["n1", "n2"] };
  const hostDataWithoutBackup = (["host_folder", "image_volume"] as const).map((kind) => ({ ...place, kind }));
  expect(dataWithoutBackup(["shop_files"], { problems: [], controllers: [], hostDataWithoutBackup })).toEqual([
    { label: "shop_files", page: "volumes", name: "shop_files" },
    { label: "/data on n1 and n2", page: "services", name: "shop_db" },
    { label: "shop_db:/data", page: "services", name: "shop_db" },
  ]);
  expect(dataWithoutBackup(["shop_files"], undefined)).toHaveLength(1);
});

test("the advice asks for a repository only if there is none, and says that it takes an admin", () => {
  expect(backupAdvice({}, false)).toEqual({
    text: "An admin can back up everything with",
    command: "davit backup --to REPOSITORY",
  });
  expect(backupAdvice({ backup: { repository: "/mnt/nas" } }, true).command).toBe("davit backup --include NAME");
});
