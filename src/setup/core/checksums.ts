const PLAIN = /^(?<sum>[\da-f]{64})\s+(?<file>\S+)$/i;
const TAGGED = /^SHA(?:2-)?256 ?\((?<file>[^)]+)\) ?= (?<sum>[\da-f]{64})$/i;

/** Finds a file's checksum in the output of `sha256sum`, also with `--binary` or `--tag`. `install.sh` reads the same forms. */
export function findChecksum(list: string, name: string): string | undefined {
  for (const line of list.split(/[\r\n]/).map((one) => one.trim())) {
    const { sum, file } = (PLAIN.exec(line) ?? TAGGED.exec(line))?.groups ?? {};
    if (file?.replace(/^\*?(?:\.\/)?/, '') === name) return sum?.toLowerCase();
  }
  return undefined;
}
