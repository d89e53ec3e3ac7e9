import type { Syntax } from '../label-values.ts';

export const SHELL_COMMAND: Syntax<string> = {
  wanted: 'a shell command of at most 4096 characters',
  parse: (text) => (text !== '' && text.length <= 4096 && !text.includes('\0') ? text : undefined),
};

export const MOUNT_TARGETS: Syntax<readonly string[]> = {
  wanted: 'mount targets separated by commas, such as /cache, or / for all mounts',
  parse(text) {
    const targets = text.split(',').map((target) => target.trim());
    return targets.length <= 64 && targets.every((one) => one.startsWith('/'))
      ? targets
      : undefined;
  },
};
