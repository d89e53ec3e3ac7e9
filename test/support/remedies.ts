/** A remedy quotes each command that it names. Returns those of `shoal` and the host's tools, with `&&` split. */
export function findCommands(remedy: string): string[] {
  const quoted = /(?<!\w)'((?:sudo )?(?:shoal|docker|ip|df|kill) [^']+)'/g;
  return Array.from(remedy.matchAll(quoted), ([, line = '']) => line.split(' && ')).flat();
}
