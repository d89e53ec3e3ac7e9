import { appendFileSync, readFileSync, statSync } from 'node:fs';
import t from 'tap';
import { type NameSettings, resolvConfOf } from '../../../src/runtime/core/name-files.ts';
import { NameFiles } from '../../../src/runtime/engine/io/name-files.ts';

const sandbox = { pid: 0, netns: '', hostname: 'web.example.org' };
const settings: NameSettings = {
  network: 'resolver',
  hosts: [{ address: '10.0.0.2', name: '' }],
  container: { hosts: ['fd00::9 db data'] },
};

t.test("leaves a path to the container's own mount", async (t) => {
  const files = await new NameFiles(t.testdir()).create('a', ['/etc//hosts', '/etc'], false);
  t.strictSame(
    files.map(({ target, isWritable }) => [target, isWritable]),
    [['/etc/resolv.conf', false]],
  );
});

t.test('writes files that every user can read, in place', async (t) => {
  const umask = process.umask(0o077);
  t.teardown(() => process.umask(umask));
  const names = new NameFiles(t.testdir());
  const hosts = (await names.create('a', [], true))[0]?.source ?? '';
  const { ino } = statSync(hosts);
  await names.write('a', settings, sandbox);
  appendFileSync(hosts, '# mine\n');
  await names.create('a', [], true);
  await names.addAddresses('a', ['10.0.0.2', '10.0.1.2'], sandbox);
  t.match(statSync(hosts), { ino, mode: 0o100644 });
  t.strictSame(readFileSync(hosts, 'utf8').split('\n').slice(6, -1), [
    'fd00::9\tdb',
    'fd00::9\tdata',
    '10.0.0.2\tweb.example.org web',
    '# mine',
    '10.0.1.2\tweb.example.org web',
  ]);
  for (const container of [{ hosts: ['host-gateway up'] }, { dns: { search: ['a\nb'] } }])
    await t.rejects(names.write('a', { ...settings, container }, sandbox), {
      code: 'RUNTIME_REJECTED',
    });
  await names.remove('a');
  t.throws(() => statSync(hosts), { code: 'ENOENT' });
});

t.test("takes what a task does not set from the host's resolv.conf", async (t) => {
  const host = 'nameserver\t192.0.2.1\nsearch corp\noptions rotate\n';
  const own = { nameservers: ['192.0.2.2'], search: ['.'], options: ['ndots:2'] };
  for (const [network, dns, wanted] of [
    ['isolated', {}, host],
    ['isolated', own, 'nameserver 192.0.2.2\noptions ndots:2\n'],
    ['resolver', {}, 'nameserver 127.0.0.11\nsearch corp\noptions ndots:0\n'],
    ['resolver', own, 'nameserver 127.0.0.11\noptions ndots:2\n'],
  ] as const)
    t.equal(resolvConfOf({ network, hosts: [], container: { dns } }, host), wanted);
});
