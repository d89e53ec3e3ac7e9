// This file has the text that goes to `ssh` and comes from it: destinations, remote commands and error messages.
import { isIPv6 } from 'node:net';
import { formatHost, splitHostPort } from '../../base/host-port.ts';
import { quoteWords } from '../../base/shell-words.ts';
import { type SshFailure, usage } from '../error.ts';

export interface SshDestination {
  readonly user: string | undefined;
  /** A name, an alias of ssh's configuration, or an address without brackets. */
  readonly host: string;
  readonly port: number | undefined;
}

const DESTINATION_CHARS_MAX = 512;
// ssh passes both to the shell of a ProxyCommand, so neither may have a character that means something there.
const USER = /^\w[\w.@+-]*$/;
const HOST = /^\w[\w.+-]*$/;

/** Parses `[ssh://][USER@]HOST[:PORT]`. Neither user nor host of the result begins with a dash. */
export function parseDestination(text: string): SshDestination {
  const rest = text.trim().replace(/^ssh:\/\/(.*?)\/?$/i, '$1');
  const at = rest.lastIndexOf('@');
  const user = at < 0 ? undefined : rest.slice(0, at);
  if (user?.includes(':') && !user.includes('://'))
    throw usage('an ssh destination cannot contain a password: log in with a key');
  const { address: host = '', port } = splitHostPort(rest.slice(at + 1)) ?? {};
  const isValid =
    rest.length <= DESTINATION_CHARS_MAX &&
    (user === undefined || USER.test(user)) &&
    (isIPv6(host) || HOST.test(host)) &&
    port !== 0;
  if (isValid) return { user, host, port };
  throw usage(
    `'${text.slice(0, 80)}' is not an ssh destination: write HOST, USER@HOST or ssh://USER@HOST:PORT`,
  );
}

/** Returns `USER@HOST:PORT` with the parts that were given. `parseDestination` reads it back. */
export function formatDestination({ user, host, port }: SshDestination): string {
  return `${user === undefined ? '' : `${user}@`}${formatHost(host)}${port === undefined ? '' : `:${port}`}`;
}

/** Returns the last options of ssh and the destination. */
export function destinationArguments({ user, host, port }: SshDestination): string[] {
  const options = port === undefined ? [] : ['-p', String(port)];
  return [...options, '--', user === undefined ? host : `${user}@${host}`];
}

/** Returns the line with which a user logs in, or runs the command `words` on the host. */
export function formatSshLine(destination: SshDestination, words: readonly string[] = []): string {
  const login = destinationArguments(destination).filter((word) => word !== '--');
  const command = quoteWords(words);
  const isPlain = command === words.join(' ');
  return quoteWords(['ssh', ...login, ...(isPlain ? words : [command])]);
}

/**
 * Returns a command line with which any login shell runs `script` in `sh`.
 *
 * Between single quotes, fish gives a meaning to the backslash, and csh to `!` and the newline. Those travel as octal escapes of printf.
 */
export function wrapForLoginShell(script: string): string {
  const octal = (byte: number) => `\\${byte.toString(8).padStart(3, '0')}`;
  const escaped = script.replaceAll(/[^ -~]|['\\!%]/gu, (character) =>
    Array.from(Buffer.from(character), octal).join(''),
  );
  return `sh -c 'eval "$(printf "$1")"' sh 'set --; ${escaped}'`;
}

/** Turns what ssh wrote before it exited with 255 into one sentence. */
export function explainSshFailure(
  destination: SshDestination,
  stderr: string,
): { readonly failure: SshFailure; readonly message: string } {
  const name = formatDestination(destination);
  const login = formatSshLine(destination);
  const lines = stderr.split(/[\r\n]+/).filter((line) => line.trim() !== '');
  const find = (pattern: RegExp) => lines.map((line) => pattern.exec(line)).find(Boolean)?.[1];
  if (/HOST IDENTIFICATION HAS CHANGED|REVOKED HOST KEY/.test(stderr)) {
    const entry = find(/^Offending \S+ key in (.*)/) ?? 'known_hosts';
    return {
      failure: 'changed-key',
      message: `the host key of ${name} has changed, so another machine may be answering: if you know why it changed, remove the old key from ${entry}`,
    };
  }
  if (stderr.includes('Host key verification failed'))
    return {
      failure: 'unknown-key',
      message: `the host key of ${name} is not known: run '${login}' once, and compare the fingerprint before you accept it`,
    };
  if (/Permission denied \(|Too many authentication failures/.test(stderr))
    return {
      failure: 'refused',
      message: `${name} refused the login: check the user's name, and load your key with ssh-add or install it there with ssh-copy-id`,
    };
  const cause =
    find(/^ssh: (?:connect to host \S+ port \d+|Could not resolve hostname \S+): (.*)/) ??
    find(/^(Connection timed out)/);
  if (cause !== undefined)
    return {
      failure: 'unreachable',
      message: `cannot reach ${name} by ssh (${cause}): check the name and the port, and that sshd runs there`,
    };
  const last = lines.at(-1)?.trim().slice(0, 300);
  return {
    failure: 'lost',
    message: `the ssh connection to ${name} ended${last ? ` (${last})` : ''}: check that '${login}' works, and try again`,
  };
}
