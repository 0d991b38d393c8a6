// Adds the image web:foreign to a lab's registry. It exists only for an architecture that no lab host has.

import { request } from "../../apps/images.ts";
import type { Lab } from "../lab.ts";

const MANIFEST = "application/vnd.docker.distribution.manifest.v2+json";
const LIST = "application/vnd.docker.distribution.manifest.list.v2+json";

export async function pushForeignImage(lab: Lab): Promise<void> {
  const bytes = await (await request(lab, "/v2/web/manifests/v3", { headers: { accept: MANIFEST } })).bytes();
  const digest = `sha256:${Bun.SHA256.hash(bytes, "hex")}`;
  const manifests = [
    { mediaType: MANIFEST, size: bytes.length, digest, platform: { os: "linux", architecture: "s390x" } },
  ];
  const body = JSON.stringify({ schemaVersion: 2, mediaType: LIST, manifests });
  await request(lab, "/v2/web/manifests/foreign", { method: "PUT", headers: { "content-type": LIST }, body });
}
