import { BIND_WANTED, parseBindTo, parseRanges, RANGES_WANTED } from '../base/address-ranges.ts';
import { parseByteSize } from '../base/byte-size.ts';
import { parseDurationMs } from '../base/duration.ts';
import { listChoices } from '../base/list-some.ts';

export interface Syntax<Value> {
  /** Describes valid values, after `it must be`. */
  readonly wanted: string;
  /** All valid values, if they are a list of words. */
  readonly words?: readonly string[];
  /** Returns `undefined` for an invalid value. The text has been trimmed. */
  parse(text: string): Value | undefined;
  /** Says what is wrong with an invalid value, where `wanted` would leave the user to search a long list. */
  explain?(text: string): string | undefined;
  /** Says why a value may not mean what its author thinks. A new one is refused, and a stored one keeps its effect. */
  findAmbiguity?(text: string): string | undefined;
  /** Like `findAmbiguity`, but the valid value may well be intended, so its author only gets a warning. */
  findCaveat?(text: string): string | undefined;
}

export function oneOfSyntax<Word extends string>(...words: readonly Word[]): Syntax<Word> {
  return { wanted: listChoices(words), words, parse: (text) => words.find((one) => one === text) };
}

export function anyCase<Value>(syntax: Syntax<Value>): Syntax<Value> {
  return { ...syntax, parse: (text) => syntax.parse(text.toLowerCase()) };
}

/** The parsed value is in milliseconds. */
export function duration(wanted = 'a duration', min = 0, max = Infinity): Syntax<number> {
  return { wanted, parse: (text) => within(parseDurationMs(text), min, max) };
}

/** Up to six digits. */
export function countSyntax(wanted: string, min = 0, max = 999_999): Syntax<number> {
  return {
    wanted,
    parse: (text) => (/^\d{1,6}$/.test(text) ? within(Number(text), min, max) : undefined),
  };
}

/** Accepts numbers from 1, without leading zeros. */
export function positive(max: number, wanted = `a number from 1 to ${max}`): Syntax<number> {
  const { parse } = countSyntax(wanted, 1, max);
  return { wanted, parse: (text) => (text.startsWith('0') ? undefined : parse(text)) };
}

export function orWord<Value>(word: string, value: Value, syntax: Syntax<Value>): Syntax<Value> {
  return {
    wanted: `${word}, or ${syntax.wanted}`,
    parse: (text) => (text === word ? value : syntax.parse(text)),
  };
}

function within(value: number | undefined, min: number, max: number): number | undefined {
  return value !== undefined && value >= min && value <= max ? value : undefined;
}

export const TEXT: Syntax<string> = { wanted: 'any text', parse: (text) => text };
export const BOOLEAN: Syntax<boolean> = {
  wanted: 'true or false',
  parse: (text) => (/^(true|false)$/i.test(text) ? text.toLowerCase() === 'true' : undefined),
};
export const BYTE_SIZE: Syntax<number> = {
  wanted: 'a size such as 256m or 1g',
  // A tmpfs of size 0 has no limit.
  parse: (text) => within(parseByteSize(text), 1, Number.MAX_SAFE_INTEGER),
};
export const ADDRESS_RANGES = { wanted: RANGES_WANTED, parse: parseRanges };
export const LISTEN_ADDRESSES = { wanted: BIND_WANTED, parse: parseBindTo };
export const FLOW_COUNT = countSyntax('a number of flows from 1 to 999999', 1);

export const FLOW_RATE: Syntax<number> = {
  wanted: 'new flows per second as N/s, with N from 1 to 999999',
  parse: (text) => (text.endsWith('/s') ? FLOW_COUNT.parse(text.slice(0, -2)) : undefined),
};

/** The parsed value is a share from 0 to 1. */
export const PERCENTAGE: Syntax<number> = {
  wanted: 'a percentage',
  parse(text) {
    const percent = Number(/^(\d{1,3})%?$/.exec(text)?.[1]);
    return percent <= 100 ? percent / 100 : undefined;
  },
};

const WEIGHT_MAX = 1000;

/** The key is the task's slot number. A slot without a weight has 1. */
export const WEIGHTS: Syntax<ReadonlyMap<number, number>> = {
  wanted: `SLOT=WEIGHT, …, with weights from 1 to ${WEIGHT_MAX}`,
  parse(text) {
    const weights = new Map<number, number>();
    for (const part of text.split(',')) {
      const match = /^\s*(\d{1,6})\s*=\s*(\d{1,4})\s*$/.exec(part);
      const weight = Number(match?.[2]);
      if (match === null || weight < 1 || weight > WEIGHT_MAX) return undefined;
      weights.set(Number(match[1]), weight);
    }
    return weights;
  },
};

const PATH_CHARS_MAX = 1024;

export const HTTP_PATH: Syntax<string> = {
  wanted: 'a path that starts with /, such as /healthz',
  parse: (text) =>
    text.length <= PATH_CHARS_MAX && /^\/[\x21-\x7e]*$/.test(text) ? text : undefined,
};

const STATUS_RANGES_MAX = 16;

export const HTTP_STATUSES: Syntax<readonly (readonly [number, number])[]> = {
  wanted: 'status codes, such as 200,300-399',
  parse(text) {
    const ranges: (readonly [number, number])[] = [];
    for (const part of text.split(',')) {
      const match = /^\s*([1-5]\d\d)(?:-([1-5]\d\d))?\s*$/.exec(part);
      const [from, to] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
      if (match === null || from > to || ranges.length === STATUS_RANGES_MAX) return undefined;
      ranges.push([from, to]);
    }
    return ranges;
  },
};

export const PORT_NUMBERS: Syntax<readonly number[]> = {
  wanted: 'port numbers such as 80,3000',
  parse(text) {
    const ports = text.split(',').map((one) => positive(65_535).parse(one) ?? 0);
    return ports.includes(0) ? undefined : ports;
  },
};

export const NAMES: Syntax<readonly string[]> = {
  wanted: 'names such as backup,exporter',
  parse(text) {
    const names = text.split(',').map((one) => one.trim());
    return names.every((one) => /^[a-zA-Z0-9][\w.-]*$/.test(one)) ? names : undefined;
  },
};

export const IPV4_SUBNETS: Syntax<readonly string[]> = {
  wanted: 'IPv4 subnets such as 10.0.0.0/24,10.8.0.0/16',
  parse(text) {
    const subnets = text.split(',').map((one) => one.trim());
    const isValid = (one: string) =>
      /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?=\d)|(?=\/))){4}\/(3[0-2]|[12]?\d)$/.test(one);
    return subnets.every(isValid) ? subnets : undefined;
  },
};
