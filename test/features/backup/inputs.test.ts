import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import type { AgentConfig } from '../../../src/agent/host/config.ts';
import { isRepositoryMissing } from '../../../src/features/backup/core/restic-script.ts';
import { wrapCommand } from '../../../src/features/backup/core/task-script.ts';
import { ownApi } from '../../../src/features/backup/node/call-node.ts';
import { runInTask } from '../../../src/features/backup/node/task-command.ts';
import { obtainImage } from '../../../src/features/backup/restic/container.ts';
import {
  parseCertificates,
  parseHostKeys,
  parsePrivateKey,
  parseS3Credentials,
} from '../../../src/features/backup/wire/credentials.ts';
import { accessSchema, parseLocation } from '../../../src/model/backup/settings.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { fc } from '../../support/properties.ts';

t.test('repository locations', async (t) => {
  t.strictSame(parseLocation('sftp://me@[fd00::1]:23//srv'), {
    kind: 'sftp',
    user: 'me',
    host: 'fd00::1',
    port: 23,
  });
  for (const text of [
    '/mnt/my backups',
    's3:s3.test/b/prefix',
    's3:http://s3.test:9000/b',
    'sftp:u-1@nas:dir',
  ])
    t.ok(parseLocation(text), text);
  for (const text of [
    '',
    '/',
    'dir',
    'rclone:x',
    's3:https://key:secret@s3.test/b',
    's3:https://s3.test',
    'sftp:me@-oX:d',
    'sftp:nas:d',
    '/a\nb',
  ])
    t.equal(parseLocation(text), undefined, JSON.stringify(text));
  const isValid = (s3?: object) =>
    accessSchema.safeParse({ repository: 's3:s3.test/b', password: 'p', s3 }).success;
  t.ok(isValid({ accessKeyId: 'a', secretAccessKey: 'b' }));
  t.notOk(
    isValid() || isValid({ accessKeyId: '', secretAccessKey: '' }),
    'S3 needs explicit credentials',
  );
});

t.test('a repository is created only where the storage says that there is none', async (t) => {
  for (const prefix of [
    'Fatal: unable to open config file',
    'Stat(<config/>) returned error, retrying after 1s',
  ]) {
    const isMissing = (cause: string) =>
      isRepositoryMissing(`${prefix}: ${cause}\nIs there a repository at the following location?`);
    t.ok(
      [
        'The specified bucket does not exist',
        'The specified key does not exist.',
        'file does not exist',
        'no such file or directory',
      ].every(isMissing),
    );
    t.notOk(
      [
        'connection refused',
        'Access Denied.',
        'The Access Key Id you provided does not exist in our records.',
      ].some(isMissing),
    );
  }
});

t.test('credential files', async (t) => {
  const profile = '[default]\r\naws_access_key_id = id\r\naws_secret_access_key = a/b=\r\n';
  const env = `# keys\nexport AWS_ACCESS_KEY_ID=id # mine\nAWS_SECRET_ACCESS_KEY="a/b="\nLD_PRELOAD=x`;
  for (const text of [profile, env])
    t.strictSame(parseS3Credentials(text), { accessKeyId: 'id', secretAccessKey: 'a/b=' });
  t.match(parseS3Credentials(`${profile}[other]\naws_access_key_id=x`), /only one profile/);
  t.match(parseS3Credentials(`${env}\nAWS_SESSION_TOKEN=x`), /expires/);
  t.match(parseS3Credentials(`${env}\nAWS_CA_BUNDLE="my ca.pem"`), { caFile: 'my ca.pem' });
  const pem = (kind: string) => `-----BEGIN ${kind}-----\nAAAA\n-----END ${kind}-----`;
  const bundle = `${pem('PRIVATE KEY')}\n${pem('CERTIFICATE')}`.replaceAll('\n', '\r\n');
  t.strictSame(parseCertificates(bundle), [pem('CERTIFICATE')]);
  t.type(parseCertificates(pem('PRIVATE KEY')), 'string');
  t.strictSame(parsePrivateKey(pem('PRIVATE KEY').replaceAll('\n', ' \r\n  ')), {
    privateKey: `${pem('PRIVATE KEY')}\n`,
  });
  t.type(parsePrivateKey(pem('PUBLIC KEY')), 'string');
  const key = 'ssh-ed25519 AAAAC3Nz';
  for (const text of [`${key} root@nas`, `# nas:22 SSH-2.0\n[nas]:23 ${key}\n`])
    t.strictSame(parseHostKeys(text), [key]);
  for (const text of ['', `@revoked nas ${key}`, `a ${key}\nb ${key}`])
    t.type(parseHostKeys(text), 'string');

  const mutated = fc
    .tuple(fc.constantFrom(env, key, bundle, 'sftp://me@nas:22/d'), fc.nat(40), fc.string())
    .map(([text, at, more]) => text.slice(0, at) + more + text.slice(at));
  const staysOneWord = fc.property(mutated, (text) => {
    parseS3Credentials(text);
    parseHostKeys(text);
    parseCertificates(text);
    const location = parseLocation(text);
    return location?.kind !== 'sftp' || /^\w[\w.:-]*$/.test(location.user + location.host);
  });
  await t.resolves(fc.assert(staysOneWord));
});

t.test('the marker follows only a command that succeeded as a whole', async (t) => {
  for (const [command, expected] of Object.entries({
    [`printf "it's" | cat`]: "it'sEND",
    'false || printf a # comment': 'aEND',
    'exec printf a': 'aEND',
    '{ printf a; false; } | cat': 'a',
    'false; printf a': '',
    'printf a; kill -KILL $$': 'a',
  })) {
    const [program = '', ...args] = wrapCommand(command, 'END');
    t.equal(spawnSync(program, args, { encoding: 'utf8' }).stdout, expected, command);
  }
});

t.test("restic's image is pulled by digest, unless the engine has its tag", async (t) => {
  const images = new Set(['restic/restic:0.18.1']);
  const server = createServer(({ method, url = '' }, response) => {
    const query = new URLSearchParams(url.split('?')[1]);
    if (method === 'POST') images.add(`${query.get('fromImage')}@${query.get('tag')}`);
    else if (!images.has(url.slice('/images/'.length, -'/json'.length))) response.statusCode = 404;
    response.end('{}');
  });
  const config = { socket: join(makeTempDir('shoal-pull-'), 'api') } as AgentConfig;
  await once(server.listen(config.socket), 'listening');
  t.teardown(() => server.close());
  const obtain = () =>
    obtainImage(ownApi({ config }), undefined, undefined, new AbortController().signal);
  t.equal(await obtain(), 'restic/restic:0.18.1');
  images.clear();
  t.match(await obtain(), /^docker\.io\/restic\/restic@sha256:[\da-f]{64}$/);
});

t.test('a truncated exec stream fails, although the exit code is 0', async (t) => {
  let [marker, missingBytes] = ['', 0];
  const server = createServer(async (request, response) => {
    const body = (await request.toArray()).join('');
    if (request.url?.startsWith('/containers')) marker = JSON.parse(body).Cmd.at(-1);
    response.end(JSON.stringify({ Id: 'e', ExitCode: 0 }));
  }).on('upgrade', (_request, socket) => {
    const frames = [...Buffer.from(`rows${marker}`)].flatMap((byte) => [
      1,
      0,
      0,
      0,
      0,
      0,
      0,
      1,
      byte,
    ]);
    socket.resume().write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
    socket.end(Buffer.from(frames.slice(0, frames.length - missingBytes)));
  });
  const config = { socket: join(makeTempDir('shoal-exec-'), 'api') } as AgentConfig;
  await once(server.listen(config.socket), 'listening');
  t.teardown(() => server.close());
  const dump = async () => {
    const chunks: Buffer[] = [];
    const output = async (chunk: Buffer) => chunks.push(chunk);
    await runInTask(
      { config },
      { containerId: 'c', command: 'dump', output },
      new AbortController().signal,
    );
    return chunks.join('');
  };
  t.equal(await dump(), 'rows');
  for (missingBytes of [1, 9, 36 * 9, 38 * 9, 40 * 9]) await t.rejects(dump(), /was interrupted/);
});
