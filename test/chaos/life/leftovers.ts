/** The checker of recovery compares the hosts of the empty swarm before and after a run, by asking their kernels. */
import { HOSTS, LIST_PROCESSES } from './names.ts';
import type { Site } from './site.ts';

/** The first task creates the bridge, the lanes and the subfolders, which stay. Logs and images have limits of their own. */
const INVENTORY = `
  procs=$(${LIST_PROCESSES})
  sum() { awk '{ n += $(NF > 1 ? 2 : 1) } END { print n + 0 }'; }
  echo links $(ip -o link | grep -Evc ': shoal-(out:|lane)')
  echo addresses $(ip -o -4 address | grep -vc ' shoal-out ')
  echo containers $(docker ps -aq | wc -l)
  echo processes $(echo $procs | wc -w)
  echo mounts $(grep -c ' /\\(run\\|var/lib\\)/shoal/[^ ]*/' /proc/self/mountinfo)
  echo files $(find /run/shoal /var/lib/shoal \\( -name images -o -name manifests -o -name control -o -name set-aside \\) -prune -o -type f -print | wc -l)
  echo descriptors $(for pid in $procs; do ls /proc/$pid/fd; done | wc -l)
  echo MiB $(($(for pid in $procs; do grep RssAnon /proc/$pid/status; done | sum) / 1024))`;

/** A heap and a pool of connections do not shrink to their first size, and features write their files when first used. */
const SLACK: Readonly<Record<string, number>> = { files: 8, descriptors: 30, MiB: 80 };

export type Inventory = ReadonlyMap<string, number>;

export async function takeInventory(site: Site): Promise<Inventory> {
  const lists = HOSTS.map(async (host) =>
    (await site.on(host, INVENTORY)).split('\n').map((line) => {
      const [what, count] = line.split(' ');
      return [`${what} on ${host}`, Number(count)] as const;
    }),
  );
  return new Map((await Promise.all(lists)).flat());
}

/** Docker goes on listing a container as running if its disk was full at the exit, so only those with a process count. */
const COUNT_RUNNING = `for id in $(docker ps -q --no-trunc); do
  head -1 /sys/fs/cgroup/*/*$id*/cgroup.procs 2>/dev/null || true
done | wc -l`;

/** Each step ends with the same replicas, so this number does not grow either. */
export async function countRunning(site: Site): Promise<number> {
  const counts = await Promise.all(HOSTS.map((host) => site.on(host, COUNT_RUNNING)));
  return counts.reduce((sum, count) => sum + Number(count), 0);
}

export const listLeftovers = (before: Inventory, after: Inventory): string[] =>
  [...after].flatMap(([name, count]) => {
    const first = before.get(name) ?? 0;
    const isBack = count <= first + (SLACK[name.split(' ')[0] ?? ''] ?? 0);
    return isBack ? [] : [`${count} ${name} instead of ${first}`];
  });
