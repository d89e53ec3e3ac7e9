import { existsSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { makeTempDir } from './cleanup/index.ts';
import { findProgram } from './prerequisites.ts';

export const IPTABLES = ['iptables', 'iptables-restore', 'ip6tables', 'ip6tables-restore'];
const FIREWALL_PROGRAM = /^(?:nft$|ip6?tables)/;

/** Returns a `PATH` with all programs of this machine except nft and iptables, and functions that change its programs. */
export function hideFirewallTools(t: { teardown(work: () => unknown): unknown }) {
  const path = makeTempDir('shoal-bin-');
  t.teardown(() => rmSync(path, { recursive: true }));
  const install = (...names: readonly string[]) => {
    for (const name of names) {
      const file = findProgram(name);
      if (file !== undefined) symlinkSync(file, join(path, name));
    }
  };
  const remove = (...names: readonly string[]) => {
    for (const name of names) rmSync(join(path, name));
  };
  const dirs = (process.env['PATH'] ?? '').split(delimiter).filter(existsSync);
  const names = new Set(dirs.flatMap((dir) => readdirSync(dir)));
  install(...[...names].filter((name) => !FIREWALL_PROGRAM.test(name)));
  return { path, install, remove };
}
