/** Turns the manifest and the pool into a directory tree. This runs after the pause. */
import {
  chmodSync,
  closeSync,
  constants,
  lchownSync,
  linkSync,
  mkdirSync,
  openSync,
  symlinkSync,
} from 'node:fs';
import type { ContentPool } from './content-pool.ts';
import type { Entry, Inode } from './scanner.ts';
import { changeDirectory, makeNode, O_PATH, setTimes, toBytes, writeXattrs } from './sys.ts';

const isRegular = ({ mode }: Inode) => (mode & constants.S_IFMT) === constants.S_IFREG;

/** The owner comes first, because chown(2) clears setuid bits and capabilities. */
function applyMetadata({ name, inode }: Entry): void {
  lchownSync(toBytes(name), inode.uid, inode.gid);
  writeXattrs(name, inode.xattrs);
  if (inode.linkTarget === undefined) chmodSync(toBytes(name), inode.mode & 0o7777);
  setTimes(name, inode.mtimeNs);
}

function createSpecialFile({ key, linkTarget, mode, rdev }: Inode, pool: ContentPool): void {
  // A deleted regular file may have had the same inode number.
  pool.remove(key);
  if (linkTarget !== undefined) symlinkSync(toBytes(linkTarget), pool.pathOf(key));
  else makeNode(Buffer.from(pool.pathOf(key)).toString('latin1'), mode, rdev);
}

export function buildTree(root: string, entries: readonly Entry[], pool: ContentPool) {
  const linked = new Set<string>();
  const totals = { files: 0, bytes: 0 };
  const link = ({ name, inode }: Entry) => {
    if (!linked.has(inode.key)) {
      if (isRegular(inode)) totals.bytes += inode.size;
      else createSpecialFile(inode, pool);
    }
    linked.add(inode.key);
    linkSync(pool.pathOf(inode.key), toBytes(name));
    totals.files++;
  };
  const build = (path: Buffer, children: readonly Entry[]) => {
    mkdirSync(path, 0o700);
    const fd = openSync(path, O_PATH);
    changeDirectory(fd);
    for (const entry of children) {
      pool.requireSpace();
      if (entry.children === undefined) link(entry);
      else {
        build(toBytes(entry.name), entry.children);
        changeDirectory(fd);
      }
      applyMetadata(entry);
    }
    closeSync(fd);
  };
  build(Buffer.from(root), entries);
  // Restores the link counts.
  for (const key of linked) pool.remove(key);
  return totals;
}
