/** The wrapper that runs restic, both on a host and in a container, and the meaning of restic's errors. */
import { parseJson } from '../../../base/json.ts';
import { quoteWord } from '../../../base/shell-words.ts';
import { parseLocation, type RepositoryAccess } from '../../../model/backup/settings.ts';

/**
 * Arguments: a private in-memory directory, the file for standard output, and the command line.
 * Standard input is the FIFO `input` in that directory, if there is one.
 *
 * The agent holds the FIFO `alive` open. When it closes it or dies, restic gets SIGINT, on which it removes its lock.
 * The signal is repeated, because a background job ignores it until restic has installed its handler. restic would then go
 * on to take a lock, which SIGKILL would leave behind.
 * Opening the FIFO for writing first keeps the open for reading from blocking if the agent is gone already.
 * The FIFO `errors` is opened for reading too, so that SIGPIPE cannot kill restic before it has removed its lock.
 * restic would inherit the agent's protection from the OOM killer, so it is made the first victim instead.
 * If the file `held` exists, the command starts only after the agent has written a line to `alive`.
 * ssh logs to a file, because restic can exit before it has forwarded ssh's last message.
 */
export const RESTIC_SCRIPT = `
dir=$1 out=$2; shift 2
exec 4<>"$dir/alive" 3<"$dir/alive" 4>&-
echo 1000 >/proc/self/oom_score_adj
. "$dir/env"
if [ -e "$dir/held" ]; then read -r _ <&3 || set -- false; fi
in=/dev/null; [ -p "$dir/input" ] && in=$dir/input
"$@" 2<>"$dir/errors" >"$out" <"$in" &
pid=$!
(read -r _ <&3; n=0; while [ $((n += 1)) -le 20 ]; do kill -INT $pid; sleep 1; done; kill -KILL $pid) >/dev/null 2>&1 &
watchdog=$!
wait $pid
echo $? >"$dir/exit"
kill $watchdog
rm -f "$dir/env" "$dir/password" "$dir/new_password" "$dir/key"
`;

/**
 * Runs in a new mount namespace. Arguments: pairs of a source and a target, `--`, and the command line.
 * It prints a line once all are mounted.
 */
export const VIEWS_SCRIPT = `
while [ "$1" != -- ]; do mount -n --rbind -- "$1" "$2" || exit; shift 2; done
shift; echo; exec "$@" >/dev/null
`;

/** Returns the files for the wrapper's directory. No secret appears in a command line or a container's configuration. */
export function describeAccess(
  access: RepositoryAccess,
  directory: string,
  scratch: string,
  proxyVariables: Readonly<Record<string, string>> = {},
) {
  const { repository, password, s3, ssh } = access;
  const { accessKeyId: AWS_ACCESS_KEY_ID = '', secretAccessKey: AWS_SECRET_ACCESS_KEY = '' } =
    s3 ?? {};
  const env = {
    RESTIC_REPOSITORY: repository,
    RESTIC_PASSWORD_FILE: `${directory}/password`,
    // The cache lasts for one command, so it cannot grow, and verification always reads from the repository.
    RESTIC_CACHE_DIR: `${scratch}/cache`,
    TMPDIR: scratch,
    HOME: directory,
    // restic's buffers scale with the number of CPUs.
    GOMAXPROCS: '2',
    GOMEMLIMIT: '512MiB',
    GOGC: '50',
    ...(s3 && { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY }),
    ...(s3?.region && { AWS_DEFAULT_REGION: s3.region }),
    ...proxyVariables,
  };
  const exports = Object.entries(env).map(
    ([name, value]) => `export ${name}=${quoteWord(value)}\n`,
  );
  const files = { password, env: exports.join('') };
  if (s3?.ca) return { files: { ...files, ca: s3.ca }, flags: [`--cacert=${directory}/ca`] };
  const location = parseLocation(repository);
  if (location?.kind !== 'sftp' || ssh === undefined) return { files, flags: [] };
  const config = `HostName ${location.host}
Port ${location.port}
User ${location.user}
IdentityFile ${directory}/key
IdentitiesOnly yes
BatchMode yes
HostKeyAlias repository
StrictHostKeyChecking yes
CheckHostIP no
UserKnownHostsFile ${directory}/known_hosts
GlobalKnownHostsFile /dev/null
LogLevel ERROR
ConnectTimeout 30
ServerAliveInterval 15
ServerAliveCountMax 8
`;
  const knownHosts = ssh.hostKeys.map((key) => `repository ${key}\n`).join('');
  return {
    files: { ...files, key: ssh.privateKey, ssh_config: config, known_hosts: knownHosts },
    flags: [
      '-o',
      `sftp.command=ssh -F ${directory}/ssh_config -E ${directory}/ssh_log repository -s sftp`,
    ],
  };
}

const ERROR_CHARS_MAX = 300;

/** These two start a message, so that a file's name does not match. */
const WRONG_PASSWORD = /(?:^|: |"message":")wrong password/m;
const LOCKED = /(?:^|: |"message":")repository is already locked/m;
const PROXY_LOGIN = /Proxy Authentication Required/;
const UNTRUSTED = /certificate signed by unknown authority/;

/** Matches the out-of-space errors of Linux, MinIO and Backblaze B2, and Ceph's S3 error code. */
const NO_SPACE =
  /no space left|quota ?exceeded|minimum free (?:disk|drive) threshold|storage cap exceeded/i;
/** Excludes the node's own disk, which has restic's temporary files and a restore's target. */
const REPOSITORY_WRITE = /Save\(<|unable to create lock|sftp: |[\da-f]{64}-tmp-/;
/** OpenSSH has no status for a full disk or an exceeded quota, and sends this one. */
const SFTP_WRITE_FAILURE = /(?:Save\(<|unable to (?:create lock|save)).{0,500}SSH_FX_FAILURE/;

const isWriteRefused = (line: string) => NO_SPACE.test(line) && REPOSITORY_WRITE.test(line);

const isRepositoryFull = (errors: string) =>
  errors.split('\n').some((line) => isWriteRefused(line) || SFTP_WRITE_FAILURE.test(line));

/** Matches the errors for a rejected S3 key from AWS, MinIO and Backblaze B2, and Ceph's S3 error codes. */
const KEY_REJECTED =
  /Access Key Id you provided does not exist|signature we calculated does not match|Access ?Denied|InvalidAccessKeyId|SignatureDoesNotMatch|Malformed Access Key Id|key '\w{1,64}' is not valid/i;

const FULL_REMEDY =
  "the repository is full: add space, or shorten the retention with 'shoal backup setup --keep'";

const PASSWORD_REMEDY =
  "the repository has a different password: check --password-file, and repeat 'shoal backup setup' after changing its keys";
const LOCK_REMEDY =
  'another restic process has locked the repository: retry later; the lock of a dead process expires after 30 minutes';

/** restic 0.14 exits with 1 for all of these. */
const EXPLANATIONS: readonly (readonly [RegExp, string])[] = [
  [WRONG_PASSWORD, PASSWORD_REMEDY],
  [
    UNTRUSTED,
    "the S3 server's CA is not trusted: add AWS_CA_BUNDLE=FILE to the file of --s3-credentials",
  ],
  [
    PROXY_LOGIN,
    "the HTTP proxy rejected the login: check it in the environment of this node's agent",
  ],
  [
    /Host key verification failed/,
    "the SFTP server's host key does not match: check --ssh-host-key",
  ],
  [
    /Permission denied \(/,
    'the SFTP server rejected the key: check the user, and that --ssh-key is authorized and has no passphrase',
  ],
  [LOCKED, LOCK_REMEDY],
  [
    /repository contains errors/,
    "the repository is damaged: run 'restic check --read-data', and follow its advice",
  ],
];

/** Requires the storage's own "not found": restic 0.14 also suggests a missing repository if it cannot reach one. */
export const isRepositoryMissing = (errors: string) =>
  /unable to open config file|Stat\(<config\/>\)/.test(errors) &&
  /(?:bucket|key|file) does not exist|no such file/.test(errors);

/**
 * Returns whether restic is about to retry, for up to 15 minutes, a request that cannot succeed. A refused deletion is
 * exempt, because restic completes a backup even if it cannot remove its lock.
 */
export const isFutileRetry = (line: string) =>
  /^(?:Stat|List|Load|Save)\(.{0,200} retrying after /.test(line) &&
  (isWriteRefused(line) ||
    isRepositoryMissing(line) ||
    [KEY_REJECTED, UNTRUSTED, PROXY_LOGIN].some((pattern) => pattern.test(line)));

function explain(errors: string): string | undefined {
  const known = EXPLANATIONS.find(([pattern]) => pattern.test(errors))?.[1];
  if (known !== undefined) return known;
  if (isRepositoryFull(errors)) return FULL_REMEDY;
  const [rejection] = KEY_REJECTED.exec(errors) ?? [];
  return (
    rejection &&
    `the S3 server rejected the key (${rejection}): check it and its permissions, and repeat 'shoal backup setup' with --s3-credentials`
  );
}

export type ResticErrorKind = 'missing' | 'password' | 'locked' | 'full' | 'other';

/** Since restic 0.17. Earlier versions exit with 1. */
const EXIT_KINDS: Readonly<Record<number, ResticErrorKind>> = {
  10: 'missing',
  11: 'locked',
  12: 'password',
};

export function classifyResticError(errors: string, exitCode = 1): ResticErrorKind {
  const kind = EXIT_KINDS[exitCode];
  if (kind !== undefined) return kind;
  // The snapshot was saved, and the errors name the user's files.
  if (exitCode === 3) return 'other';
  if (isRepositoryMissing(errors)) return 'missing';
  if (WRONG_PASSWORD.test(errors)) return 'password';
  if (LOCKED.test(errors)) return 'locked';
  return isRepositoryFull(errors) ? 'full' : 'other';
}

export const findRetriedError = (errors: string) =>
  explain(errors) ?? /retrying after \S{1,20} (.{1,200})/.exec(errors)?.[1];

/** With `--json`, restic 0.18 prints its last error as an object. */
function unwrapJson(line: string): string {
  const { message } = (parseJson(line) ?? {}) as { message?: unknown };
  return typeof message === 'string' ? message : line;
}

export function explainResticError(command: string, exitCode: number, errors: string): string {
  if (exitCode === 127)
    return 'restic is not installed: install restic 0.14 or later, or choose an image with --image';
  if (exitCode === 137) return "restic was killed: check the node's free memory";
  if (EXIT_KINDS[exitCode] === 'password') return PASSWORD_REMEDY;
  if (EXIT_KINDS[exitCode] === 'locked') return LOCK_REMEDY;
  const known = explain(errors);
  if (known !== undefined) return known;
  const lines = errors
    .split('\n')
    .map((line) => unwrapJson(line).trim())
    .filter(Boolean);
  // Stack traces and hints follow the cause.
  const causes = lines.filter((line) => /^(?:Fatal|error|(?:subprocess )?ssh):/.test(line));
  const text = (causes.length > 0 ? causes : lines).slice(0, 2).join('; ');
  return `restic ${command} failed: ${text.slice(0, ERROR_CHARS_MAX) || `exit code ${exitCode}`}`;
}
