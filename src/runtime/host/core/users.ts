import { checkMapped, type UserNamespace } from './user-namespace.ts';

const ID_MAX = 0xffff_fffe;

const rows = (text: string) =>
  text
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => line.split(':'));

function idOf(text: string): number | undefined {
  if (!/^\d+$/.test(text)) return undefined;
  const id = Number(text);
  return id <= ID_MAX ? id : undefined;
}

/**
 * Resolves `user` or `user:group`, each a name or a number, like Docker: a user without a group gets all groups of its
 * name, and numbers need not exist.
 *
 * @param user Empty: root.
 * @param passwd Contents of `/etc/passwd`.
 * @param group Contents of `/etc/group`.
 * @returns The identity, or an error message.
 */
export function resolveUser(
  user: string,
  extraGroups: readonly string[],
  passwd: string,
  group: string,
  namespace?: UserNamespace,
) {
  const [userPart = '', groupPart] = user.split(':');
  const name = userPart === '' ? '0' : userPart;
  const users = rows(passwd);
  const groups = rows(group);
  const row = users.find(([n]) => n === name) ?? users.find(([, , id]) => id === name);
  const uid = idOf(row?.[2] ?? name);
  if (uid === undefined) return `unable to find user ${name}: no matching entries in passwd file`;

  const gidOf = (text: string) => idOf(groups.find(([n]) => n === text)?.[2] ?? text);
  const gid =
    groupPart === undefined || groupPart === '' ? (idOf(row?.[3] ?? '') ?? 0) : gidOf(groupPart);
  if (gid === undefined) {
    return `unable to find group ${groupPart}: no matching entries in group file`;
  }
  const login = row?.[0];
  const canSetGroups = namespace?.canSetGroups ?? true;
  const further =
    canSetGroups && groupPart === undefined && login !== undefined
      ? groups.filter(([, , , members = '']) => members.split(',').includes(login))
      : [];
  const ids = new Set(further.map(([, , id = '']) => idOf(id)).filter((id) => id !== undefined));
  for (const extra of extraGroups) {
    const id = gidOf(extra);
    if (id === undefined) return `unable to find group ${extra}: no matching entries in group file`;
    if (canSetGroups || id !== gid) ids.add(id);
  }
  return (
    checkMapped(namespace, uid, [gid, ...ids]) ?? {
      uid,
      gid,
      groups: [...ids],
      home: row?.[5] || '/',
    }
  );
}
