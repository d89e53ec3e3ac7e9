import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { ed25519Key } from '../support/ssh-key.ts';
import { startOnTerminal } from './pty.ts';
import { root, scratch, startShoal } from './shoal.ts';

/** Larger than a pipe's buffer, and not valid UTF-8. */
const SNAPSHOT = randomBytes(1_500_000);
/** Has the fields that the commands below need from any of their responses. */
const RESPONSE = {
  id: 'c1',
  objects: {},
  nodes: [],
  networks: [],
  secrets: [],
  configs: [],
  notes: [],
};

/** Starts a fake agent, and returns a shell that runs in an empty directory. */
async function setUp(t: Test, { breaksDownload = false } = {}) {
  const directory = scratch(t);
  const env = { SHOAL_SOCKET: join(scratch(t), 'agent.sock') };
  const requests: { url: string | undefined; body: Buffer }[] = [];
  const server = createServer(async (request, response) => {
    requests.push({ url: request.url, body: await buffer(request) });
    if (request.url !== '/shoal/v1/snapshot') response.end(`${JSON.stringify(RESPONSE)}\n`);
    else if (breaksDownload) response.write(SNAPSHOT, () => response.destroy());
    else response.end(SNAPSHOT);
  });
  await once(server.listen(env.SHOAL_SOCKET), 'listening');
  t.teardown(() => server.close());
  const prelude = `set -o pipefail; cd "$0"; argv=("$@"); shoal() { "\${argv[@]}" "$@"; }`;
  const sh = (script: string) =>
    startShoal([], env, ['bash', '--norc', '-c', `${prelude}; ${script}`, directory]).finished;
  return { sh, directory, env, requests };
}

t.test('snapshot save - writes only the snapshot to standard output', async (t) => {
  const { sh, directory } = await setUp(t);
  t.match(await sh('shoal snapshot save - | cat >piped'), {
    code: 0,
    stderr: /^standard output: 1500000 bytes; contains all secrets/m,
  });
  t.strictSame(readdirSync(directory), ['piped']);
  t.ok(readFileSync(join(directory, 'piped')).equals(SNAPSHOT));
  t.equal((await sh('shoal snapshot save ./- && cmp ./- piped')).code, 0);
});

t.test('a snapshot that is not delivered completely is a failure', async (t) => {
  const { sh } = await setUp(t);
  t.match(await sh('shoal snapshot save - | head -c 1'), {
    code: 1,
    stderr:
      /the snapshot is incomplete: the program reading it closed the pipe; check that program, and repeat the command\n$/,
  });
  t.match(await sh('shoal snapshot save - >/dev/full'), { code: 1, stderr: /ENOSPC/ });
  const broken = await setUp(t, { breaksDownload: true });
  t.hasStrict(await broken.sh('shoal snapshot save -'), { code: 1, stdout: '' });
});

t.test('snapshot inspect and restore upload what they read from a pipe', async (t) => {
  const { sh, directory, requests } = await setUp(t);
  writeFileSync(join(directory, 'saved'), SNAPSHOT);
  t.equal((await sh('cat saved | shoal snapshot restore - --force')).code, 0);
  t.equal((await sh('shoal snapshot inspect <(cat saved)')).code, 0);
  t.strictSame(
    requests.map(({ url, body }) => [url, body.equals(SNAPSHOT)]),
    ['inspect', 'restore', 'inspect'].map((verb) => [
      `/shoal/v1/snapshot/${verb}?upload=true`,
      true,
    ]),
  );
});

t.test('text files are read from standard input', async (t) => {
  const { sh, directory } = await setUp(t);
  t.match(
    await sh(`echo ssh-ed25519 ${ed25519Key('a')} me | shoal access ssh-key --role viewer -`),
    {
      code: 0,
      stdout: `" ssh-ed25519 ${ed25519Key('a')} client\n`,
    },
  );
  t.hasStrict(await sh('echo name: x | shoal gameday --print -'), { code: 0, stdout: 'name: x\n' });
  // Without -c, the variables are read twice: to find the compose file, and to interpolate it.
  writeFileSync(join(directory, 'compose.yml'), 'services: { web: { image: "web:$PIPED_TAG" } }');
  t.match(await sh('echo PIPED_TAG=v7 | shoal stack config --env-file -'), {
    code: 0,
    stdout: /image: web:v7\n/,
  });
});

t.test('the launchers keep Node from interpreting --env-file', async (t) => {
  const { sh, directory } = await setUp(t);
  writeFileSync(join(directory, 'compose.yml'), 'services: { web: { image: web } }');
  writeFileSync(join(directory, 'app.env'), 'NODE_OPTIONS=--require=./only-in-the-image.js');
  await sh('shoal plugin install --dir .');
  for (const launcher of [join(root, 'bin/shoal'), './docker-shoal'])
    t.match(await sh(`'${launcher}' stack config --env-file app.env --env-file -`), {
      code: 0,
      stdout: /image: web\n/,
    });
});

t.test('misuse is rejected before the agent is called', async (t) => {
  const { sh, directory, requests } = await setUp(t);
  for (const [script, code, stderr] of [
    [
      'shoal certificate --role viewer --out -',
      2,
      /--out cannot be standard input or output: .* '\.\/-'/,
    ],
    ['shoal top --socket=- services', 2, /--socket cannot be standard input/],
    [
      'shoal stack config -c - --env-file -',
      2,
      /--compose-file and --env-file both use standard input/,
    ],
    ['shoal gameday - -', 2, /<scenario> names standard input twice/],
    ['shoal gameday x --json --markdown -', 2, /--json and --markdown both use standard output/],
    ['shoal bench names --json - --html -', 2, /--json and --html both use standard output/],
    ['shoal snapshot restore - --force', 1, /standard input: is empty/],
    [
      'yes | shoal access ssh-key --role viewer -',
      2,
      /cannot read a public key from standard input/,
    ],
    ['echo a b=1 | shoal service create --env-file - host', 1, /standard input:1: 'a b' is not/],
    ['mkfifo fifo; shoal snapshot save --force fifo', 2, /is not a regular file: use '-'/],
    [
      'ln -s /dev/fd/1 link; shoal snapshot save --force link >out',
      2,
      /is standard output: use '-'/,
    ],
  ] as const)
    t.match(await sh(script), { code, stdout: /^$/, stderr }, script);
  t.strictSame(requests, []);
  t.strictSame(readdirSync(directory).sort(), ['fifo', 'link', 'out']);
});

t.test('binary data never passes through a terminal', async (t) => {
  const { directory, env, requests } = await setUp(t);
  const run = (line: string) => startOnTerminal(t, `cd ${directory}; $SHOAL ${line}`, env).finished;
  for (const line of [
    'snapshot save -',
    'volume export v -',
    'report --out -',
    'capture --network n -w -',
  ])
    t.match(
      await run(line),
      { code: 2, output: /refusing to write this data to a terminal/ },
      line,
    );
  for (const line of ['snapshot inspect -', 'snapshot restore -', 'volume import v -'])
    t.match(await run(line), { code: 2, output: /standard input is a terminal/ }, line);
  t.strictSame(requests, []);
  t.equal((await run('snapshot save - >saved')).code, 0, 'redirected output is accepted');
});
