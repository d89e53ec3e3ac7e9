import { printable } from '../../base/printable.ts';
import { SwarmError } from '../../model/swarm-error.ts';

export const invalidFault = (message: string) =>
  new SwarmError({ code: 'SWARM_INVALID' }, printable(message));
