/** Labels the agent's own files and sockets for containers. Engines do not label the sources of `Mounts`. */
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { attempt } from '../attempt.ts';

/** An MCS level without categories, which every container may access. */
export const SHARED_LEVEL = 's0';
const SOCKET_CONTEXT_FILE = '/proc/thread-self/attr/sockcreate';

/** Also true in permissive mode, because the operator can switch to enforcing at any time. */
export const hasSelinux = (): boolean => existsSync('/sys/fs/selinux/enforce');

/** Returns chcon's arguments for a tree. With `-R` it follows no symbolic link. */
export const buildChconArgs = (path: string, level: string): string[] => [
  '-R',
  `system_u:object_r:container_file_t:${level}`,
  '--',
  path,
];

/**
 * Lets containers use a small tree. Files that are created in it later inherit the label. Best effort: a policy that
 * lacks the type confines no container.
 */
export function labelForContainers(path: string): void {
  if (hasSelinux()) spawnSync('chcon', buildChconArgs(path, SHARED_LEVEL), { stdio: 'ignore' });
}

/**
 * Lets containers connect to the Unix socket that `listen` binds at `path`, which it must do synchronously.
 *
 * SELinux checks the label of the file, and also that of the listening socket, which is normally its creator's domain.
 * Policies let a container connect only to sockets of the containers' own domain.
 */
export function listenForContainers(path: string, listen: () => void): void {
  const setContext = (context: string) =>
    hasSelinux() && attempt(() => writeFileSync(SOCKET_CONTEXT_FILE, context));
  setContext(`system_u:system_r:container_t:${SHARED_LEVEL}`);
  try {
    listen();
  } finally {
    // An empty line restores the default.
    setContext('\n');
  }
  labelForContainers(path);
}
