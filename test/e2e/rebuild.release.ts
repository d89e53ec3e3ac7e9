/** Destroys all hosts of the tutorial's site, and brings it back from an SFTP repository with one command. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { quoteWords } from '../../src/base/shell-words.ts';
import { startRepository } from '../features/backup/support/servers.ts';
import { importCaddyImage } from '../support/caddy.ts';
import { importImage, TEST_IMAGE } from '../support/image.ts';
import { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import type { Netns } from './support/netns.ts';
import { cannotRunNewcomer, raiseBuilder } from './support/newcomer.ts';
import { start } from './support/process.ts';
import { LAPTOP_ADDRESS, SshHosts } from './support/ssh-hosts.ts';

const NAME = 'shop.example.org';
const FILES = /Save this as `(.+)`:\n\n```\w+\n([^`]+)```/g;
const VISITS = 5;
const timeout = 2_400_000;
const skip = cannotRunNewcomer || skipUnless('lab', 'redis-server', 'restic');

t.setTimeout(timeout);
t.test('one command rebuilds a destroyed swarm', { skip, timeout }, async (t) => {
  const site = await SshHosts.boot(t);
  const boot = (name: string) => site.add(name, { hasEngine: true });
  const [a, b, c, x, y, z] = await Promise.all([
    boot('a'),
    boot('b'),
    boot('c'),
    boot('x'),
    boot('y'),
    boot('z'),
  ]);
  // This host takes over by its name, although it is not the first.
  await z.sh('hostname a');

  // These stand in for Docker Hub, Let's Encrypt and the public DNS.
  (await raiseBuilder(t, site)).docker('tag', TEST_IMAGE, 'busybox');
  const sockets = [a, b, c, x, y, z].map(
    ({ system }) => `/proc/${system.pid}/root/run/docker.sock`,
  );
  importCaddyImage(sockets, { image: 'caddy:2.11' });
  importImage(sockets, 'redis:8', {
    hasBusybox: false,
    programs: ['redis-server'],
    changes: ['WORKDIR /data'],
  });
  importImage(sockets, 'restic/restic:0.18.1', { programs: ['restic', 'ssh'] });
  const argv = (command: readonly string[]) => [
    'nsenter',
    `--target=${site.laptop.pid}`,
    '--net',
    ...command,
  ];
  const pebble = await Pebble.start(t, { netns: { argv }, address: LAPTOP_ADDRESS });
  await pebble.setAddresses(NAME, [a.address]);
  const laptop = { start: (owner, command) => start(owner, argv(command)) } as Netns;
  const { setup } = await startRepository(t, 'sftp', laptop, LAPTOP_ADDRESS, scratch(t));

  const directory = scratch(t);
  const page = readFileSync(join(packageRoot(), 'docs/tutorial.md'), 'utf8');
  // The first version of each file is the good one.
  for (const [, file = '', text = ''] of [...page.matchAll(FILES)].reverse())
    writeFileSync(join(directory, file), text);
  writeFileSync(join(directory, 'index.html'), 'Version 1');
  const attempt = async (line: string) => {
    const result = await site.run(`cd ${directory}; exec 2>&1; ${line}`, 900_000);
    t.comment(`$ ${line}\n${result.stdout.slice(-4_000)}`);
    return result;
  };
  const sh = async (line: string) => {
    const { code, stdout } = await attempt(line);
    if (code !== 0) throw new Error(`${line}: exit ${code}: ${stdout}`);
    return stdout.trim();
  };
  const get = (address: string, path = '') =>
    sh(
      `curl -fsS -m 60 --cacert ${pebble.rootFile} --resolve ${NAME}:443:${address} https://${NAME}/${path}`,
    );

  await sh('shoal node add --timeout 5m root@a');
  await sh(
    `shoal swarm update --autolock --require-encryption ${quoteWords(pebble.flags)}; shoal node update --label-add disk=ssd a`,
  );
  await sh('shoal stack deploy --wait shop');
  await sh('shoal node add --timeout 5m root@b root@c');
  await sh(
    `ssh-keygen -q -t ed25519 -N '' -f ci; shoal access ssh-key --name ci --role viewer ci.pub`,
  );
  for (let visit = 1; visit <= VISITS; visit++)
    t.equal(await get(a.address, 'cgi-bin/count'), `${visit}`);
  await sh(`shoal ${setup} --schedule never && shoal backup run`);

  const restore = `shoal ${setup.replace('backup setup', 'node add --timeout 5m --restore')}`;
  t.match(await attempt(`${restore} --force root@a`), { code: 1, stdout: /is in a running swarm/ });
  t.match(await attempt(`${restore} root@x`), {
    code: 1,
    stdout: /still responds.*root@a is still a node.*nothing was restored/s,
  });

  const readCertificate = (address: string) =>
    sh(
      `openssl s_client -connect ${address}:443 -servername ${NAME} </dev/null 2>/dev/null | openssl x509 -noout -fingerprint`,
    );
  const unlockKey = await sh('shoal swarm unlock-key -q');
  const certificate = await readCertificate(a.address);
  await Promise.all([a, b, c].map(({ system }) => system.cutPower()));
  // x has an agent from the refused attempt. y and z are empty.
  const rebuild = `${restore} root@y root@x root@z`;
  // The command is killed after the state is restored, and then while it restores the data.
  for (const line of ['autolock is on', 'shop_db.1: restoring'])
    t.match(
      await sh(
        `: >out; ${rebuild} >>out 2>&1 & while kill -0 $! && ! grep -q '${line}' out; do sleep 0.2; done; cat out; kill -KILL $!`,
      ),
      line,
    );
  t.match(await attempt(rebuild), {
    code: 0,
    stdout: / on a\nshop_db\.1: running.*3 nodes and 3 managers/s,
  });
  for (const { name, address } of [x, y, z])
    t.equal(
      await until(`${name} serves`, { timeoutMs: 120_000, pollMs: 3_000 }, () =>
        get(address).catch(() => ''),
      ),
      'Version 1',
    );
  t.equal(await get(x.address, 'cgi-bin/count'), `${VISITS + 1}`, 'no write is lost');
  t.equal(await readCertificate(x.address), certificate, 'the certificate is the same');
  t.equal(
    await sh(`shoal node ls --format '{{.Hostname}} {{.Status}} {{.Availability}}'`),
    'a Ready Active\nx Ready Active\ny Ready Active',
  );
  t.equal(await sh(`shoal node inspect --format '{{.Spec.Labels.disk}}' a`), 'ssd');
  const asCi = `{ printf 'GET /shoal/v1/snapshot HTTP/1.0\\r\\n\\r\\n'; sleep 15; } | ssh -T -i ci -o IdentitiesOnly=yes root@z`;
  t.match((await attempt(asCi)).stdout, /HTTP\/1\.1 403.*viewer/s, 'the key logs in with its role');

  t.notMatch(await sh(rebuild), /restoring/);
  t.equal(
    await get(y.address, 'cgi-bin/count'),
    `${VISITS + 2}`,
    'a repetition keeps newer writes',
  );
  t.equal((await y.sh('grep -c dial-stdio /root/.ssh/authorized_keys')).trim(), '1');
  await sh('shoal swarm update --label-rm shoal.rebuilt');
  t.match(await sh('shoal backup run'), /shop_db\.1: saved/);
  t.match((await attempt(rebuild)).stdout, /in a running swarm.*add --backup \w+/s);

  await y.sh('systemctl restart shoal');
  t.match(
    (await attempt('shoal -H ssh://root@y node ls')).stdout,
    /locked/,
    'autolock is still on',
  );
  await sh(`echo ${unlockKey} | shoal -H ssh://root@y swarm unlock`);
});
