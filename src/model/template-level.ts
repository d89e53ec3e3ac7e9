/** Recognizes the templates that nodes below feature level 10 cannot expand. */
import { parseJson } from '../base/json.ts';
import type { ContainerSpec } from './service-model.ts';
import type { SecretSpec } from './swarm-model.ts';

export const TEMPLATES_LEVEL = 10;

const COMMENT_OR_FIELDS = /^(?:\/\*.*\*\/|(?:\.[A-Za-z_]\w*)+)$/s;
const LOOKUP = /^(?:index\s+(?:\.[A-Za-z_]\w*)+|secret|config|env)\s+/;

/** Older nodes know comments, fields, strings, and one lookup with a string. They read quoted strings as JSON. */
function isBasicAction(action: string): boolean {
  const body = action.replace(/^-\s/, '').replace(/\s-$/, '').trim();
  const literal = body.replace(LOOKUP, '');
  return (
    COMMENT_OR_FIELDS.test(body) ||
    /^`[^`]*`$/.test(literal) ||
    typeof parseJson(literal) === 'string'
  );
}

export function usesFullSyntax(source: string): boolean {
  for (let open = source.indexOf('{{'); open >= 0;) {
    const close = source.indexOf('}}', open + 2);
    if (close < 0 || !isBasicAction(source.slice(open + 2, close))) return true;
    open = source.indexOf('{{', close + 2);
  }
  return false;
}

/** Looks at the fields that `expandContainer` expands. */
export function containerUsesFullSyntax({
  env = [],
  mounts = [],
  hostname = '',
}: ContainerSpec): boolean {
  return [
    hostname,
    ...env.map((entry) => entry.replace(/^[^=]*/, '')),
    ...mounts.flatMap(({ source = '', target, volume }) => [
      source,
      target,
      ...Object.values(volume?.labels ?? {}),
      ...Object.values(volume?.driver?.options ?? {}),
    ]),
  ].some(usesFullSyntax);
}

/** A secret or config, with its content in base64. */
export interface StoredBlob {
  readonly spec: SecretSpec;
  readonly data: string;
}

/** The scheduler asks repeatedly, and rows are immutable. */
const blobVerdicts = new WeakMap<StoredBlob, boolean>();

export function blobUsesFullSyntax(blob: StoredBlob | undefined): boolean {
  if (blob?.spec.templating?.name !== 'golang') return false;
  const verdict =
    blobVerdicts.get(blob) ?? usesFullSyntax(Buffer.from(blob.data, 'base64').toString());
  blobVerdicts.set(blob, verdict);
  return verdict;
}
