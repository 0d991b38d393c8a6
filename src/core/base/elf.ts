// Reads the header of an ELF file, the format of programs and libraries on Linux. See elf(5). Pure.

export type ElfArchitecture = "amd64" | "arm64";

const MAGIC = [0x7f, 0x45, 0x4c, 0x46];
const MACHINE_OFFSET = 18;
/** The values of `e_machine`. */
const MACHINES: Readonly<Record<number, ElfArchitecture>> = { 62: "amd64", 183: "arm64" };

export function isElf(bytes: Uint8Array): boolean {
  return MAGIC.every((byte, index) => bytes[index] === byte);
}

/** Returns undefined for other files, and for architectures on which davit does not run. */
export function elfArchitectureOf(bytes: Uint8Array): ElfArchitecture | undefined {
  const [low = 0, high = 0] = bytes.subarray(MACHINE_OFFSET, MACHINE_OFFSET + 2);
  return isElf(bytes) ? MACHINES[low + high * 256] : undefined;
}
