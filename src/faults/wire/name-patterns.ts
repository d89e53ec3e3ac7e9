/** Parses the names that a DNS fault is limited to. */
import { invalidFault } from './invalid.ts';
import { DNS_NAMES_MAX, namePatternSchema } from './messages.ts';

/**
 * Returns the patterns in lower case and without a trailing dot, or `undefined` for all names.
 *
 * @throws SwarmError SWARM_INVALID
 */
export function parseNamePatterns(
  written: string | readonly string[] | undefined,
): string[] | undefined {
  if (written === undefined) return undefined;
  const texts = [written].flat().flatMap((one) => one.split(','));
  if (texts.length === 0 || texts.length > DNS_NAMES_MAX)
    throw invalidFault(
      `'names' needs 1 to ${DNS_NAMES_MAX} names: use a wildcard such as *.example.com, or omit 'names' for all`,
    );
  const limited = texts.filter((text) => text.trim() !== '*').map(parsePattern);
  return limited.length < texts.length ? undefined : [...new Set(limited)];
}

function parsePattern(text: string): string {
  const pattern = text.trim().toLowerCase().replace(/\.$/, '');
  if (namePatternSchema.safeParse(pattern).success) return pattern;
  throw invalidFault(
    `'${text.trim().slice(0, 80)}' is not a DNS name in ASCII: write for example db, api.example.com or *.example.com`,
  );
}
