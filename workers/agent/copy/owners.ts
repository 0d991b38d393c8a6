// Decides the owner and the mode of a file that is copied into a container, so that its program can still use it. Pure.

export type Owner = { readonly uid: number; readonly gid: number };
export type Permissions = Owner & { readonly mode: number };

export type Destination = {
  /** The file that is overwritten. */
  readonly existing: Permissions | undefined;
  readonly isInVolume: boolean;
  /** The user of the container's first process. */
  readonly program: Owner;
  /** The owner of the nearest folder that was there before the copy. */
  readonly folder: Owner;
};

/** If the first process is root, it may be a supervisor. The folder's owner then shows who uses the files. */
export function permissionsOf(sent: Permissions, { existing, isInVolume, program, folder }: Destination): Permissions {
  const user = [program, folder].find(({ uid }) => uid !== 0);
  const { uid, gid } = existing ?? (isInVolume ? user : undefined) ?? sent;
  // A program that does not own the file has reached it through these bits.
  const keptBits = existing !== undefined && user !== undefined && user.uid !== uid ? existing.mode & 0o066 : 0;
  return { uid, gid, mode: (sent.mode & 0o7777) | keptBits };
}
