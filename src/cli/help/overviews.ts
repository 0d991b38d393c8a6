// Lists the commands that `--help` shows for the largest groups, by what people want to do. `--help --all` shows all.

export type Overview = {
  readonly introduction: string;
  /** Under each heading, the names of commands with what they do. */
  readonly sections: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly closingLines: readonly string[];
};

const DAVIT: Overview = {
  introduction: "davit runs Compose files on a few Linux hosts. New here? davit help tutorial",
  sections: {
    "SET UP": {
      init: "make a cluster of your hosts",
      node: "add, list, drain and remove hosts",
      standby: "keep a second coordinator",
      notify: "get a message when something fails",
      upgrade: "bring the cluster to this version",
    },
    DEPLOY: {
      deploy: "start or update this folder's Compose file",
      function: "run a TypeScript file or a static site",
      scale: "change the number of replicas",
      restart: "replace a service's containers",
      rollback: "undo the last deployment",
      down: "remove the stack, and keep its data",
    },
    LOOK: {
      status: "show what is wrong, and what to do",
      ps: "list the containers",
      logs: "show or search their output",
      exec: "run a command in a container",
      dashboard: "open the cluster in a browser",
    },
    DATA: { volume: "back up, restore and move data", secret: "store passwords and keys" },
  },
  closingLines: [
    "Also as in Compose: run, cp, stop, start",
    "The manual: davit help topics",
    "The version: davit --version",
  ],
};

const VOLUME: Overview = {
  introduction: "A volume holds a service's data on one node.",
  sections: {
    MANAGE: {
      ls: "list the volumes, with the location and size of their data",
      move: "move a volume and its services to another node",
      import: "replace its data with a tar archive",
      export: "write its data as a tar archive",
      rm: "remove a volume, and delete its data",
    },
    "BACK UP": {
      backup: "back up a volume now",
      snapshots: "list its backups",
      restore: "replace its data with a backup",
    },
    "AFTER A FAILURE": {
      promote: "continue with the second copy",
      use: "bring back old data",
      forget: "continue without the data",
    },
  },
  closingLines: ["davit status names the command that a failure needs."],
};

export const OVERVIEWS: ReadonlyMap<string, Overview> = new Map([
  ["davit", DAVIT],
  ["davit volume", VOLUME],
]);
