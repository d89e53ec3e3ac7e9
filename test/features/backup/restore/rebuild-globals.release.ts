import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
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

const describeService = (source: string, constraints: string[] = []) => ({
  image: 'host',
  user: 'root',
  command: ['sh', '-c', 'echo start >>/mnt/starts; exec sleep 9999'],
  volumes: [`${source}:/mnt`],
  deploy: { mode: 'global', placement: { constraints } },
});
const STACK = {
  services: {
    plain: describeService('plain', ['node.labels.disk==ssd']),
    named: describeService('named'),
    bound: describeService('bound', ['node.hostname==a']),
  },
  volumes: { plain: {}, bound: {}, named: { name: 'of-{{.Node.Hostname}}' } },
};

t.setTimeout(timeout);
t.test(
  'a rebuild restores global services once, before they start',
  { skip, timeout },
  async (t) => {
    const site = await SshHosts.boot(t);
    const [a, x] = await Promise.all([site.add('a'), site.add('x')]);
    const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
    const laptop = { start: (owner, command) => start(owner, [...enter, ...command]) } as Netns;
    const { setup } = await startRepository(t, 'sftp', laptop, LAPTOP_ADDRESS, scratch(t));
    const directory = scratch(t);
    writeFileSync(join(directory, 'stack.json'), JSON.stringify(STACK));
    const sh = async (line: string) => {
      const { code, stdout } = await site.run(`cd ${directory}; exec 2>&1; ${line}`, 900_000);
      t.comment(`$ ${line}\n${stdout}`);
      if (code !== 0) throw new Error(`${line}: exit ${code}: ${stdout}`);
      return stdout;
    };
    const inVolumes = (script: string) => `cd /var/lib/shoal/host/volumes; ${script}`;
    await sh('shoal node add --timeout 5m root@a && shoal node update --label-add disk=ssd a');
    await sh('shoal stack deploy --wait -c stack.json s');
    await a.sh(inVolumes('for name in s_plain of-a; do echo $name >$name/_data/rows; done'));
    await sh(`shoal ${setup} --schedule never && shoal backup run`);
    await a.system.cutPower();

    const rebuild = `shoal ${setup.replace('backup setup', 'node add --timeout 5m --restore')} root@x`;
    await sh(
      `: >out; ${rebuild} >>out 2>&1 & while kill -0 $! && ! grep -q ': restoring' out; do sleep 0.2; done; cat out; kill -KILL $!`,
    );
    // The final doctor fails, because no node can run s_bound. Its other failure is the unconfirmed rebuild.
    const output = await sh(`! ${rebuild}`);
    t.match(
      output,
      /: 2 failures,.*incomplete: a replica of s_bound was not restored.*--backup \w+/s,
    );
    await sh('shoal service rm s_bound');
    const readRows = async () =>
      (await x.sh(inVolumes('cat s_plain/_data/rows of-x/_data/rows'))).trim();
    t.equal(await readRows(), 's_plain\nof-a');
    t.notMatch(
      await x.sh(inVolumes('find . -name starts')),
      /replaced/,
      'no task ran without its data',
    );

    await x.sh(inVolumes('echo newer | tee s_plain/_data/rows of-x/_data/rows'));
    t.notMatch(await sh(`shoal node update --availability pause x && ${rebuild}`), /restoring/);
    t.equal(await readRows(), 'newer\nnewer', 'a repetition keeps newer writes');

    const [, backup] = /^(\w+) +s_named\./m.exec(await sh('shoal backup ls --all')) ?? [];
    await sh(`shoal backup restore --backup ${backup} s_named`);
    t.equal(
      (await sh('shoal service exec s_named cat /mnt/rows')).trim(),
      'of-a',
      'a running task is replaced',
    );
  },
);
