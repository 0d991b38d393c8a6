// Recognizes an SFTP server that is a node of the cluster, so that its folder gets the same checks as NODE:/PATH. Pure.

import type { Node } from "../model/records.ts";
import type { BackupRepository } from "../model/volumes/backup-repository.ts";
import type { State } from "../model/world.ts";

/**
 * Returns the node whose own SSH server has the repository. A server on another port may be a container, which has other
 * folders. The address of an edge node is valid only inside its site.
 */
export function sftpNodeOf({ node }: State, repository: BackupRepository): Node | undefined {
  if (repository.kind !== "sftp") return undefined;
  const { host, port = 22 } = repository;
  return [...node.values()].find(
    ({ address, meshEndpoint, edge }) =>
      edge === undefined && address.port === port && [address.host, meshEndpoint?.host].includes(host),
  );
}
