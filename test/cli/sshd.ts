import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { quoteWords } from '../../src/base/shell-words.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { CHEAP_SSH_ALGORITHMS } from '../support/ssh-key.ts';
import { scratch, shoalCommand, type Teardown } from './shoal.ts';

const [SSH, SSHD] = ['/usr/bin/ssh', '/usr/sbin/sshd'];

export const cannotRunSshd = skipUnless('root', SSH, SSHD);

export interface Sshd {
  readonly folder: string;
  /** The `ssh` on this path has its own configuration, keys and known hosts. */
  readonly PATH: string;
  logins(): number;
  /** Returns the process ids of the connections that are still open. */
  connections(): number[];
}

/**
 * Sets up a real sshd that ssh starts for each connection, so that no port is opened. It forbids forwarding.
 *
 * The host `node` works, `stranger` has an unknown key, `changed` another key than the known one, and `closed` refuses the user's key.
 *
 * @param variables The environment of commands on the host, as `NAME=VALUE`.
 */
export function setUpSshd(t: Teardown, variables: readonly string[] = []): Sshd {
  const folder = scratch(t);
  const path = (name: string) => join(folder, name);
  const write = (name: string, text: string) =>
    writeFileSync(path(name), `${text}\n`, { mode: 0o700 });
  const read = (name: string) => (existsSync(path(name)) ? readFileSync(path(name), 'utf8') : '');
  for (const key of ['host', 'user', 'other'])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', path(key)]);
  write('known', `node,closed ${read('host.pub')}changed ${read('other.pub')}`);
  write(
    'sshd_config',
    `HostKey ${path('host')}
    AuthorizedKeysFile ${path('user.pub')}
    ${CHEAP_SSH_ALGORITHMS}
    StrictModes no
    PasswordAuthentication no
    KbdInteractiveAuthentication no
    DisableForwarding yes
    PermitUserRC no
    SetEnv HOME=${folder} PATH=${path('remote')}:/usr/bin:/bin ${variables.join(' ')}`,
  );
  write(
    'sshd',
    `#!/bin/sh
    echo $$ >>${path('pids')}
    exec unshare -m sh -c 'mount -t tmpfs run /run && mkdir /run/sshd && exec ${SSHD} -i -f ${path('sshd_config')} -E ${path('log')}'`,
  );
  write(
    'config',
    `Host closed
      IdentityFile ${path('other')}
    Host * !closed
      IdentityFile ${path('user')}
    Host * !127.0.0.1
      ProxyCommand setsid ${path('sshd')}
    Host *
      IdentityAgent none
      KexAlgorithms curve25519-sha256
      UserKnownHostsFile ${path('known')}
      GlobalKnownHostsFile none`,
  );
  for (const name of ['local', 'remote']) mkdirSync(path(name));
  write('local/ssh', `#!/bin/sh\nexec ${SSH} -F ${path('config')} "$@"`);
  write('remote/shoal', `#!/bin/sh\nexec ${quoteWords(shoalCommand)} "$@"`);
  const isRunning = (pid: number) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('sshd');
    } catch {
      return false;
    }
  };
  return {
    folder,
    PATH: `${path('local')}:${process.env['PATH']}`,
    logins: () => read('log').split('Accepted publickey').length - 1,
    connections: () => read('pids').split('\n').filter(Boolean).map(Number).filter(isRunning),
  };
}
