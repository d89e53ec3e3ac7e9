import { accessSync, constants, existsSync } from 'node:fs';
import { delimiter, isAbsolute, join } from 'node:path';
import { builtProgram, nativePart } from '../../src/base/io/package-root.ts';

/** Prerequisites that stand for several others. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  lab: ['root', 'build', 'native', 'ip', 'nsenter'],
  engine: ['lab', 'dockerd', 'containerd', 'docker', 'busybox'],
  // Lets a test that loops over the drivers pass the driver's name, `native` or `portable`.
  portable: [],
  acme: ['pebble', 'pebble-challtestsrv', 'openssl', 'curl'],
};

const expand = (need: string): readonly string[] => GROUPS[need]?.flatMap(expand) ?? [need];

/** Returns the path of a program in `PATH`. */
export function findProgram(name: string): string | undefined {
  const candidates = (process.env['PATH'] ?? '').split(delimiter).map((dir) => join(dir, name));
  return candidates.find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}

function isMet(need: string): boolean {
  if (need === 'root') return process.platform === 'linux' && process.getuid?.() === 0;
  if (need === 'build') return existsSync(builtProgram('main.js'));
  if (need === 'native')
    return ['shoal-native.node', 'shoal-shim'].map(nativePart).every(existsSync);
  return isAbsolute(need) ? existsSync(need) : findProgram(need) !== undefined;
}

/**
 * Returns what this machine lacks, for tap's `skip`, or `false` if it has everything.
 *
 * @param needs Each is `root`, `build`, `native`, a key of `GROUPS`, a program in `PATH`, or an absolute path.
 */
export function skipUnless(...needs: readonly string[]): string | false {
  const missing = [...new Set(needs.flatMap(expand))].filter((need) => !isMet(need));
  if (missing.includes('root')) return 'needs root on Linux';
  if (missing.includes('build')) return 'needs a build';
  if (missing.includes('native')) return 'needs the native build, and so a C++ compiler';
  return missing.length > 0 && `needs ${missing.join(', ')}`;
}
