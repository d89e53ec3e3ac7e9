import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { readOrEmpty } from './read-or-empty.ts';

/** Returns how many processors this process can keep busy, given the quotas of its cgroup and all ancestors. */
export function usableCpus(root = '/', processors = availableParallelism()): number {
  const read = (...path: string[]) => readOrEmpty(join(root, ...path)).trim();
  let usable = processors;
  for (const line of read('proc/self/cgroup').split('\n')) {
    const [, controllers = '', own = '/'] = line.split(':');
    if (controllers !== '' && !controllers.split(',').includes('cpu')) continue;
    // The quota of each ancestor applies too.
    for (let path = own, last = ''; path !== last; last = path, path = dirname(path)) {
      const file = (name: string) => read('sys/fs/cgroup', controllers, path, name);
      const [quota, period] =
        controllers === ''
          ? file('cpu.max').split(' ')
          : [file('cpu.cfs_quota_us'), file('cpu.cfs_period_us')];
      if (Number(quota) > 0) usable = Math.min(usable, Math.ceil(Number(quota) / Number(period)));
    }
  }
  return usable;
}
