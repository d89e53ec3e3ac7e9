import t from 'tap';
import { scratch } from '../../../e2e/support/lab.ts';
import type { Netns } from '../../../e2e/support/netns.ts';
import { cannotRunNewcomer } from '../../../e2e/support/newcomer.ts';
import { start } from '../../../e2e/support/process.ts';
import { LAPTOP_ADDRESS, SshHosts } from '../../../e2e/support/ssh-hosts.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { startRepository } from '../support/servers.ts';

const timeout = 2_400_000;
const skip = cannotRunNewcomer || skipUnless('lab', 'restic');

t.setTimeout(timeout);
t.test(
  'the successor of an untrusted node gets its mark and its data',
  { skip, timeout },
  async (t) => {
    const site = await SshHosts.boot(t);
    const lost = await Promise.all([site.add('a'), site.add('b')]);
    const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
    const laptop = { start: (owner, command) => start(owner, [...enter, ...command]) } as Netns;
    const { setup } = await startRepository(t, 'sftp', laptop, LAPTOP_ADDRESS, scratch(t));
    const sh = async (line: string) => {
      const { code, stdout } = await site.run(`exec 2>&1; ${line}`, 900_000);
      t.comment(`$ ${line}\n${stdout}`);
      if (code !== 0) throw new Error(`${line}: exit ${code}: ${stdout}`);
      return stdout;
    };
    const add = 'node add --timeout 5m';
    t.match(await sh(`! shoal ${add} --untrusted root@b`), /needs an existing swarm/);
    await sh(`shoal ${add} root@a && shoal ${add} --untrusted root@b`);
    await sh(
      'shoal service create --name till --constraint node.labels.shoal.untrusted==true --mount src=sales,dst=/mnt --label shoal.volumes=pinned host sleep 9999',
    );
    await sh(`shoal service exec till -- sh -c 'echo monday >/mnt/rows'`);
    await sh(`shoal ${setup} --schedule never && shoal backup run`);
    for (const host of lost) await host.system.cutPower();

    const [, y] = await Promise.all([site.add('x'), site.add('y')]);
    t.match(
      await sh(`shoal ${setup.replace('backup setup', `${add} --restore`)} root@x root@y`),
      /y: joined as an untrusted worker/,
    );
    t.equal((await y.sh('cat /var/lib/shoal/host/volumes/sales/_data/rows')).trim(), 'monday');
  },
);
