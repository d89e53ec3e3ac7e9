const OPERATORS: Readonly<Record<string, (value: number, limit: number) => boolean>> = {
  '>=': (value, limit) => value >= limit,
  '<=': (value, limit) => value <= limit,
  '>': (value, limit) => value > limit,
  '<': (value, limit) => value < limit,
  '=': (value, limit) => value === limit,
  '==': (value, limit) => value === limit,
  within: (value, limit) => value <= limit,
};

/**
 * Splits an assertion of a benchmark or game day, such as `tcp1>=5Gbit` or `healed within 3s`; `undefined` if it has
 * another form. The caller knows the metrics, and so the unit of the quantity.
 */
export function parseComparison(text: string) {
  const [, name = '', operator = '', quantity = ''] =
    /^([\w.-]+)\s*([<>=]+|\swithin)\s*([^\s<>=].*)?$/.exec(text.trim()) ?? [];
  const compare = OPERATORS[operator.trim()];
  return compare && { name, compare, quantity };
}
