import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, writeFileSync } from 'node:fs';
import {
  addVeth,
  configureLink,
  type Netlink,
  netnsPathOfPid,
  openTap,
  setFilter,
  setLink,
  withNetlink,
} from '../../src/dataplane/io/index.ts';
import { inNetns } from '../../src/dataplane/io/netns.ts';
import { Programs } from '../../src/dataplane/kernel/io/programs.ts';
import type { Note } from './lab.ts';

/** A network namespace that ends with this process at the latest. */
async function openNamespace() {
  const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; read _']);
  await once(holder.stdout, 'data');
  return { path: netnsPathOfPid(holder.pid ?? 0), close: () => holder.stdin.end() };
}

/** The kernel's part of attaching tasks, without an agent: a veth pair, a TAP, two filters and an address for each. */
export async function measureLinks(count: number, note: Note): Promise<void> {
  const programs = new Programs();
  const host = await openNamespace();
  const tasks = await Promise.all(Array.from({ length: count }, openNamespace));
  inNetns(host.path, () => writeFileSync('/proc/sys/net/ipv6/conf/default/disable_ipv6', '1'));
  const attach = async (netlink: Netlink, netns: string, n: number) => {
    await addVeth(netlink, { name: `veth${n}` }, { name: 'eth0' }, netns);
    closeSync(openTap({ netns: host.path, name: `tap${n}`, offloads: true, persist: true }));
    await Promise.all(
      [`veth${n}`, `tap${n}`].flatMap((name) => [
        setFilter(netlink, netlink.indexOf(name), programs.fds.from_endpoint),
        setLink(netlink, { name, isUp: true }),
      ]),
    );
    await configureLink(netns, {
      name: 'eth0',
      addresses: ['10.200.0.2/16'],
      omitsLinkLocal: true,
    });
  };
  const [startMs, before] = [performance.now(), process.cpuUsage()];
  await withNetlink(host.path, async (netlink) => {
    for (const [n, { path }] of tasks.entries()) await attach(netlink, path, n);
  });
  note(`links of ${count} tasks [s]`, (performance.now() - startMs) / 1000);
  note(`links of ${count} tasks [CPU s in the kernel]`, process.cpuUsage(before).system / 1e6);
  for (const { close } of [host, ...tasks]) close();
  programs.close();
}
