/** Reads ssh public keys in OpenSSH's format or PuTTY's (RFC 4716). Errors never quote the file, which may be a private key. */

export interface SshPublicKey {
  readonly type: string;
  readonly base64: string;
}

const KEYS_MAX = 32;
/** An RSA key of 16,384 bits, OpenSSH's largest, has about 2,800. */
const KEY_CHARS_MAX = 8192;
const KEY_TYPE = /^(?:ssh|ecdsa|sk)-[\w.@-]+$/;
/** Every encoded key starts with the length of its type, whose first three bytes are zero. */
const KEY_START = 'AAAA';

/**
 * Skips comments and surrounding text, and joins keys that a mail program has wrapped.
 *
 * @throws Error with the cause and the remedy.
 */
export function parseSshPublicKeys(text: string): SshPublicKey[] {
  if (/PRIVATE KEY ?----|^PuTTY-User-Key-File/m.test(text))
    throw new Error('this is a private key: give the public one, such as id_ed25519.pub');
  const lines = text.split(/\r\n?|\n/).map((line) => line.trim());
  const keys: SshPublicKey[] = [];
  for (let at = 0; at < lines.length; at++) {
    const words = lines[at]?.split(/\s+/) ?? [];
    const [first = '', second] = words;
    const hasType = KEY_TYPE.test(first);
    // In RFC 4716, and if the line was wrapped after the type, the key starts its own line.
    const start = hasType ? second : first;
    if (start?.startsWith(KEY_START)) {
      const found = joinKey(start, lines, at);
      if (found === undefined || (hasType && found.key.type !== first))
        throw new Error(`the key in line ${at + 1} is incomplete or corrupt: copy it again`);
      if (keys.push(found.key) > KEYS_MAX) throw new Error(`it has more than ${KEYS_MAX} keys`);
      at = found.lastLine;
    } else if (!first.startsWith('#') && words.some((word) => word.startsWith(KEY_START)))
      throw new Error(`line ${at + 1} has options or other text before the key: remove them`);
  }
  if (keys.length === 0) throw new Error('give a file such as id_ed25519.pub');
  return [...new Map(keys.map((key) => [key.base64, key])).values()];
}

/** Appends the first word of each following line until the key is complete. */
function joinKey(
  start: string,
  lines: readonly string[],
  firstLine: number,
): { key: SshPublicKey; lastLine: number } | undefined {
  let base64 = '';
  let part = start;
  for (
    let at = firstLine;
    /^[A-Za-z\d+/]+={0,2}$/.test(part) && base64.length < KEY_CHARS_MAX;
    at++
  ) {
    base64 += part;
    const key = decodeKey(Buffer.from(base64, 'base64'));
    if (key !== undefined) return { key, lastLine: at };
    part = lines[at + 1]?.split(/\s/, 1)[0] ?? '';
  }
  return undefined;
}

/** A key is a sequence of length-prefixed fields, of which the first is its type (RFC 4253, section 6.6). */
function decodeKey(bytes: Buffer): SshPublicKey | undefined {
  const ends: number[] = [];
  for (let end = 0; end + 4 <= bytes.length; ends.push(end)) end += 4 + bytes.readUInt32BE(end);
  const type = bytes.toString('latin1', 4, ends[0]);
  // A security key adds the name of its application.
  const fieldsMin = (/rsa|dss|ecdsa/.test(type) ? 3 : 2) + Number(type.startsWith('sk-'));
  const isComplete = ends.at(-1) === bytes.length && ends.length >= fieldsMin;
  return isComplete && KEY_TYPE.test(type) ? { type, base64: bytes.toString('base64') } : undefined;
}
