/** This file reads the users and password hashes of an htpasswd file. No fault quotes the file, which may hold a password. */

import { decodeText } from '../../../base/text-encoding.ts';

const ACCOUNTS_MAX = 256;
/** Caddy expands braces in a name. */
const USER = /^[^\p{C}:{}\\]{1,255}$/u;
/** Caddy verifies only bcrypt in all versions. `htpasswd` allows the costs 4 to 17. */
const BCRYPT = /^\$2[aby]\$(?:0[4-9]|1[0-7])\$[./A-Za-z\d]{53}$/;
const REMEDY = "write it with 'htpasswd -nB USER'";

/** `accounts` has `USER:HASH` in each line, and is empty if there is a fault. */
export function readHtpasswd(file: Buffer): { accounts: string; fault?: string } {
  const refuse = (fault: string) => ({ accounts: '', fault });
  const decoded = decodeText(file);
  if ('error' in decoded) return refuse(`the file is ${decoded.error}`);
  const accounts = new Map<string, string>();
  for (const [at, written] of decoded.text.split(/\r\n?|\n/).entries()) {
    const line = written.trim();
    if (line === '' || line.startsWith('#')) continue;
    // A Caddyfile has a space for the colon, and a compose file doubles each `$`.
    const [user = '', rest = ''] = line.split(line.includes(':') ? ':' : /\s+/);
    const hash = rest.trim().replaceAll('$$', '$');
    if (!USER.test(user)) return refuse(`line ${at + 1} has no valid user name: ${REMEDY}`);
    if (!BCRYPT.test(hash)) return refuse(`line ${at + 1} has no bcrypt hash: ${REMEDY}`);
    if (accounts.has(user)) return refuse(`line ${at + 1} repeats a user: remove one of the lines`);
    if (accounts.set(user, `${user}:${hash}`).size > ACCOUNTS_MAX)
      return refuse(
        `the file has more than ${ACCOUNTS_MAX} users: let the service ask for passwords`,
      );
  }
  if (accounts.size === 0) return refuse(`the file has no user: ${REMEDY}`);
  return { accounts: [...accounts.values()].join('\n') };
}
