/** Which bind mounts are relabelled for SELinux. Docker's service spec has no field for `:z` and `:Z`, so a label has them. */
import type { Syntax } from './label-values.ts';

export const RELABEL_LABEL = 'shoal.relabel';

/** `z`: all containers may use the files. `Z`: only the tasks of one service may. */
export type RelabelMode = 'z' | 'Z';

/** The modes by the targets of their mounts. */
export const RELABEL_LIST: Syntax<ReadonlyMap<string, RelabelMode>> = {
  wanted: 'targets of bind mounts such as /data:Z,/static:z',
  parse(text) {
    const entries = text.split(',').map((entry) => entry.trim());
    if (!entries.every((entry) => entry.startsWith('/') && /:[zZ]$/.test(entry))) return undefined;
    return new Map(entries.map((entry) => [entry.slice(0, -2), entry.slice(-1) as RelabelMode]));
  },
};

/** The host's services depend on the labels of everything in these trees. */
const SYSTEM_TREES =
  /^\/(?:bin|boot|dev|etc|lib|lib32|lib64|proc|run|sbin|sys|usr|var\/(?:run|lock|log\/(?:audit|journal)|lib\/(?:containerd|containers|docker|dpkg|rpm|selinux|shoal|systemd)))\//;
/** Users keep their own directories in these. Fedora CoreOS has most of them under /var. */
const SYSTEM_DIRECTORIES =
  /^(?:\/var)?\/(?:(?:home|home\/[^/]+|media|mnt|opt|root|roothome|srv|tmp)\/)?$|^\/var\/(?:cache|lib|log|mail|spool|usrlocal)\/$/;

/** Returns whether relabelling a path could break the host, or lock its users out. @param path Absolute and normalized. */
export function isSystemPath(path: string): boolean {
  const closed = path.endsWith('/') ? path : `${path}/`;
  return SYSTEM_TREES.test(closed) || SYSTEM_DIRECTORIES.test(closed) || closed.includes('/.ssh/');
}
