import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { curl } from '../../e2e/support/https.ts';
import { shoalArgv, type TestLab } from '../../e2e/support/lab.ts';
import { run } from '../../e2e/support/process.ts';
import { until } from '../../support/until.ts';

export const TLS_ADDRESS = '127.0.0.1:2376';

/**
 * The data of 0.6 also has a marked volume, credentials of each role, and two releases of a stack with a redirect. The
 * second release and the revocation are in the log after the last snapshot. `clients/` holds the client certificates.
 */
export async function checkAdditionsOf06(t: Test, lab: TestLab): Promise<void> {
  const { dataDir } = lab.lab.node('node1');
  const get = (path: string) => lab.call('node1', 'GET', `/shoal/v1/${path}`);
  type Rows = Record<string, unknown>[];
  const pick = (rows: unknown, ...keys: string[]) =>
    (rows as Rows).map((row) => keys.map((key) => row[key]));

  const mark = JSON.parse(readFileSync(join(dataDir, 'host/volumes/data/shoal-data.json'), 'utf8'));
  t.equal(mark.id, '3vapdiqfmtx2n9ano9amuzbvt', 'the volume keeps its identity');
  t.strictSame(pick(await get('credentials'), 'name', 'kind', 'role', 'stacks', 'grants'), [
    ['deployer', 'certificate', 'deployer', ['blog'], ['host', 'port=25']],
    ['viewer', 'certificate', 'viewer', [], []],
    ['ci', 'ssh', 'viewer', [], []],
  ]);
  const history = (await get('history?limit=1000')) as Rows;
  const revocations = history.filter(({ kind }) => kind === 'credential_revoke');
  t.strictSame(pick(revocations, 'name', 'by', 'role', 'via'), [
    ['revoked', 'local', 'admin', 'socket'],
  ]);
  const { releases } = (await get('stacks/blog/releases')) as { releases: Rows };
  t.strictSame(pick(releases, 'number', 'outcome'), [
    [1, 'succeeded'],
    [2, 'succeeded'],
  ]);

  const client = await lab.addHost(t, '10.213.0.200/24');
  const visit = (host: string) => curl(client, '10.213.0.11', `http://${host}.example.test/`);
  const untilServed = (word: string) =>
    until(`the blog serves '${word}'`, 60_000, async () => (await visit('blog')).body === word);
  await untilServed('second');
  t.equal((await visit('www')).location, 'http://blog.example.test/');

  const rollBackAs = (name: string) =>
    run(lab.lab.commandIn('node1', [...shoalArgv, 'stack', 'rollback', '--to', '1', 'blog']), {
      env: {
        DOCKER_HOST: `tcp://${TLS_ADDRESS}`,
        DOCKER_TLS_VERIFY: '1',
        DOCKER_CERT_PATH: join(dataDir, 'clients', name),
        HOME: lab.dir,
      },
    });
  t.match(await rollBackAs('revoked'), { code: 1, stderr: /is revoked/ });
  t.match(await rollBackAs('viewer'), { code: 1, stderr: /viewer.*deployer/ });
  t.match(await rollBackAs('deployer'), { code: 0 });
  await untilServed('first');
}
