/** Parses the keys `load` and `writes`. */
import { METHODS, validateHeaderName, validateHeaderValue } from 'node:http';
import { compileExtractor } from '../base/pattern.ts';
import { printable } from '../base/printable.ts';
import { specError, usage } from '../cli/error.ts';
import { durationAt, parseCommand, placeholdersIn } from './commands/spec.ts';
import type { Rejection } from './core/command-outcome.ts';
import { at, type ScenarioKeys } from './schema.ts';

const REQUEST_TIMEOUT_MS_MAX = 10_000;
const DEFAULT_TIMEOUT = '2s';
const DEFAULT_RATE = { http: 50, command: 5, read: 1 };
const READ_RATE_MIN = 0.01;
/** Redis Sentinel, for example, takes about 10 s to demote a deposed primary. */
const DEFAULT_SETTLE = '15s';
/** The default of the read's `within`. It grows with `settle`, so that replicas still have time to catch up. */
const READ_WITHIN_MS = { min: 30_000, beyondSettle: 15_000 };
const HTTP_KEYS = ['url', 'service', 'via', 'method', 'headers', 'body'] as const;
/** This variable is replaced in a step with `each`, and in the load's URL. */
export const NODE_VARIABLE = '{node}';

export type LoadSpec = ReturnType<typeof parseLoad>;
export type WritesSpec = ReturnType<typeof parseWrites>;

export function parseLoad(
  declared: ScenarioKeys['load'],
  flags: { url?: string; service?: string },
) {
  const { url = declared.url, service = declared.service } = flags;
  const keys = { ...declared, url, service };
  const { run, via = '@all', headers = {}, body } = keys;
  const foreign = run === undefined ? (['in', 'network-of'] as const) : HTTP_KEYS;
  const misplaced = foreign.find((key) => keys[key] !== undefined);
  if (misplaced !== undefined)
    throw specError(
      `load.${misplaced}`,
      run === undefined
        ? "needs 'run', because it applies only to a command: add 'run', or remove this key"
        : "applies only to HTTP requests, but 'run' makes the load a command: remove this key or 'run'",
    );
  if (url !== undefined) at(flags.url ? '--url' : 'load.url', () => checkUrl(url));
  const timeoutMs = durationAt('load', 'timeout', keys.timeout ?? DEFAULT_TIMEOUT, 1);
  if (timeoutMs > REQUEST_TIMEOUT_MS_MAX) throw specError('load.timeout', 'must be at most 10s');
  const method = keys.method?.toUpperCase() ?? (body === undefined ? 'GET' : 'POST');
  if (!METHODS.includes(method) || method === 'CONNECT')
    throw specError('load.method', 'must be an HTTP method such as GET, POST or PUT');
  for (const [name, value] of Object.entries(headers)) checkHeader(name, value);
  const command =
    run === undefined ? undefined : parseCommand({ ...keys, run }, 'load', DEFAULT_TIMEOUT);
  const rate = keys.rate ?? DEFAULT_RATE[command ? 'command' : 'http'];
  return { url, service, via, method, headers, body, command, rate, timeoutMs };
}

export function parseWrites(keys: NonNullable<ScenarioKeys['writes']>) {
  const command = parseCommand(keys, 'writes', DEFAULT_TIMEOUT);
  if (!placeholdersIn(command.text).includes('value'))
    throw specError('writes.run', 'must contain {value}, the unique number to store');
  const read = parseCommand(keys.read, 'writes.read', '10s');
  const { rate: readRate = DEFAULT_RATE.read, settle = DEFAULT_SETTLE, within } = keys.read;
  if (readRate > 0 && readRate < READ_RATE_MIN)
    throw specError(
      'writes.read.rate',
      `must be at least ${READ_RATE_MIN}, or 0 to read only at the end`,
    );
  const settleMs = durationAt('writes.read', 'settle', settle);
  const readWithinMs =
    within === undefined
      ? Math.max(READ_WITHIN_MS.min, settleMs + READ_WITHIN_MS.beyondSettle)
      : durationAt('writes.read', 'within', within, 1);
  if (keys.read.settle !== undefined && (readRate === 0 || settleMs > readWithinMs))
    throw specError(
      'writes.read.settle',
      "reading would end before this time: raise the read's 'within', and keep its 'rate' above 0",
    );
  return {
    command,
    rate: keys.rate ?? DEFAULT_RATE.command,
    timeoutMs: command.timeoutMs,
    rejected: keys.rejected === undefined ? undefined : parseRejection(keys.rejected),
    read: read.place === 'host' ? { ...read, place: command.place, target: command.target } : read,
    readRate,
    readWithinMs,
    settleMs,
  };
}

function parseRejection(given: string | readonly string[]): Rejection {
  if (typeof given === 'string' && !/^-?[\d,\s]*$/.test(given)) {
    if (compileExtractor(given) !== undefined) return given;
    throw specError(
      'writes.rejected',
      "must be a valid regular expression: escape a literal '(' or '[', write [Aa] instead of the flag (?i), and use no lookarounds or backreferences",
    );
  }
  const codes = [given]
    .flat()
    .flatMap((one) => one.split(','))
    .map(Number);
  if (codes.every((code) => Number.isInteger(code) && code >= 1 && code <= 255)) return codes;
  throw specError(
    'writes.rejected',
    "an exit code must be from 1 to 255: to match the output instead, write one pattern, such as 'READONLY|status 409'",
  );
}

function checkHeader(name: string, value: string): void {
  try {
    validateHeaderName(name);
    validateHeaderValue(name, value);
  } catch {
    throw specError(
      'load.headers',
      `'${printable(name)}' has a character that HTTP does not allow`,
    );
  }
  if (/^(?:content-length|transfer-encoding|trailer)$/i.test(name))
    throw specError('load.headers', `'${name}' is derived from the body: omit it`);
}

function checkUrl(url: string): void {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url.replaceAll(NODE_VARIABLE, '[::1]')))
    throw usage(`'${url}' is not an HTTP URL: write for example http://${NODE_VARIABLE}:8080/`);
}
