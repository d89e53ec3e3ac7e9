/** Real repository servers in an isolated network namespace. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../../../src/base/attempt.ts';
import type { Netns } from '../../../e2e/support/netns.ts';
import { must, type Running, type Teardown } from '../../../e2e/support/process.ts';
import { createCheapRepository } from '../../../support/restic.ts';
import { CHEAP_SSH_ALGORITHMS } from '../../../support/ssh-key.ts';
import { TOOLS_CACHE } from '../../../support/tools.ts';
import { until } from '../../../support/until.ts';

export const MINIO = join(TOOLS_CACHE, 'minio/bin/minio');
export const PASSWORD = 'correct horse';
const S3_KEYS = { AWS_ACCESS_KEY_ID: 'shoal-test', AWS_SECRET_ACCESS_KEY: 'se/cret+key=' };

/** The server has TLS with a certificate that no host trusts. */
async function describeS3(dir: string, address: string) {
  await must([
    ...['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
    ...['-nodes', '-subj', '/CN=s3', '-addext', `subjectAltName=IP:${address}`],
    ...['-keyout', `${dir}/private.key`, '-out', `${dir}/public.crt`],
  ]);
  const [id, secret] = Object.entries(S3_KEYS).map(([name, value]) => `${name}=${value}\n`);
  const ca = 'AWS_CA_BUNDLE=public.crt\n';
  writeFileSync(join(dir, 's3'), `${id}${secret}${ca}`);
  writeFileSync(join(dir, 'untrusted'), `${id}${secret}`);
  writeFileSync(join(dir, 'wrong'), `${id}AWS_SECRET_ACCESS_KEY=wrong-key\n${ca}`);
  const location = `s3:${address}:9000/backups`;
  return {
    location,
    direct: [location, `--cacert=${dir}/public.crt`],
    flags: `--s3-credentials ${dir}/s3`,
    mistakes: [
      [`--s3-credentials ${dir}/wrong`, /signature|Access Denied/i],
      [`--s3-credentials ${dir}/untrusted`, /add AWS_CA_BUNDLE/],
    ] as const,
    argv: [
      ...['env', `HOME=${dir}`, 'MINIO_UPDATE=off', 'MINIO_BROWSER=off'],
      `MINIO_ROOT_USER=${S3_KEYS.AWS_ACCESS_KEY_ID}`,
      `MINIO_ROOT_PASSWORD=${S3_KEYS.AWS_SECRET_ACCESS_KEY}`,
      ...[MINIO, 'server', '--certs-dir', dir, '--address', `${address}:9000`, join(dir, 'data')],
    ],
  };
}

async function describeSftp(dir: string, address: string) {
  for (const name of ['host', 'user'])
    await must(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', join(dir, name)]);
  mkdirSync('/run/sshd', { recursive: true });
  await createCheapRepository(join(dir, 'data'), PASSWORD).addNodeKey();
  writeFileSync(
    join(dir, 'sshd_config'),
    `ListenAddress ${address}:2222
HostKey ${dir}/host
AuthorizedKeysFile ${dir}/user.pub
PasswordAuthentication no
StrictModes no
PidFile none
Subsystem sftp internal-sftp
ForceCommand internal-sftp
${CHEAP_SSH_ALGORITHMS}
`,
  );
  return {
    location: `sftp://root@${address}:2222/${dir}/data`,
    direct: [join(dir, 'data')],
    flags: `--ssh-key ${dir}/user --ssh-host-key ${dir}/host.pub`,
    mistakes: [
      [`--ssh-host-key ${dir}/user.pub`, /host key does not match/],
      [`--ssh-key ${dir}/host`, /rejected the key/],
    ] as const,
    argv: ['/usr/sbin/sshd', '-De', '-f', join(dir, 'sshd_config')],
  };
}

export async function startRepository(
  t: Teardown,
  kind: 's3' | 'sftp',
  host: Netns,
  address: string,
  dir: string,
) {
  const { location, direct, flags, mistakes, argv } = await (kind === 's3'
    ? describeS3
    : describeSftp)(dir, address);
  const password = join(dir, 'password');
  writeFileSync(password, PASSWORD);
  let server: Running;
  const start = async () => {
    // Killing the PID namespace also ends sshd's sessions.
    server = host.start(t, ['unshare', '--pid', '--fork', '--kill-child', ...argv]);
    await until(`the ${kind} server listens`, 180_000, () =>
      /listening on|API:/.test(server.output()),
    );
  };
  await start();
  return {
    start,
    isLocked: () =>
      Boolean(
        attempt(
          () => readdirSync(join(dir, kind === 's3' ? 'data/backups/locks' : 'data/locks')).length,
        ),
      ),
    kill: () => server.stop('SIGKILL'),
    setup: `backup setup ${location} --password-file ${password} ${flags}`,
    mistakes,
    /** Runs plain restic. */
    restic: (...args: string[]) =>
      host.must(['restic', '-q', '--no-cache', '-r', ...direct, '-p', password, ...args], {
        env: S3_KEYS,
      }),
  };
}
