/** Finds the values that a listing has in another notation than plain decimal digits. */

/** A number as it was printed. It stands for any value within `tolerance` of `value`. */
interface Token {
  readonly text: string;
  readonly value: number;
  readonly tolerance: number;
}

/** Values have ten digits. A 32-bit float of that size is a multiple of 64 or 128, however many digits it prints. */
const FLOAT_STEP = 128;
const EXPONENT = 9;

const exact = (text: string, value: number): Token[] => [{ text, value, tolerance: 0 }];

/** Every pattern has a bounded length, or consumes its whole run of digits, so matching takes linear time. */
const NOTATIONS: readonly (readonly [RegExp, (match: RegExpExecArray) => Token[]])[] = [
  // Separators between groups of digits: 1,234,567,890 or 1,23,45,67,890.
  [
    /(?<!\d)\d(?:[,.'\u2019_ \u00a0\u202f]\d{2,3}){3,4}(?!\d)/g,
    ([text]) => exact(text, Number(text.replace(/\D/g, ''))),
  ],
  [
    /(?<![\d.])(\d)(?:[.,](\d{1,30}))?e\+?0{0,2}9(?!\d)/gi,
    ([text, whole, fraction = '']) => [
      {
        text,
        value: Number(`${whole}.${fraction}e${EXPONENT}`),
        tolerance:
          fraction.length < EXPONENT ? Math.max(FLOAT_STEP, 10 ** (EXPONENT - fraction.length)) : 0,
      },
    ],
  ],
  // Hexadecimal, and the digits in base64, as etcd and Consul print them in JSON.
  [/\b(?:0x)?0{0,8}([\da-f]{8})\b/gi, ([text, hex = '']) => exact(text, Number.parseInt(hex, 16))],
  [/\bM[A-Za-z\d]{13}==/g, ([text]) => exact(text, Number(atob(text)))],
  // Values without a separator.
  [
    /\d{20,}/g,
    ([text]) =>
      (text.match(/\d{10}/g) ?? []).flatMap((one) => exact(`${text.slice(0, 20)}…`, Number(one))),
  ],
];

export interface Reformatted {
  /** How many of the values the listing can account for. */
  readonly count: number;
  /** One of the values as it was printed. */
  readonly example: string;
}

/** @param values Those that the listing does not have as plain digits. */
export function findReformatted(
  listing: string,
  values: readonly number[],
): Reformatted | undefined {
  const tokens = NOTATIONS.flatMap(([pattern, parse]) =>
    Array.from(listing.matchAll(pattern)).flatMap(parse),
  );
  const exactTexts = new Map(
    tokens.flatMap(({ text, value, tolerance }) => (tolerance === 0 ? [[value, text]] : [])),
  );
  const found = values.flatMap((value) => exactTexts.get(value) ?? []);
  const others = values.filter((value) => !exactTexts.has(value)).sort((a, b) => a - b);
  // A rounded number can stand for only one value: the lowest one in its range that is not yet accounted for.
  const rounded = tokens.filter(({ tolerance }) => tolerance > 0).sort((a, b) => a.value - b.value);
  let next = 0;
  for (const { text, value, tolerance } of rounded) {
    while (Number(others[next]) < value - tolerance) next++;
    if (Number(others[next]) <= value + tolerance) {
      found.push(text);
      next++;
    }
  }
  return found[0] === undefined ? undefined : { count: found.length, example: found[0] };
}
