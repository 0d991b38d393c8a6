// Holds shell commands that fill a volume with unusual files, change them, and describe them.

/** It needs the files `a/large` and `small`. */
export const FILL = `mkdir current next empty; echo 1.0.1 > current/VERSION; echo 1.0.2 > next/VERSION; touch -d 2020-01-01 */VERSION small
    ln -s /etc/hostname link; mkfifo fifo; touch '#comment' $'new\\nline' $'caf\\xe9' ' space' '*'
    setfattr -n user.mark -v 1 a; setfattr -n trusted.mark -v 1 small; setfacl -m u:33:r a/large
    find . ! -name VERSION -exec touch -h -d 2021-01-01 {} +`;

export const CHANGES = {
  "a file changes and keeps its size and time": "touch -r small ../time; echo 2 > small; touch -r ../time small",
  "two folders with equal-looking files swap names": "mv current old; mv next current; mv old next",
  "only a mode and an owner change": "chmod 600 small; chown 33:44 a/large; chown -h 5:5 link",
  "attributes are removed": "setfattr -x user.mark a; setfattr -x trusted.mark small; setfacl -b a/large",
  "the top folder's mode and attributes change": "chmod 2750 .; chown 999 .; setfattr -n user.top -v 1 .",
  "a file and a folder swap types": "rm -r a small; echo 3 > a; mkdir small; echo 4 > small/x",
  "a file becomes a folder with another mode, owner and attributes":
    "rm small; mkdir -m 500 small; chown 7:8 small; setfattr -n user.new -v 1 small; setfacl -m u:34:r small",
  "a file becomes a symbolic link, a pipe or another name of a file":
    "rm small a/large ' space'; ln -s a small; mkfifo -m 600 a/large; ln next/VERSION ' space'; chown -h 7:8 small",
  "only files at the top remain, unchanged":
    "rm -r a current next empty link fifo; chmod 711 .; setfattr -n user.top -v 1 .",
  "a folder becomes a symbolic link": "rm -r a; ln -s /nowhere a",
  "everything is deleted": "find . -mindepth 1 -delete; chmod 700 .",
};

/** Describes all that a copy must preserve. */
export const DESCRIBE_CONTENTS = `export LC_ALL=C
    find . -printf '%p %y %m %U %G %Ts %l\\n' | sort
    find . -type f -print0 | sort -z | xargs -0 -r sha256sum
    find . -print0 | sort -z | xargs -0 getfattr -h -d -m '^(user|trusted|system)' -e hex`;
