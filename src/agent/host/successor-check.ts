import { statSync } from 'node:fs';
import { createServer } from 'node:http';
import { createSecureContext } from 'node:tls';
import { listenOnSocket } from '../../api/index.ts';
import { attempt } from '../../base/attempt.ts';
import { listSocketInodes } from '../../base/io/port-holder.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { silentLogger } from '../../base/logger.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import type { AgentConfig } from './config.ts';
import { lockHolder } from './data-dir.ts';
import { findListenProblems } from './listen-check.ts';
import { LogOutput } from './log.ts';
import { useTlsFiles } from './tls-files.ts';

/** Whether the process listens on this unix socket, under any of its paths. */
function listensOn(pid: number, path: string): boolean {
  const wanted = attempt(() => statSync(path));
  if (wanted === undefined) return false;
  const inodes = new Set(attempt(() => listSocketInodes(pid)));
  return readOrEmpty(`/proc/${pid}/net/unix`)
    .split('\n')
    .some((line) => {
      const [inode = '', ...words] = line.split(' ').filter(Boolean).slice(6);
      if (!inodes.has(inode)) return false;
      const bound = words.join(' ');
      const found = attempt(() =>
        statSync(`/proc/${pid}/${bound.startsWith('/') ? 'root' : 'cwd'}/${bound}`),
      );
      return found?.dev === wanted.dev && found.ino === wanted.ino;
    });
}

/**
 * Tries the sockets and files that a new agent will open, so that a mistake leaves the old one running.
 *
 * @throws PreflightError PREFLIGHT_LISTEN, ApiError, ConfigError
 */
export async function checkSuccessor(config: AgentConfig): Promise<void> {
  const pid = lockHolder(config.dataDir);
  if (pid === undefined) return;
  const [problem] = await findListenProblems(config);
  if (problem !== undefined)
    throw new PreflightError(
      { code: 'PREFLIGHT_LISTEN' },
      `${problem}; the running agent was not replaced`,
    );
  const canInspect = Boolean(attempt(() => listSocketInodes(pid).length));
  // The kernel lists sockets page by page, and can skip one while others close. A second reading then finds it.
  const isListening = () => listensOn(pid, config.socket);
  if (canInspect && !isListening() && !isListening()) {
    const server = createServer();
    await listenOnSocket(server, config.socket, 'root', silentLogger);
    server.close().closeAllConnections();
  }
  const files = config.tls?.files ?? config.classic?.tls?.files;
  if (files)
    useTlsFiles(files, ({ certPem: cert, keyPem: key, caPem: ca }) =>
      createSecureContext({ cert, key, ca }),
    );
  // Opens the log file, and closes it again.
  new LogOutput(config.logFile).open(undefined);
}
