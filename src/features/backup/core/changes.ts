import type { Changes } from '../wire/manifest.ts';

export const describeChanges = ({ count, examples }: Changes) =>
  `${count === 1 ? '1 path' : `${count} paths`} changed while the backup was read in place, and may be incomplete in it: ${[...examples, ...(count > examples.length ? ['...'] : [])].join(', ')}`;
