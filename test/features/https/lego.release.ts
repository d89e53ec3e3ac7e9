/** Runs the manual's lego recipe, with a local issuer, DNS provider and resolver in place of the public ones. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { appArgv, curl } from '../../e2e/support/https.ts';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { Pebble } from '../../support/pebble.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const skip = skipUnless('lab', 'caddy', 'curl', 'openssl', 'pebble', 'lego');
const page = readFileSync(join(packageRoot(), 'docs/reference/certificates.md'), 'utf8');
const [recipe = '', deploy = ''] = Array.from(
  page.matchAll(/```sh\n(.*?)```/gs),
  ([, code]) => code,
);

/** Throws if the manual has changed, so that the test never uses a public server. */
function substitute(script: string, replacements: Record<string, string>): string {
  return Object.entries(replacements).reduce((text, [from, to]) => {
    if (!text.includes(from)) throw new Error(`the recipe no longer contains ${from}`);
    return text.replace(from, to);
  }, script);
}

t.test('lego issues and renews a wildcard for LAN names', { skip, timeout: 900_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  const address = lab.address('node1').replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${address}/24`);
  const pebble = await Pebble.start(t, { netns: host, address });
  const dir = scratch(t);
  const files = {
    shoal: `#!/bin/sh\nexec ${shoalArgv.join(' ')} "$@"`,
    provider: `#!/bin/sh
[ "$1" = present ] && action=set || action=clear
printf '{"host":"%s","value":"%s"}' "$2" "$3" | curl -fsS --noproxy '*' -d @- http://${address}:8055/$action-txt`,
    'issuer.pem': pebble.labels['shoal.acme.root'] ?? '',
    'compose.yml': `services:
  web:
    image: host
    user: root
    command: ${JSON.stringify(appArgv('wiki', 80))}
    deploy:
      labels:
        shoal.http.host: home.example.org,*.home.example.org
        shoal.http.certificate: \${CERTIFICATE}`,
  };
  for (const [name, text] of Object.entries(files))
    writeFileSync(join(dir, name), `${text}\n`, { mode: 0o755 });
  const sh = (script: string) =>
    lab.on('node1', 'sh', '-ec', `cd ${dir}; PATH=${dir}:$PATH\n${script}`);
  const daily = substitute(recipe, {
    '/var/lib/shoal-lego': dir,
    'DO_AUTH_TOKEN="$(cat /root/dns-token)"': `NO_PROXY=${address} LEGO_CA_CERTIFICATES=issuer.pem EXEC_PATH=./provider EXEC_SEQUENCE_INTERVAL=1`,
    // The test's DNS server has no NS records to check.
    '--dns digitalocean': `--dns exec --dns.disable-cp --server ${pebble.directory}`,
    '1.1.1.1:53': `${address}:8053`,
  });
  const servesNewest = async (name = 'wiki.home.example.org') => {
    const { publicKey } = new X509Certificate(
      readFileSync(join(dir, 'certificates/home.example.org.crt')),
    );
    writeFileSync(join(dir, 'pin.pem'), publicKey.export({ type: 'spki', format: 'pem' }));
    const flags = ['--cacert', pebble.rootFile, '--pinnedpubkey', join(dir, 'pin.pem')];
    return (await curl(host, lab.address('node1'), `https://${name}`, ...flags)).status === 200;
  };
  const listTasks = async () =>
    ((await lab.call('node1', 'GET', '/tasks')) as { ID: string }[]).map(({ ID }) => ID).sort();

  await sh(daily);
  await sh(deploy);
  t.ok(await servesNewest());
  t.ok(await servesNewest('home.example.org'));
  const tasks = await listTasks();

  const due = substitute(daily, { '--days 30': '--days 9999 --no-random-sleep' });
  await t.rejects(sh(`shoal() { return 1; }\n${due}`), 'the swarm is down during the renewal');
  t.notOk(await servesNewest());
  await sh(daily);
  await until('the next run installs the renewed certificate', 120_000, () => servesNewest());
  t.equal(pebble.count().certificates, 2, 'a certificate that is not due is not renewed');
  await sh(deploy);
  t.ok(await servesNewest(), 'a later deployment keeps it');
  t.strictSame(await listTasks(), tasks, 'no task has restarted');
});
