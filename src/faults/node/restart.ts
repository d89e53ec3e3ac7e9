/**
 * The faults `stop`, `kill` and `reboot`. The agent replaces its own program by execve(2), and the new one waits for the
 * end of the fault. So its return depends on no other process, with or without a service manager.
 */
import { readFileSync } from 'node:fs';
import { listPids } from '../../base/io/processes.ts';
import { silentLogger } from '../../base/logger.ts';
import { FAULT_RESTART_VARIABLE } from '../../model/fault-names.ts';
import { InjectorClient } from '../io/injector-client.ts';
import { reapChild } from '../io/sys.ts';
import type { FaultKind, PartState } from '../wire/messages.ts';
import { restartsAgent } from '../wire/syntax.ts';
import { applyHolds } from './held-tasks.ts';

const F_SETFD = 2;

/** The part that keeps this agent down, if any. */
export const restartingPart = (parts: readonly PartState[]) =>
  parts.find(
    ({ fault, state, isSubject }) =>
      isSubject && state === 'active' && restartsAgent(fault.effect.kind),
  );

/** Ends all threads and closes all descriptors at once, as SIGKILL does. */
export async function restartProgram(kind: FaultKind): Promise<never> {
  // The environment at the start, which still has the variables of systemd.
  const environment = readFileSync('/proc/self/environ', 'utf8')
    .split('\0')
    .filter((pair) => pair !== '' && !pair.startsWith(`${FAULT_RESTART_VARIABLE}=`));
  const { libcFunction } = await import('../../base/io/ffi.ts');
  const execve = libcFunction('execve', 'int', ['str', 'str *', 'str *']);
  const fcntl = libcFunction('fcntl', 'int', ['int', 'int', 'long']);
  // Node sets FD_CLOEXEC on the standard streams.
  for (const descriptor of [0, 1, 2]) fcntl(descriptor, F_SETFD, 0);
  const argv = [process.execPath, ...process.execArgv, ...process.argv.slice(1), null];
  execve(process.execPath, argv, [...environment, `${FAULT_RESTART_VARIABLE}=${kind}`, null]);
  throw new Error(`${process.execPath} cannot be executed`);
}

/** Children of the former program, such as supervisors of tasks, would stay as zombies. */
export function reapInheritedChildren(): void {
  let pids = listPids();
  const reap = () => {
    pids = pids.filter(reapChild);
  };
  process.on('SIGCHLD', reap);
  reap();
}

export async function untilRestartIsDue(dataDir: string): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  let injector: InjectorClient | undefined;
  await new Promise((resolve) => {
    const onParts = (parts: readonly PartState[]) => {
      clearTimeout(timer);
      // Tasks that were held down must not start before the new agent has connected to the injector.
      applyHolds(parts);
      const part = restartingPart(parts);
      // The injector reports the end; the timer is for one that hangs.
      timer = setTimeout(resolve, part === undefined ? 0 : part.leftMs + 1000);
    };
    injector = new InjectorClient(dataDir, silentLogger, onParts);
    injector.request({ op: 'list' }).then(onParts, resolve);
  });
  injector?.close();
}
