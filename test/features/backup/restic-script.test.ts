import { execFileSync } from 'node:child_process';
import t from 'tap';
import {
  classifyResticError,
  describeAccess,
  explainResticError,
  findRetriedError,
  isFutileRetry,
} from '../../../src/features/backup/core/restic-script.ts';
import { checkRepository, DamageError } from '../../../src/features/backup/restic/check.ts';
import type { RepositoryAccess } from '../../../src/model/backup/settings.ts';

const S3 = { accessKeyId: 'id', secretAccessKey: "it's secret" };
const SSH = { privateKey: 'private', hostKeys: ['ssh-ed25519 A', 'ssh-rsa B'] };

function describe(repository: string, more: Partial<RepositoryAccess> = {}) {
  const access = { repository, password: 'hunter2', ...more };
  const { files, flags } = describeAccess(access, '/private', '/scratch');
  const { env, ...others } = files;
  const exports = execFileSync('/bin/sh', ['-ec', `${env} /usr/bin/env`], { env: {} })
    .toString()
    .split('\n')
    .sort();
  return { files: others, flags, exports, aws: exports.filter((line) => line.includes('AWS_')) };
}

t.test('restic reads the password from a file, and caches only in scratch space', async (t) => {
  const { files, flags, exports, aws } = describe('/mnt/my backups');
  t.strictSame([files, flags, aws], [{ password: 'hunter2' }, [], []]);
  for (const line of [
    'RESTIC_REPOSITORY=/mnt/my backups',
    'RESTIC_PASSWORD_FILE=/private/password',
    'RESTIC_CACHE_DIR=/scratch/cache',
  ])
    t.ok(exports.includes(line), line);
  t.notMatch(exports.join(), /hunter2/);
});

t.test('S3 credentials are quoted variables, and a private CA is a file', async (t) => {
  const keys = ['AWS_ACCESS_KEY_ID=id', "AWS_SECRET_ACCESS_KEY=it's secret"];
  const plain = describe('s3:s3.test/b', { s3: S3 });
  t.strictSame([plain.aws, plain.files, plain.flags], [keys, { password: 'hunter2' }, []]);
  const full = describe('s3:s3.test/b', { s3: { ...S3, region: 'eu', ca: 'PEM' } });
  t.strictSame(full.aws, [...keys, 'AWS_DEFAULT_REGION=eu'].sort());
  t.strictSame(full.files, { password: 'hunter2', ca: 'PEM' });
  t.strictSame(full.flags, ['--cacert=/private/ca']);
});

t.test('ssh uses only the given key, and accepts only the given host keys', async (t) => {
  const { files, flags } = describe('sftp://me@nas.test:23//srv', { ssh: SSH });
  const { ssh_config: config = '', ...others }: Record<string, string | undefined> = files;
  t.strictSame(others, {
    password: 'hunter2',
    key: 'private',
    known_hosts: 'repository ssh-ed25519 A\nrepository ssh-rsa B\n',
  });
  for (const line of [
    ...['HostName nas.test', 'Port 23', 'User me'],
    ...['IdentityFile /private/key', 'IdentitiesOnly yes'],
    ...['HostKeyAlias repository', 'StrictHostKeyChecking yes'],
    ...['UserKnownHostsFile /private/known_hosts', 'GlobalKnownHostsFile /dev/null'],
  ])
    t.ok(config.split('\n').includes(line), line);
  t.strictSame(flags, [
    '-o',
    'sftp.command=ssh -F /private/ssh_config -E /private/ssh_log repository -s sftp',
  ]);
  t.strictSame(describe('/backups', { ssh: SSH }).files, { password: 'hunter2' }, 'only for SFTP');
});

t.test('a known failure is explained with its remedy, also while restic retries', async (t) => {
  for (const [errors, remedy] of [
    ['Fatal: wrong password or no key found', /check --password-file/],
    ['Get "https://s3.test": x509: certificate signed by unknown authority', /AWS_CA_BUNDLE/],
    ['ssh: Host key verification failed.', /check --ssh-host-key$/],
    ['ssh: me@nas.test: Permission denied (publickey).', /--ssh-key is authorized/],
    ['unable to create lock in backend: repository is already locked by PID 7', /retry later/],
    ['Fatal: repository contains errors', /restic check --read-data/],
  ] as const) {
    t.match(explainResticError('backup', 1, errors), remedy);
    t.match(findRetriedError(`retrying after 1s: ${errors}`), remedy);
  }
  t.match(explainResticError('backup', 127, 'sh: not found'), /^restic is not installed/);
  t.match(explainResticError('backup', 137, ''), /^restic was killed/);
});

t.test('another failure is quoted by its first two causes, without stack traces', async (t) => {
  for (const [errors, expected] of [
    ['hint\n  Fatal: a \nerror: b\nFatal: c\n', 'Fatal: a; error: b'],
    ['hint\nssh: a\nmain.go: error: x\nsubprocess ssh: b', 'ssh: a; subprocess ssh: b'],
    ['Permission denied\n\n  b\nc', 'Permission denied; b'],
    ['x'.repeat(301), 'x'.repeat(300)],
    [' \n', 'exit code 3'],
  ] as const)
    t.equal(explainResticError('check', 3, errors), `restic check failed: ${expected}`);
});

t.test('only a request that cannot succeed is not retried', async (t) => {
  const retry = (request: string, cause: string) =>
    `${request} returned error, retrying after 1s: ${cause}`;
  for (const cause of [
    'The AWS Access Key Id you provided does not exist in our records.',
    'The request signature we calculated does not match the signature you provided.',
    'Access Denied.',
    'Error response code InvalidAccessKeyId.',
    'Error response code SignatureDoesNotMatch.',
    'Malformed Access Key Id',
    "The key '00a1' is not valid",
  ]) {
    t.match(explainResticError('unlock', 1, cause), /^the S3 server rejected the key \(/);
    t.ok(isFutileRetry(retry('List(lock)', cause)), cause);
    t.notOk(isFutileRetry(retry('Remove(<lock/1a>)', cause)));
    t.notOk(isFutileRetry(`Stat(<config/>) failed: ${cause}`), 'restic gives up by itself');
  }
  for (const [cause, isFutile] of [
    ['x509: certificate signed by unknown authority', true],
    ['The specified bucket does not exist', true],
    ['connection refused', false],
    ['Please reduce your request rate.', false],
  ] as const)
    t.equal(isFutileRetry(retry('Stat(<config/>)', cause)), isFutile, cause);
  t.notOk(isFutileRetry(retry('Load(<data/1a>)', 'The specified key does not exist.')));
});

t.test('the cause of a retry is the rest of its line', async (t) => {
  const errors =
    'Load(<config/0>) returned error, retrying after 552.3ms: connection refused\nhint';
  t.equal(findRetriedError(errors), 'connection refused');
  t.equal(findRetriedError('Fatal: connection refused'), undefined);
});

t.test("restic's exit code decides, and a file's name does not", async (t) => {
  t.strictSame(
    [10, 11, 12].map((code) => classifyResticError('', code)),
    ['missing', 'locked', 'password'],
  );
  t.match(explainResticError('cat', 12, ''), /different password/);
  const errors = 'error: open /wrong password/repository is already locked: permission denied';
  for (const code of [1, 3]) {
    t.equal(classifyResticError(errors, code), 'other');
    t.match(explainResticError('backup', code, errors), /permission denied/);
  }
});

t.test('a check that cannot download a file has found no damage', async (t) => {
  const isDamage = (...lines: string[]) =>
    checkRepository(async (_, options) => {
      for (const line of [...lines, 'Fatal: repository contains errors'])
        options?.onErrorLine?.(line);
      throw new Error('damaged');
    }, '1/20').catch((error) => error instanceof DamageError);
  const outage = 'download error: Get "http://s3/data/ab": dial tcp: connection refused';
  const corruption = 'pack ab contains 1 errors: [ciphertext verification failed]';
  t.equal(await isDamage(outage), false);
  t.equal(await isDamage('pack ab failed to download: connection lost'), false);
  t.equal(await isDamage(outage, corruption), true);
  t.equal(await isDamage('download error: read /r/data/ab: input/output error'), true);
  t.equal(await isDamage(), true);
});
