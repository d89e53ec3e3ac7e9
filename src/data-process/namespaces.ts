import { attempt } from '../base/attempt.ts';
import { netnsIdentity } from '../dataplane/io/index.ts';

/** `device:inode` of the namespace that is at this path now. */
export function identifyNamespace(netns: string | undefined): string {
  return netnsIdentity(netns ?? '/proc/self/ns/net');
}

/** `undefined` if the namespace was deleted. */
export function currentIdentityOf(netns: string | undefined): string | undefined {
  return attempt(() => identifyNamespace(netns));
}
