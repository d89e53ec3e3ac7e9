import { readFile, stat, writeFile } from 'node:fs/promises';
import { NAME_SERVER_ADDRESS } from '../../model/resolv-conf.ts';

/** A task can write to its file. */
const FILE_BYTES_MAX = 65_536;

/**
 * Puts the resolver first in a running task's `resolv.conf`. The other servers stay, so names also resolve once it is
 * closed. Writes in place, because a mount follows the inode.
 */
export async function prependResolver(path: string): Promise<void> {
  if ((await stat(path)).size > FILE_BYTES_MAX) return;
  const [line, text] = [`nameserver ${NAME_SERVER_ADDRESS}`, await readFile(path, 'latin1')];
  if (!text.split('\n').includes(line))
    await writeFile(path, `${line}\n${text}`, { encoding: 'latin1', flag: 'r+' });
}
