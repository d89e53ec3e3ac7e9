/** Three managers with a real Caddy each get their certificates from a real pebble. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { CertificateStatus } from '../../src/features/https/core/certificate-status.ts';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';

const skip = skipUnless(
  'lab',
  'caddy',
  'pebble',
  'pebble-challtestsrv',
  'openssl',
  'curl',
  'python3',
  'nft',
);
const WAIT_MS = 6 * EVENT_TIMEOUT_MS;
const ISSUER = '10.213.0.200';
const NAME = 'shop.example.test';

t.test(
  'the leader is killed during an order, and one certificate is issued',
  { skip },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 3, managers: 3 });
    const outside = await lab.addHost(t, `${ISSUER}/24`);
    const pebble = await Pebble.start(t, { netns: outside, address: ISSUER });
    const { nodes } = lab.lab;
    const leader = (await lab.lab.status()).nodes.find(({ manager }) => manager === 'leader');
    const others = nodes.filter(({ name }) => name !== leader?.name);
    const at = others[0]?.name ?? '';
    const shoal = async (...args: string[]) => {
      const { code, stdout, stderr } = await lab.shoal(at, ...args);
      if (code !== 0) throw new Error(`shoal ${args[0]} ${args[1]}: ${stderr}`);
      return stdout;
    };
    const problems = async () =>
      ((await lab.call(at, 'GET', '/shoal/v1/problems')) as ProblemList).problems;
    /** Returns the serial number of the certificate that a node serves with the page. */
    const fetchAt = async (address: string) => {
      const { code, stdout } = await outside.run([
        ...['curl', '-q', '-fsS', '-m', '5', '--noproxy', '*', '--cacert', pebble.rootFile],
        ...[
          '--resolve',
          `${NAME}:443:${address}`,
          '-o',
          '/dev/null',
          '-w',
          '%{certs}',
          `https://${NAME}/`,
        ],
      ]);
      return code === 0 && (/Serial Number:(\S+)/.exec(stdout)?.[1] ?? false);
    };
    const untilServed = (except?: string) =>
      Promise.all(
        nodes.map(({ address }) =>
          until(`${address} serves the page`, WAIT_MS, async () => {
            const serial = await fetchAt(address);
            return serial !== except && serial;
          }),
        ),
      );
    const deploy = () =>
      shoal(
        ...[
          'service',
          'create',
          '-d',
          '--name',
          'web',
          '--network',
          'net',
          '--label',
          `shoal.http.host=${NAME}`,
        ],
        ...['--user=root', 'host', 'python3', '-m', 'http.server', '80', '--directory', scratch(t)],
      );

    await lab.createNetwork('net');
    await deploy();
    const refused = await until('the lab has no issuer', WAIT_MS, async () =>
      (await problems()).find(({ code }) => code === 'order_failed'),
    );
    t.match(refused.summary, /the swarm has no issuer/);

    await shoal('swarm', 'update', ...pebble.flags);
    const unreached = await until('the name has no record', WAIT_MS, async () =>
      (await problems()).find(({ summary }) => summary.includes('no A or AAAA record')),
    );
    t.match(unreached, { code: 'host_unreached', severity: 'failure', object: { name: NAME } });
    t.equal(pebble.count().orders, 0);

    // The order stays pending while pebble's requests for the challenge are lost.
    await outside.must([
      'nft',
      'table inet hold { chain c { type filter hook output priority 0; tcp dport 80 drop; }; }',
    ]);
    await pebble.setAddresses(
      NAME,
      others.map(({ address }) => address),
    );
    await until('pebble validates', WAIT_MS, () => pebble.count().validations > 0);
    await lab.lab.signalAgent(leader?.name ?? '', 'SIGKILL');
    await outside.must(['nft', 'delete table inet hold']);
    t.equal(pebble.count().certificates, 0);
    await until('the next leader finalizes', WAIT_MS, () => pebble.count().certificates > 0);
    await lab.lab.startAgent(leader?.name ?? '');
    const serials = await untilServed();
    t.equal(new Set(serials).size, 1);

    await shoal('service', 'rm', 'web');
    await deploy();
    t.strictSame(await untilServed(), serials);
    t.match(pebble.count(), { accounts: 1, orders: 1, certificates: 1 });

    t.match(await lab.shoal(at, 'https', 'renew', 'shpo.example.test'), {
      code: 2,
      stderr: `did you mean ${NAME}?`,
    });
    t.match(await shoal('https', 'renew', 'Shop.Example.Test'), /valid, renewal at/);
    await untilServed(serials[0]);
    t.equal(pebble.count().certificates, 2);
    const [{ notAfterMs = 0 }] = JSON.parse(await shoal('https', 'ls', '--json')) as [
      CertificateStatus,
    ];
    t.match(
      await lab.call(at, 'GET', '/shoal/v1/metrics'),
      `expiry_timestamp_seconds{host="${NAME}"} ${notAfterMs / 1000}`,
    );

    t.match(await shoal('https', 'rotate'), 'Certificates to replace: 1');
    await until(
      'a new account has a certificate',
      WAIT_MS,
      () => pebble.count().certificates === 3,
    );
    t.equal(pebble.count().accounts, 2);

    const archive = join(scratch(t), 'report.tar.gz');
    await shoal('report', '--out', archive);
    const visible = [
      await must(['tar', '-xzOf', archive]),
      ...nodes.map(({ logFile }) => readFileSync(logFile, 'utf8')),
    ].join('');
    t.match(visible, 'certificate obtained');
    t.match(visible, 'old account at certificate issuer deactivated');
    // Every key of P-256 in PKCS #8 begins with this.
    t.notMatch(visible, 'MIGHAgEAMBMGByqGSM49');
  },
);
