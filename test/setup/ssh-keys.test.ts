/** Runs the hosts' real scripts in local home directories, against the real routes. */
import { spawnSync } from 'node:child_process';
import { lstatSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { fingerprintOf, formatAuthorizedKey, planKeyFile } from '../../src/cli/authorized-keys.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { ADMIN_RIGHTS } from '../../src/model/access.ts';
import { type KeyHost, SshKeys } from '../../src/setup/ssh-keys.ts';
import { serve, temporaryFolder } from '../api/harness.ts';
import { fc } from '../support/properties.ts';
import { ed25519Key } from '../support/ssh-key.ts';

t.setTimeout(180_000);

const SOCKET = '/run/shoal/docker.sock';
const keyOf = (name: string) => ({
  id: `id${name}`,
  name,
  publicKey: `ssh-ed25519 ${ed25519Key(name)}`,
});
const [CI, ANN] = [keyOf('ci'), { ...keyOf('ann'), hasShell: true } as const];
const lineOf = (key: typeof CI) => `${formatAuthorizedKey(key, SOCKET)}\n`;
/** Has Latin-1, a CR and a key in a comment. */
const FOREIGN = `ssh-rsa AAAAOLD j\xfcrgen\r\n\n# ${CI.publicKey}\n`;

/** Each text is the file of one host. The first two hosts are managers. */
async function openSwarm(t: Test, ...texts: string[]) {
  const { backend, socketPath, call } = await serve(t);
  for (const key of [CI, ANN])
    backend.credentialRows.set(key.id, { ...ADMIN_RIGHTS, ...key, kind: 'ssh', createdAtMs: 0 });
  const homes = texts.map((text) => {
    const home = temporaryFolder(t);
    mkdirSync(join(home, '.ssh'));
    writeFileSync(join(home, 'keys'), text, { encoding: 'latin1', mode: 0o700 });
    symlinkSync('../keys', join(home, '.ssh/authorized_keys'));
    return home;
  });
  const preludes = texts.map(() => '');
  const hosts = homes.map(
    (HOME, at): KeyHost => ({
      ...{ nodeId: `n${at}`, name: `h${at}`, isManager: at < 2, socket: SOCKET },
      ssh: {
        async run(script, { input } = {}) {
          const env = { HOME, PATH: process.env['PATH'] };
          const result = spawnSync('sh', ['-c', preludes[at] + script], {
            env,
            input: String(input),
            encoding: 'utf8',
          });
          return { ...result, code: result.status ?? 1 };
        },
      },
    }),
  );
  const printed: string[] = [];
  const keys = new SshKeys(new AgentClient(socketPath), hosts, (line) => printed.push(line));
  const read = () => homes.map((home) => readFileSync(join(home, 'keys'), 'latin1'));
  return { backend, call, keys, homes, preludes, printed, read };
}

t.test(
  'keys are installed once, replace their revoked lines, and leave the rest intact',
  async (t) => {
    const revoked = lineOf({ ...CI, id: 'revoked' });
    const {
      keys,
      read,
      homes: [home = ''],
    } = await openSwarm(t, revoked + FOREIGN, FOREIGN.trimEnd(), '');
    const full = FOREIGN + lineOf(CI) + lineOf(ANN);
    for (const pass of ['first', 'repeated']) {
      t.equal(await keys.install({}), true);
      t.strictSame(read(), [full, full, lineOf(ANN)], pass);
    }
    const path = join(home, '.ssh/authorized_keys');
    t.strictSame([lstatSync(path).isSymbolicLink(), statSync(path).mode & 0o777], [true, 0o700]);
  },
);

t.test('a plain line for the same key stays, and is reported', async (t) => {
  const plain = `${CI.publicKey}\n${ANN.publicKey} me\n`;
  const { keys, read, printed } = await openSwarm(t, plain);
  t.equal(await keys.install({}), false);
  t.match(printed, [/ci: issue another key/, /ann: delete that line/]);
  t.strictSame(read(), [plain + lineOf(ANN)]);
  t.equal(await keys.uninstall(ANN), false);
  t.strictSame(read(), [plain]);
});

t.test('a key with only a fingerprint is copied from another manager, and stored', async (t) => {
  const other = lineOf({ ...keyOf('other'), id: CI.id });
  const { backend, keys, read, printed } = await openSwarm(t, other + lineOf(CI), '');
  for (const { publicKey, ...key } of [CI, keyOf('lost')])
    backend.credentialRows.set(key.id, {
      ...ADMIN_RIGHTS,
      ...key,
      kind: 'ssh',
      createdAtMs: 0,
      fingerprint: fingerprintOf(publicKey),
    });
  await keys.install({ nodeIds: ['n1'] });
  t.strictSame(read(), [other + lineOf(CI), lineOf(CI) + lineOf(ANN)]);
  t.equal(backend.credential(CI.id)?.publicKey, CI.publicKey);
  t.match(printed[0], /only the fingerprint of the ssh key lost/);
});

t.test("a removal spares the operator's own login, and survives a failed write", async (t) => {
  const text = lineOf(ANN) + FOREIGN;
  const { keys, read, preludes, call } = await openSwarm(t, text, text, text);
  preludes[0] = `SHOAL_SSH_KEY=${ANN.id}:ann; `;
  preludes[1] = 'grep() { return 2; }; ';
  t.equal(await keys.uninstall(ANN), false);
  t.strictSame(read(), [text, text, FOREIGN]);
  preludes.fill('SHOAL_SSH_KEY=idbob:bob; ');
  t.equal(await keys.uninstall(ANN), true);
  t.strictSame(read(), [FOREIGN, FOREIGN, FOREIGN]);
  const path = '/shoal/v1/credentials';
  t.match(await call('DELETE', `${path}/ann`), { status: 409 }, 'older clients remove no lines');
  t.match(await call('DELETE', `${path}/ann?uninstalled=1`), { status: 204 });
  const viewer = { kind: 'ssh', name: 'eye', role: 'viewer', hasShell: true };
  t.match(await call('POST', `${path}?publicKey=a+AAAA`, viewer), {
    status: 400,
    text: /only an admin/,
  });
});

t.test('a revoked line that a user has edited is never removed', async (t) => {
  const line = lineOf({ ...CI, id: 'revoked' }).trimEnd();
  const edits = await fc.sample(fc.tuple(fc.nat(line.length), fc.string()), {
    seed: 1,
    numRuns: 500,
  });
  const lines = edits.map(([at, text]) => `${line.slice(0, at)} ${text}${line.slice(at)}`);
  t.strictSame(planKeyFile([...lines, line], [CI], new Set([CI.id]), SOCKET).remove, [line]);
});
