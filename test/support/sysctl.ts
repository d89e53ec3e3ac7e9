import { writeFileSync } from 'node:fs';
import { inNetns, netnsPathOf } from '../../src/dataplane/io/netns.ts';

/** Sets a sysctl of a network namespace, given by name or path. A minimal system has no sysctl program. */
export function setSysctl(netns: string, key: `net.${string}`, value: string): void {
  inNetns(netnsPathOf(netns), () => writeFileSync(`/proc/sys/${key.replaceAll('.', '/')}`, value));
}
