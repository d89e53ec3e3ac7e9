import { CAPABILITIES, canonicalCapability, isCapability } from '../../../model/capabilities.ts';

/** Docker's default set. */
const DEFAULTS = [
  'CHOWN',
  'DAC_OVERRIDE',
  'FSETID',
  'FOWNER',
  'MKNOD',
  'NET_RAW',
  'SETGID',
  'SETUID',
  'SETFCAP',
  'SETPCAP',
  'NET_BIND_SERVICE',
  'SYS_CHROOT',
  'KILL',
  'AUDIT_WRITE',
];

export const ALL_CAPABILITIES = (1n << BigInt(CAPABILITIES.length)) - 1n;

function bitOf(name: string): bigint | undefined {
  const at = CAPABILITIES.indexOf(canonicalCapability(name));
  return at < 0 ? undefined : 1n << BigInt(at);
}

const isAll = (name: string) => canonicalCapability(name) === 'ALL';

/**
 * The capabilities of a task by Docker's rules: names take precedence over `ALL`, in both lists.
 *
 * @returns A bit mask, or the first unknown name.
 */
export function capabilitiesOf(
  added: readonly string[],
  dropped: readonly string[],
): bigint | string {
  const unknown = [...added, ...dropped].find((name) => !isCapability(name));
  if (unknown !== undefined) return unknown;
  const bits = (names: readonly string[]) =>
    names.reduce((sum, name) => sum | (bitOf(name) ?? 0n), 0n);
  let base = bits(DEFAULTS);
  if (added.some(isAll)) base = ALL_CAPABILITIES;
  else if (dropped.some(isAll)) base = 0n;
  return (base | bits(added)) & ~bits(dropped);
}
