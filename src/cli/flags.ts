import { isIP } from 'node:net';
import type { Command } from 'commander';
import { parseDurationMs } from '../base/duration.ts';
import { splitPair } from '../base/split-pair.ts';
import { chooseAddress } from './client/address.ts';
import { type AgentClient, CommandClient } from './client/agent-client.ts';
import { usage } from './error.ts';

export const REGISTRY_AUTH_FLAG = [
  '--with-registry-auth',
  "send the credentials of 'docker login' to the nodes",
] as const;

/** The flags of a command that has `--socket`, these switches, and these flags with a value. */
export type SocketFlags<Switch extends string = never, Text extends string = never> = Readonly<
  Partial<Record<Switch, boolean> & Record<Text | 'socket', string>>
>;

/** Client of the agent selected by `--socket` or the environment. */
export function createAgentClient(
  flags: { readonly socket?: string | undefined },
  timeoutMs?: number,
): AgentClient {
  return new CommandClient(chooseAddress(flags.socket, process.env), timeoutMs);
}

/** commander's parser of repeatable options. */
export function collect(value: string, all: readonly string[] = []): readonly string[] {
  return [...all, value];
}

/** The arguments of commander's `option`. */
type Flag = readonly [flags: string, description: string, more?: typeof collect | string];

export const repeatable = <Flags extends string>(flags: Flags, description: string) =>
  [flags, `${description}; repeatable`, collect] as const;

/** A flag that takes one value is refused if it has two. */
export function addOptions<One extends Command>(command: One, table: readonly Flag[]): One {
  for (const [flags, description, more] of table)
    if (typeof more === 'function') command.option(flags, description, more);
    else if (more === undefined && flags.endsWith('>'))
      command.option(flags, description, (value: string, earlier?: string) => {
        uniqueEntries(
          [earlier ?? value, value].map((one) => [/--\S+/.exec(flags)?.[0] ?? '', one]),
        );
        return value;
      });
    else command.option(flags, description, more);
  return command;
}

/** The key under which commander stores a flag: `dnsSearch` for `--dns-search <domain>`, `trunc` for `--no-trunc`. */
type KeyOf<Text> = Text extends `${infer Names} <${string}`
  ? KeyOf<Names>
  : Text extends `${string}--${infer Long}`
    ? KeyOf<Long extends `no-${infer Name}` ? Name : Long>
    : Text extends `${infer Word}-${infer Rest}`
      ? KeyOf<`${Word}${Capitalize<Rest>}`>
      : Text & string;

/** The reverse of `KeyOf`. */
export const flagOfKey = (key: string) => `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`;

/** What an action gets for a table of flags, and for `--socket`. Only a flag with a default is always set. */
export type FlagValues<Table extends readonly Flag[]> = SocketFlags & {
  readonly [One in Table[number] as KeyOf<One[0]>]?: One extends ReturnType<typeof repeatable>
    ? readonly string[]
    : One[0] extends `${string}>`
      ? string
      : boolean;
} & Readonly<Record<KeyOf<Extract<Table[number], readonly [string, string, string]>[0]>, string>>;

/** Throws a usage error if a key has two values, because one of them would have no effect. */
export function uniqueEntries(
  entries: Iterable<readonly [string, string]>,
): Record<string, string> {
  const values = new Map<string, string>();
  for (const [key, value] of entries) {
    const first = values.getOrInsert(key, value);
    if (first !== value)
      throw usage(
        `${key} is given twice, as '${first}' and '${value}': give it once${key.startsWith('--') ? '' : '; a list has commas between its items'}`,
      );
  }
  return Object.fromEntries(values);
}

export function mappingOf(values: readonly string[] | undefined): Record<string, string> {
  return uniqueEntries((values ?? []).map((one) => splitPair(one, '')));
}

export const LABEL_ADD_FLAG = repeatable('--label-add <key=value>', 'add or update a label');
export const LABEL_RM_FLAG = repeatable('--label-rm <key>', 'remove a label');

export function labelsAfter(
  before: object | undefined,
  add: readonly string[] | undefined,
  remove: readonly string[] | undefined,
): Record<string, string> {
  const kept = Object.entries(before ?? {}).filter(([key]) => !remove?.includes(key));
  return { ...Object.fromEntries(kept), ...mappingOf(add) };
}

export function checkLimit(limit: string): void {
  if (/^[1-9]\d{0,4}$/.test(limit) && Number(limit) <= 10_000) return;
  throw usage(`--limit must be a number from 1 to 10000, not '${limit}'`);
}

export function checkIp(address: string | undefined): void {
  if (address === undefined || isIP(address) !== 0) return;
  throw usage(`--ip must be an IPv4 or IPv6 address, not '${address}'`);
}

const LABEL_PATTERN = /^[a-zA-Z0-9_]([a-zA-Z0-9_.-]{0,251}[a-zA-Z0-9_])?$/;

export function checkName(flag: string, name: string): void {
  if (LABEL_PATTERN.test(name)) return;
  throw usage(`${flag} must be a host name of letters, digits, '-', '_' and '.', not '${name}'`);
}

/** Returns the milliseconds of a duration such as `30s`. Throws a usage error unless it is between the two bounds. */
export function parseDurationFlag(flag: string, text: string, least: string, most: string): number {
  const [ms = -1, leastMs = 0, mostMs = 0] = [text, least, most].map(parseDurationMs);
  if (ms >= leastMs && ms <= mostMs) return Math.round(ms);
  throw usage(`${flag} must be a duration from ${least} to ${most}, not '${text}'`);
}

/** Returns milliseconds. A plain number counts seconds, as in `docker compose up --wait-timeout`. */
export function parseWaitTimeout(text: string): number {
  if (/^\d{1,6}$/.test(text) && Number(text) > 0) return Number(text) * 1000;
  return parseDurationFlag('--wait-timeout', text, '1s', '300h');
}

/** Returns the whole days in `30`, `30d` or `720h`. */
export function parseDaysFlag(text: string): number {
  const ms = parseDurationMs(text);
  const days = ms === undefined ? Number(text.replace(/d$/, '')) : ms / 86_400_000;
  if (Number.isInteger(days) && days >= 1) return days;
  throw usage(`--days must be a whole number of days, such as 30, 30d or 720h, not '${text}'`);
}

/** Throws a usage error unless `text` is a whole number of at most so many digits. */
export function parseNumberFlag(flag: string, text: string, digitsMax: number): number {
  if (/^\d+$/.test(text) && text.length <= digitsMax) return Number(text);
  throw usage(`${flag} must be a number, not '${text}'`);
}
