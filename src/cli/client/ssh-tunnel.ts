import { dirname } from 'node:path/posix';
import { type Duplex, PassThrough, type Readable } from 'node:stream';
import { SingleFlight } from '../../base/io/single-flight.ts';
import { quoteWord } from '../../base/shell-words.ts';
import { SSH_KEY_VARIABLE } from '../../model/access.ts';
import { type CliError, toolFailed } from '../error.ts';
import { SshConnection, type SshExit, type SshSettings } from './ssh.ts';
import { formatDestination, formatSshLine, type SshDestination } from './ssh-words.ts';
import { GREETING, Tunnel } from './tunnel.ts';

const GREETING_MS_MAX = 60_000;
const EXIT_NOT_FOUND = 127;

/** Reaches a unix socket of another host through `shoal dial-stdio`. After a lost connection, the next request logs in again. */
export class SshTunnel {
  readonly #ssh: SshConnection;
  readonly #path: string;
  #tunnel: Tunnel | undefined;
  readonly #opening = new SingleFlight<Tunnel>();

  constructor(destination: SshDestination, path: string, settings: SshSettings) {
    this.#ssh = new SshConnection(destination, { ...settings, mayReuse: true });
    this.#path = path;
  }

  /** @throws CliError CLI_SSH, CLI_TOOL_FAILED. */
  async connect(): Promise<Duplex> {
    if (!this.#tunnel?.isOpen) {
      // From then on, the connection ends with the session, however this process ends.
      this.#tunnel = await this.#opening.run(() => this.#open().finally(() => this.#ssh.close()));
    }
    return this.#tunnel.connect();
  }

  async #open(): Promise<Tunnel> {
    const session = await this.#ssh.start(dialScript(this.#path));
    const failed = session.exit.then((exit) => Promise.reject(this.#explainExit(exit)));
    const timer = setTimeout(session.kill, GREETING_MS_MAX);
    // The tunnel speaks first: that tells the forced command of an ssh key that its client is not docker.
    const input = new PassThrough();
    const tunnel = new Tunnel(input, session.stdin);
    failed.catch((error) => tunnel.destroy(error));
    await Promise.race([awaitGreeting(session.stdout), failed]).finally(() => clearTimeout(timer));
    session.stdout.pipe(input);
    return tunnel;
  }

  #explainExit({ code, stderr }: SshExit): CliError {
    const { destination } = this.#ssh;
    const name = formatDestination(destination);
    const failed = (message: string) => toolFailed('shoal', message);
    if (code === EXIT_NOT_FOUND && !stderr.includes('node'))
      return failed(`Shoal is not installed on ${name}: run 'shoal node add ${name}'`);
    const cause = stderr.trim().split('\n').at(-1)?.slice(0, 300) || `exit code ${code}`;
    const line = formatSshLine(destination, ['shoal', 'status']);
    return failed(`'shoal dial-stdio' ended on ${name} (${cause}): check that '${line}' works`);
  }
}

/** A user who may not open the socket tries sudo. If that needs a password, the command without it says how to get access. */
function dialScript(path: string): string {
  const [socket, folder] = [path, dirname(path)].map(quoteWord);
  // sudo clears the environment.
  const holder = `\${${SSH_KEY_VARIABLE}:+"${SSH_KEY_VARIABLE}=$${SSH_KEY_VARIABLE}"}`;
  return `PATH=$PATH:/usr/local/bin
shoal=$(command -v shoal) || exit ${EXIT_NOT_FOUND}
set -- "$shoal" dial-stdio --socket ${socket}
if [ -e ${folder} ] && [ ! -w ${socket} ] && [ "$(id -u)" != 0 ]; then sudo -n ${holder} "$@" && exit; fi
exec "$@"`;
}

/** The far end sends the start of HTTP/2 right behind the greeting, which stays in the stream. */
export function awaitGreeting(stream: Readable, greeting = GREETING): Promise<void> {
  return new Promise((resolve) => {
    let seen = Buffer.alloc(0);
    stream.on('data', function look(chunk: Buffer) {
      seen = Buffer.concat([seen.subarray(-greeting.length), chunk]);
      const at = seen.indexOf(greeting);
      if (at < 0) return;
      stream.off('data', look).pause();
      stream.unshift(seen.subarray(at + greeting.length));
      resolve();
    });
  });
}
