import t from 'tap';
import { formatTable, layOutTable } from '../../src/cli/output.ts';
import { measure, paint } from '../../src/cli/terminal/lines.ts';
import { measureTerminal } from '../../src/cli/terminal/streams.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { fc } from '../support/properties.ts';
import { startOnTerminal } from './pty.ts';
import { fakeAgent, shoal } from './shoal.ts';

t.test('only a terminal that knows its size limits a table', async (t) => {
  t.strictSame(
    [{ isTTY: true, columns: 80 }, { isTTY: true, columns: 0 }, { columns: 80 }].map((one) =>
      measureTerminal(one),
    ),
    [80, Infinity, Infinity],
  );
});

t.test('text is measured and cut by whole characters', async (t) => {
  const family = '👩‍👩‍👧';
  t.strictSame(['a…→', '語', 'e\u0301', family, '❤️'].map(measure), [3, 2, 1, 2, 2]);
  t.equal(paint([family.repeat(3)], { columns: 5, hasColour: false }), `${family.repeat(2)}…`);
});

t.test('the built command aligns wide characters', async (t) => {
  const nodes = ['語語語語語語', 'b'].map((Hostname) => ({
    ID: 'n',
    Spec: { Availability: 'active' },
    Description: { Hostname },
    Status: { State: 'ready' },
  }));
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: path === '/info' ? { Swarm: {} } : nodes,
  }));
  const { stdout } = await shoal(['node', 'ls', '--format', 'table {{.Hostname}}\t{{.Status}}'], {
    SHOAL_SOCKET: agent.socket,
  });
  t.strictSame(stdout.split('\n').slice(1, 3).sort(), [
    'b              Ready',
    '語語語語語語   Ready',
  ]);
});

t.test('a wide table gives up as little of its form as it must', async (t) => {
  const header = ['ID', 'NAME', 'DESIRED STATE', 'PORTS', 'ERROR'];
  const rows = [
    ['1', 'shop_web', 'Running', '', ''],
    ['2', 'shop_db', 'Shutdown', '', 'the image was not found'],
  ];
  const at = (columns: number) => formatTable(header, rows, columns).split('\n');
  t.equal(at(63).join('\n'), formatTable(header, rows, Infinity));
  t.strictSame(at(62), [
    'ID  NAME      DESIRED   ERROR',
    '              STATE',
    '1   shop_web  Running',
    '2   shop_db   Shutdown  the image was not found',
  ]);
  t.strictSame(at(40).slice(3), [
    '2   shop_db   Shutdown  the image was',
    '                        not found',
  ]);
  t.strictSame(at(34).slice(2), [
    '1   shop_web  Running',
    '2   shop_db   Shutdown',
    '  error: the image was not found',
  ]);
});

t.test('the state of a task stays in its row', async (t) => {
  const header = ['ID', 'NAME', 'IMAGE', 'NODE', 'DESIRED STATE', 'CURRENT STATE', 'ERROR'];
  const state = 'Rejected 4 seconds ago, next attempt in 35 s';
  const row = [
    '4y32wz5pipqj',
    'web.1',
    'ngnix:latest',
    'node1',
    'Ready',
    state,
    'no such image on this machine',
  ];
  const [titles, lines] = layOutTable(header, [row], 80);
  t.match(titles?.[0], /CURRENT STATE$/);
  t.equal(lines?.at(-1), '  error: no such image on this machine');
});

t.test('every table fits, and each row keeps all its words whole', async (t) => {
  const word = fc.stringMatching(/^[a-z0-9:/語]{1,30}$/);
  const cell = fc.array(word, { maxLength: 12 }).map((words) => words.join(' '));
  const tables = fc
    .integer({ min: 1, max: 10 })
    .chain((size) =>
      fc.array(fc.array(cell, { minLength: size, maxLength: size }), { minLength: 1 }),
    );
  const fits = fc.property(tables, (rows) => {
    const header = (rows[0] ?? []).map((_, at) => `TITLE ${at}`);
    const laidOut = layOutTable(header, rows, 80);
    const isComplete = rows.every((row, at) => {
      const shown = laidOut[at + 1]?.join(' ').split(' ');
      return row.every(
        (text) => text === '' || text.split(' ').every((one) => shown?.includes(one)),
      );
    });
    return isComplete && laidOut.flat().every((line) => measure(line) <= 80);
  });
  await t.resolves(fc.assert(fits));
});

t.test('a list is rearranged only on a terminal', { skip: skipUnless('script') }, async (t) => {
  const Image = 'registry.example.org/team/storefront:2027.1.5';
  const agent = await fakeAgent(t, () => ({
    status: 200,
    body: [
      {
        ID: 'a'.repeat(25),
        Spec: {
          Name: 'shop_web',
          Mode: { Replicated: { Replicas: 2 } },
          TaskTemplate: { ContainerSpec: { Image } },
        },
        Endpoint: { Ports: [{ Protocol: 'tcp', PublishedPort: 8080, TargetPort: 80 }] },
        ServiceStatus: { RunningTasks: 2, DesiredTasks: 2 },
      },
    ],
  }));
  const env = { SHOAL_SOCKET: agent.socket };
  const show = async (flags: string) =>
    (await startOnTerminal(t, `$SHOAL service ls ${flags}`, env).finished).output.split('\r\n');
  t.strictSame(await show(''), [
    'ID            NAME      MODE        REPLICAS  PORTS',
    'aaaaaaaaaaaa  shop_web  replicated  2/2       *:8080->80/tcp',
    `  image: ${Image}`,
    '',
  ]);
  const piped = (await shoal(['service', 'ls'], env)).stdout.split('\n');
  t.match(piped[1], `2/2        ${Image}   *:8080->80/tcp`);
  t.strictSame(await show('--format table'), piped);
});
