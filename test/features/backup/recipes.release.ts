/** Backs up and restores real databases with the labels that the manual prints. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { must } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';
import {
  type Database,
  describeMariadb,
  describePostgres,
  describeRedis,
  MONGODB,
  SECRETS,
  SOCKETS,
  SQLITE,
} from './support/database-images.ts';

type Labels = Record<string, string>;

const timeout = 900_000;
const FILE_COPY = { 'shoal.volumes': 'pinned' };

/** Returns the labels under each heading of the section, with their `$$`. */
function readRecipes(): Map<string, Labels | undefined> {
  const page = readFileSync('docs/reference/backup.md', 'utf8');
  const section = page.split(/^## /m).find((text) => text.startsWith('Recipes\n')) ?? '';
  return new Map(
    section
      .split(/^### /m)
      .slice(1)
      .map((text) => {
        const yaml = /```yaml\n([^`]*)```/.exec(text)?.[1];
        const fallback = text.includes('\n\nUse the file copy.') ? FILE_COPY : undefined;
        return [text.slice(0, text.indexOf('\n')), yaml ? parse(yaml).labels : fallback];
      }),
  );
}

const RECIPES = readRecipes();
const CASES: readonly [heading: string, variant: string, Database, Labels?][] = [
  ['PostgreSQL', 'with the default user', describePostgres('postgres', {})],
  ['PostgreSQL', 'with POSTGRES_USER', describePostgres('clerk', { POSTGRES_USER: 'clerk' })],
  [
    'PostgreSQL',
    'with POSTGRES_USER_FILE',
    describePostgres(SECRETS.user, { POSTGRES_USER_FILE: '/run/secrets/user' }),
  ],
  [
    'MariaDB',
    'with MARIADB_ROOT_PASSWORD',
    describeMariadb({ MARIADB_ROOT_PASSWORD: SECRETS.password }),
  ],
  [
    'MariaDB',
    'with MARIADB_ROOT_PASSWORD_FILE',
    describeMariadb({ MARIADB_ROOT_PASSWORD_FILE: '/run/secrets/password' }),
  ],
  ['Redis', 'with a password', describeRedis('')],
  ['Redis', 'with appendonly, by file copy', describeRedis('--appendonly yes'), FILE_COPY],
  ['SQLite', 'under write load', SQLITE],
  ['MongoDB', 'with authentication', MONGODB],
];

const escapeDollars = (text: string) => text.replaceAll('$', () => '$$');

function describeStack(database: Database, labels: Labels | undefined) {
  const names = Object.keys(SECRETS);
  const db = {
    image: 'host',
    user: 'root',
    command: ['sh', '-ec', escapeDollars(database.entrypoint)],
    environment: Object.entries(database.environment).map((pair) => escapeDollars(pair.join('='))),
    stop_signal: database.stopSignal,
    secrets: names,
    volumes: [
      `data:${database.target}`,
      { type: 'tmpfs', target: SOCKETS },
      // The host's configuration would send MariaDB's clients to the host's socket.
      ...(database.target === '/var/lib/mysql' ? [{ type: 'tmpfs', target: '/etc/mysql' }] : []),
    ],
    deploy: { labels: { ...labels, 'shoal.drain': '0' } },
  };
  const secrets = Object.fromEntries(names.map((name) => [name, { file: name }]));
  return { services: { db }, secrets, volumes: { data: {} } };
}

async function checkRoundTrip(t: Test, database: Database, labels: Labels | undefined) {
  const { lab } = await TestLab.up(t, { nodes: 1 });
  const shoal = (line: string, ...more: string[]) =>
    must(lab.commandIn('node1', [...shoalArgv, ...line.split(' '), ...more]), {
      env: lab.envOf('node1'),
      timeoutMs: timeout,
    });
  const inTask = (script: string) => shoal('service exec s_db sh -ec', script);
  const waitForServer = () =>
    until('the server is ready', { timeoutMs: 300_000, pollMs: 3_000 }, () =>
      inTask(database.ready).then(
        () => true,
        () => undefined,
      ),
    );
  const dir = scratch(t);
  for (const [name, value] of Object.entries(SECRETS)) writeFileSync(join(dir, name), value);
  writeFileSync(join(dir, 'compose.json'), JSON.stringify(describeStack(database, labels)));
  await createCheapRepository(join(dir, 'repository'), SECRETS.password).addNodeKey();
  await shoal(`stack deploy --wait -c ${dir}/compose.json s`);
  await waitForServer();
  await inTask(database.fill);
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never`,
  );
  await shoal('backup run');
  const { mounts, items } = JSON.parse(await shoal('backup ls --json'));
  t.equal(mounts[0].state, labels?.['shoal.backup.dump'] ? 'dump' : 'saved');
  t.strictSame(
    items.flatMap(({ warnings = [] }) => warnings),
    [],
  );
  await inTask(database.damage);
  t.not(await inTask(database.read).catch(() => ''), database.expected, 'the data is damaged');

  await shoal('backup restore s_db');
  await waitForServer();
  t.equal(await inTask(database.read), database.expected);
}

t.setTimeout(CASES.length * timeout);

t.test('each recipe in the manual has a test', async (t) => {
  t.strictSame([...RECIPES.keys()], [...new Set(CASES.map(([heading]) => heading))]);
});

for (const [heading, variant, database, labels = RECIPES.get(heading)] of CASES) {
  const skip = skipUnless('lab', 'restic', ...database.needs);
  t.test(`${heading} is restored ${variant}`, { skip, timeout }, (t) =>
    checkRoundTrip(t, database, labels),
  );
}
