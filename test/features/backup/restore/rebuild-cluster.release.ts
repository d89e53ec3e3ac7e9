/** A rebuild restores the members of a cluster in turn, so a majority is running before the last one has its data. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch } from '../../../e2e/support/lab.ts';
import type { Netns } from '../../../e2e/support/netns.ts';
import { cannotRunNewcomer } from '../../../e2e/support/newcomer.ts';
import { start } from '../../../e2e/support/process.ts';
import { LAPTOP_ADDRESS, SshHosts } from '../../../e2e/support/ssh-hosts.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { startRepository } from '../support/servers.ts';

const timeout = 2_400_000;
const skip = cannotRunNewcomer || skipUnless('lab', 'restic', 'etcd', 'etcdctl');
const WAIT = { timeoutMs: 180_000, pollMs: 1_000 };
const NAME = 'e{{.Task.Slot}}';
const MEMBERS = ['e1', 'e2', 'e3'];

const STACK = {
  services: {
    etcd: {
      image: 'host',
      user: 'root',
      command: 'etcd',
      hostname: NAME,
      environment: {
        ETCD_NAME: NAME,
        ETCD_DATA_DIR: '/mnt/etcd',
        ETCD_LISTEN_CLIENT_URLS: 'http://0.0.0.0:2379',
        ETCD_LISTEN_PEER_URLS: 'http://0.0.0.0:2380',
        ETCD_ADVERTISE_CLIENT_URLS: `http://${NAME}:2379`,
        ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://${NAME}:2380`,
        ETCD_INITIAL_CLUSTER: MEMBERS.map((one) => `${one}=http://${one}:2380`).join(),
      },
      volumes: ['data:/mnt'],
      deploy: { replicas: 3, labels: ['shoal.volumes=pinned', 'shoal.cluster=etcd'] },
    },
    // Its writes are not its command, because a rebuilt task would then replace the lost keys.
    client: { image: 'host', command: 'sleep 9999' },
  },
  volumes: { data: { name: NAME } },
};
const WRITE =
  'n=1; while :; do if etcdctl --endpoints e1:2379 put k/$n v$n; then n=$((n + 1)); else sleep 1; fi; done';

t.setTimeout(timeout);
t.test('a rebuild brings back every acknowledged write of etcd', { skip, timeout }, async (t) => {
  const site = await SshHosts.boot(t);
  const [a] = await Promise.all([site.add('a'), site.add('x')]);
  const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
  const laptop = { start: (owner, command) => start(owner, [...enter, ...command]) } as Netns;
  const { setup } = await startRepository(t, 'sftp', laptop, LAPTOP_ADDRESS, scratch(t));
  const directory = scratch(t);
  writeFileSync(join(directory, 'stack.json'), JSON.stringify(STACK));
  const attempt = (line: string) => site.run(`cd ${directory}; exec 2>&1; ${line}`, 900_000);
  const sh = async (line: string) => {
    const { code, stdout } = await attempt(line);
    t.comment(`$ ${line}\n${stdout}`);
    if (code !== 0) throw new Error(`${line}: exit ${code}: ${stdout}`);
    return stdout;
  };
  const exec = 'shoal service exec s_client';
  await sh('shoal node add --timeout 5m root@a && shoal stack deploy --wait -c stack.json s');
  await sh(`shoal ${setup} --schedule never`);
  await sh(`${exec} sh -c '${WRITE}' >writes 2>&1 </dev/null &`);
  const countAcked = async () => Number((await attempt('grep -c ^OK writes')).stdout);
  await until('writes are acknowledged', WAIT, async () => (await countAcked()) >= 30);
  const count = await countAcked();
  t.notMatch(await sh('shoal backup run'), /warning/, 'the members were paused together');
  t.ok((await countAcked()) > count, 'the backup ran under load');
  await a.system.cutPower();

  await sh(`shoal ${setup.replace('backup setup', 'node add --timeout 5m --restore')} root@x`);
  const views = new Set<string>();
  for (const member of MEMBERS) {
    const text = await until(`${member} responds`, WAIT, async () => {
      const read = `etcdctl --endpoints ${member}:2379 get --prefix k/ --print-value-only`;
      const { code, stdout } = await attempt(`${exec} ${read}`);
      return code === 0 && stdout;
    });
    const values = new Set(text.split('\n'));
    const all = Array.from({ length: count }, (_, n) => `v${n + 1}`);
    t.strictSame(
      all.filter((one) => !values.has(one)),
      [],
      `${member} has all ${count} values`,
    );
    views.add(text);
  }
  t.equal(views.size, 1, 'the members agree');
});
