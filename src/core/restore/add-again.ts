// Names the command that adds a host again which a restored coordinator does not know. Pure.

export const ADD_AGAIN_WARNING =
  "That replaces its containers and keeps its volumes, so first deploy the stacks that have changed since the backup";

/** `site` is set for an edge node. */
export function addAgainCommand(node: {
  readonly name: string;
  readonly host: string;
  readonly site: string | undefined;
}): string {
  const { name, host, site } = node;
  return site === undefined ? `davit node add root@${host}` : `davit node invite ${name} --site ${site}`;
}
