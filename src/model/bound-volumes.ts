/** The local driver can bind a volume to a directory of the host: `driver_opts: {type: none, o: bind, device: DIR}`. */
import { cleanPath } from '../base/paths.ts';
import { isEverywhere } from './pins.ts';
import type { Labels } from './swarm-model.ts';

interface Driver {
  readonly name?: string | undefined;
  readonly options?: Labels | undefined;
}

/** Returns that directory, if it is writable and may hold data. */
export function findBoundDirectory({ name, options = {} }: Driver = {}): string | undefined {
  const { o = '', device = '' } = options;
  const flags = o.split(',');
  const isBound = flags.includes('bind') || flags.includes('rbind');
  if (!isBound || flags.includes('ro') || !device.startsWith('/')) return undefined;
  const path = cleanPath(device);
  return isEverywhere(path, name) ? undefined : path;
}
