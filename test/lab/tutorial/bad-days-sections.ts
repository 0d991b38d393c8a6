// Lists the sections of docs/bad-days.md that the lab's reader follows after each event. A unit test compares them with
// the page, so that a new block cannot go untested until the next release.

const CONFIRM_DEATH = "The database's host is gone";
const CHECK_DATABASE = "Check the database";

export const SECTIONS_BY_EVENT = {
  hostDied: ["A host died"],
  hostIsBack: ["If it starts again"],
  hostIsGone: ["If it is gone for good"],
  dataHasCopy: [CONFIRM_DEATH, "With a second copy", CHECK_DATABASE],
  dataHasBackup: [CONFIRM_DEATH, "With only a backup", CHECK_DATABASE],
  allHostsAreGone: ["All hosts are gone"],
  badVersion: ["A bad version is out"],
  damagedData: ["If it has damaged the data"],
  newPostgres: ["PostgreSQL needs a new major version"],
} as const;
