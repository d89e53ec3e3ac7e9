import { closeSync } from 'node:fs';
import { release } from 'node:os';
import { createMap } from '../../src/dataplane/kernel/io/bpf.js';
import { MAPS } from '../../src/dataplane/kernel/wire/layout.js';

/** Why this machine cannot run the kernel path, for tap's `skip`. A rejected program is a failure, not a reason. */
export function skipWithoutBpf(): string | false {
  const [major = 0, minor = 0] = release().split('.').map(Number);
  if (major * 100 + minor < 517) return 'the kernel path needs Linux 5.17';
  try {
    closeSync(createMap('test', MAPS.sockets));
    return false;
  } catch (error) {
    return `the kernel path needs eBPF (${(error as Error).message})`;
  }
}
