// Finds tap patterns that accept values which their author meant to exclude. Only literals inside the assertion are
// examined, not patterns that reach it through a variable.
import { type AnyNode, getLineInfo, parse } from 'acorn';

/** These assertions ignore extra keys and elements. */
const PARTIAL = new Set(['match', 'matchStrict', 'has', 'hasStrict', 'throws', 'rejects']);
/** These assertions accept any string that contains the pattern. */
const BY_SUBSTRING = new Set([
  'match',
  'matchStrict',
  'matchOnly',
  'matchOnlyStrict',
  'throws',
  'rejects',
]);

/** Two or more quoted words in a union type or a list. */
const ENUMERATION = /'[\w-]+'(?:\s*[|,]\s*'[\w-]+')+/g;

/** Maps each word of the enumerations in `sources` to a longer word of the same enumeration that contains it. */
export function findAmbiguousWords(sources: readonly string[]): Map<string, string> {
  const ambiguous = new Map<string, string>();
  for (const source of sources)
    for (const [enumeration] of source.replaceAll(/\/\*\*.*?\*\//gs, '').matchAll(ENUMERATION)) {
      const words = enumeration.match(/[\w-]{3,}/g) ?? [];
      for (const word of words) {
        // A plural beside its singular is a field name or a unit, not another state.
        const longer = words.find(
          (other) => other.includes(word) && other !== word && other !== `${word}s`,
        );
        if (longer !== undefined) ambiguous.set(word, longer);
      }
    }
  return ambiguous;
}

function walk(value: unknown, visit: (node: AnyNode) => void): void {
  if (typeof value !== 'object' || value === null) return;
  if ('type' in value) visit(value as AnyNode);
  for (const child of Object.values(value)) walk(child, visit);
}

/** Returns a pattern and all patterns nested in it. */
function subpatterns(node: AnyNode | null | undefined): AnyNode[] {
  switch (node?.type) {
    case 'ArrayExpression':
      return [node, ...node.elements.flatMap(subpatterns)];
    case 'ObjectExpression':
      return [node, ...node.properties.flatMap(subpatterns)];
    case 'Property':
      return subpatterns(node.value);
    case 'ConditionalExpression':
      return [node.consequent, node.alternate].flatMap(subpatterns);
    case 'CallExpression': {
      const isExact = node.callee.type === 'Identifier' && node.callee.name === 'exactly';
      return isExact ? subpatterns(node.arguments[0]).slice(1) : [];
    }
    case 'Literal':
      return [node];
    default:
      return [];
  }
}

function describeFlaw(
  node: AnyNode,
  assertion: string,
  ambiguous: ReadonlyMap<string, string>,
): string | undefined {
  if (node.type === 'Literal') {
    const word = node.regex?.pattern ?? String(node.value);
    const longer = BY_SUBSTRING.has(assertion) ? ambiguous.get(word) : undefined;
    return longer && `${node.raw} also matches '${longer}': write /^${word}$/`;
  }
  if (!PARTIAL.has(assertion)) return undefined;
  if (node.type === 'ArrayExpression' && node.elements.length === 0)
    return '[] matches any array: write exactly([]), or Array if that is intended';
  if (node.type === 'ObjectExpression' && node.properties.length === 0)
    return '{} matches any object: use t.strictSame, or write Object if that is intended';
  return undefined;
}

/** Returns `LINE:COLUMN: flaw` for each loose pattern in a JavaScript module. */
export function findLoosePatterns(
  source: string,
  ambiguous: ReadonlyMap<string, string>,
): string[] {
  const found: string[] = [];
  walk(parse(source, { ecmaVersion: 'latest', sourceType: 'module' }), (call) => {
    if (call.type !== 'CallExpression' || call.callee.type !== 'MemberExpression') return;
    const { property } = call.callee;
    if (property.type !== 'Identifier') return;
    for (const node of subpatterns(call.arguments[1])) {
      const flaw = describeFlaw(node, property.name, ambiguous);
      if (flaw === undefined) continue;
      const { line, column } = getLineInfo(source, node.start);
      found.push(`${line}:${column + 1}: ${flaw}`);
    }
  });
  return found;
}
