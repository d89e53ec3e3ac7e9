// This file is the host's end of `ssh://`. It says who the client is on each connection, before any of the client's bytes.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { userInfo } from 'node:os';
import type { Readable } from 'node:stream';
import { attempt } from '../../base/attempt.ts';
import { SSH_KEY_VARIABLE, SSH_LOGIN_HEADER, SSH_LOGIN_PATH } from '../../model/access.ts';
import { serveTunnel, TunnelRefusal } from '../client/tunnel.ts';
import { explainUnreachable, OVER_SSH } from '../client/unreachable.ts';
import { CliError } from '../error.ts';

const HEAD_CHARS_MAX = 16_384;

async function connectTo(path: string): Promise<Socket> {
  const socket = connect({ path, allowHalfOpen: true });
  await once(socket, 'connect');
  return socket.on('error', () => {});
}

/** Resolves to a connection that has the new caller, or to `undefined` if the server has not confirmed that. */
async function logIn(path: string, query: URLSearchParams): Promise<Socket | undefined> {
  const socket = await connectTo(path);
  socket.write(
    `POST ${SSH_LOGIN_PATH}?${query} HTTP/1.1\r\nHost: shoal\r\nContent-Length: 0\r\n\r\n`,
  );
  let head = '';
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    head += chunk.toString('latin1');
    if (head.includes('\r\n\r\n') || head.length > HEAD_CHARS_MAX) break;
  }
  if (head.startsWith('HTTP/1.1 204 ') && head.includes(`\r\n${SSH_LOGIN_HEADER}: `)) return socket;
  socket.destroy();
  return undefined;
}

/** Returns the function that opens a connection for the client. Only a user who needs no credential does without a login. */
function createOpener(path: string, credential: string | undefined): () => Promise<Socket> {
  const [from = ''] = (process.env['SSH_CONNECTION'] ?? '').split(' ');
  const holder = process.env[SSH_KEY_VARIABLE]?.split(':')[1];
  const user = holder ?? process.env['SUDO_USER'] ?? attempt(() => userInfo().username) ?? '';
  const query = new URLSearchParams(
    credential === undefined ? { user, from } : { credential, from },
  );
  return async () => {
    const socket = await logIn(path, query);
    if (socket !== undefined) return socket;
    if (credential === undefined) return connectTo(path);
    throw new TunnelRefusal(
      `the server on ${path} cannot restrict this ssh key: check that it is Shoal's agent`,
      'ENOTSUP',
    );
  };
}

/** Tells Shoal's tunnel, which begins with the preface of HTTP/2 (RFC 9113 §3.4), from docker's plain HTTP. Both clients speak first. */
function wantsTunnel(input: Readable): Promise<boolean> {
  return new Promise((resolve) => {
    input.once('end', () => resolve(false));
    input.once('data', (chunk: Buffer) => {
      input.pause().unshift(chunk);
      resolve(chunk.toString('latin1').startsWith('PRI '));
    });
  });
}

/** Serves standard input and output until one side ends. The command that the client has asked ssh to run is ignored. */
export async function serveSshSession(path: string, credential: string | undefined): Promise<void> {
  const { stdin, stdout } = process;
  const open = createOpener(path, credential);
  const explain = async (error: Error) =>
    error instanceof TunnelRefusal
      ? error.message
      : explainUnreachable(path, error, undefined, OVER_SSH);
  if (credential === undefined || (await wantsTunnel(stdin)))
    return serveTunnel(stdin, stdout, open, explain);
  try {
    const socket = await open();
    stdin.pipe(socket).pipe(stdout);
    await new Promise((resolve) => socket.once('end', resolve).once('close', resolve));
    socket.destroy();
  } catch (error) {
    throw new CliError({ code: 'CLI_UNREACHABLE', socket: path }, await explain(error as Error));
  } finally {
    stdin.destroy();
  }
}
