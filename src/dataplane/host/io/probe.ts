import { isInstalled } from '../../../base/io/is-installed.js';
import { NOT_INSTALLED, runCommand } from '../../io/index.js';

/**
 * Returns a function that tells whether a command succeeds. The command runs once, because its result depends on the
 * kernel. A missing program is not remembered: the operator may install it while the agent runs.
 */
export function createProbe(program: string, args: readonly string[], input?: string) {
  let result: Promise<boolean> | undefined;
  return async (): Promise<boolean> => {
    if (result === undefined && !isInstalled(program)) return false;
    result ??= runCommand(program, args, input).then(({ code }) => {
      // The dynamic loader exits with this code too, while a package's libraries are not unpacked yet.
      if (code === NOT_INSTALLED) result = undefined;
      return code === 0;
    });
    return result;
  };
}
