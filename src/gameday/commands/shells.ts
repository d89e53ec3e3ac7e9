/** Starts a shell on this host, on a task's network, or in a task. */
import { spawn } from 'node:child_process';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import { TaskExec } from '../../cli/client/task-exec.ts';
import { LogDemultiplexer } from '../../cli/service/logs.ts';
import type { ShellInput, ShellListener } from './shell-session.ts';

/**
 * Gives a private mount namespace the name resolution of the process `$0`. A file cannot be bind-mounted from another
 * mount namespace, so it is copied. Symbolic links are followed here, because the kernel would resolve an absolute one
 * in the host's root. nscd and systemd-resolved would answer with the host's configuration.
 */
const USE_TASK_NAMES = `
for file in /etc/resolv.conf /etc/hosts; do
  path=$file
  for _ in 1 2 3 4 5 6 7 8; do
    link=$(readlink "/proc/$0/root$path") || break
    case $link in /*) path=$link ;; *) path=$(dirname "$path")/$link ;; esac
  done
  copy=$(mktemp)
  chmod 644 "$copy"
  head -c 1048576 "/proc/$0/root$path" >"$copy" && mount --bind "$copy" "$file" || { rm "$copy"; exit 1; }
  rm "$copy"
done
for socket in /run/nscd/socket /run/systemd/resolve/io.systemd.Resolve; do
  if [ -S "$socket" ]; then mount --bind /dev/null "$socket"; fi
done
exec /bin/sh`;

/** @param pid The shell joins the network of this process. */
export function openLocalShell(
  env: NodeJS.ProcessEnv,
  pid: number | undefined,
  { onOutput, onEnd }: ShellListener,
): ShellInput {
  const enter = [`--net=/proc/${pid}/ns/net`, 'unshare', '--mount', '--propagation', 'private'];
  const options = { detached: true, env };
  const child =
    pid === undefined
      ? spawn('/bin/sh', options)
      : spawn('nsenter', [...enter, '/bin/sh', '-ec', USE_TASK_NAMES, `${pid}`], options);
  child.on('error', ({ message }) => onOutput('stderr', Buffer.from(message))).on('close', onEnd);
  child.stdout.on('data', (bytes) => onOutput('stdout', bytes));
  child.stderr.on('data', (bytes) => onOutput('stderr', bytes));
  child.stdin.on('error', () => {});
  return {
    write: (text) => child.stdin.write(text),
    close() {
      for (const stream of child.stdio) stream?.destroy();
    },
  };
}

/** @throws CliError */
export async function openTaskShell(
  client: AgentClient,
  containerId: string,
  { onOutput, onEnd }: ShellListener,
): Promise<ShellInput> {
  const config = { Cmd: ['sh'], AttachStdin: true };
  const { socket } = await TaskExec.start(client, { containerId }, config);
  const sink = new LogDemultiplexer(onOutput).on('error', onEnd).on('finish', onEnd);
  socket.once('close', () => sink.end()).pipe(sink);
  return { write: (text) => socket.write(text), close: () => socket.end(() => socket.destroy()) };
}
