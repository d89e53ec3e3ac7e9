import { accessSync, constants, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname } from 'node:path';
import { parseDurationMs } from '../base/duration.js';
import { chooseAddress } from './client/address.js';
import { AgentClient } from './client/agent-client.js';
import { usage } from './error.js';

export const SOCKET_FLAG = [
  '--socket <path>',
  'unix socket or URL of the agent (default: $SHOAL_SOCKET, $SHOAL_HOST, $DOCKER_HOST or /run/shoal/docker.sock)',
] as const;

/** The flags of a command that has `SOCKET_FLAG` and these switches. */
export type SocketFlags<Switch extends string = never> = { readonly socket?: string } & {
  readonly [Name in Switch]?: boolean;
};

/** Client of the agent selected by `--socket` or the environment. */
export function clientOf(
  flags: { readonly socket?: string | undefined },
  timeoutMs?: number,
): AgentClient {
  return new AgentClient(chooseAddress(flags.socket, process.env), timeoutMs);
}

/** commander's parser of repeatable options. */
export function collect(value: string, all: readonly string[] = []): readonly string[] {
  return [...all, value];
}

/** Turns the values of a repeatable `key=value` option into an object. */
export function mappingOf(values: readonly string[] | undefined): Record<string, string> {
  return Object.fromEntries(
    (values ?? []).map((one) => {
      const at = one.indexOf('=');
      return at < 0 ? [one, ''] : [one.slice(0, at), one.slice(at + 1)];
    }),
  );
}

export const LABEL_ADD_FLAG = [
  '--label-add <key=value>',
  'add or update a label; repeatable',
  collect,
] as const;
export const LABEL_RM_FLAG = ['--label-rm <key>', 'remove a label; repeatable', collect] as const;

/** Throws a usage error unless `limit` is valid for the API. */
export function checkLimit(limit: string): void {
  if (/^[1-9]\d{0,4}$/.test(limit) && Number(limit) <= 10_000) return;
  throw usage(`--limit must be a number from 1 to 10000, not '${limit}'`);
}

/** Throws a usage error unless `address` is an IPv4 or IPv6 literal. */
export function checkIp(address: string | undefined): void {
  if (address === undefined || isIP(address) !== 0) return;
  throw usage(`--ip must be an IPv4 or IPv6 address, not '${address}'`);
}

const LABEL_PATTERN = /^[a-zA-Z0-9_]([a-zA-Z0-9_.-]{0,251}[a-zA-Z0-9_])?$/;

/** Throws a usage error unless `name` is a valid DNS name. */
export function checkName(flag: string, name: string): void {
  if (LABEL_PATTERN.test(name)) return;
  throw usage(`${flag} must be a host name of letters, digits, '-', '_' and '.', not '${name}'`);
}

/** Throws a usage error unless a report can be written to `path`. */
export function checkWritable(path: string): void {
  try {
    const existing = statSync(path, { throwIfNoEntry: false });
    accessSync(existing ? path : `${dirname(path)}/`, constants.W_OK);
    if (/[^/]$/.test(path) && !existing?.isDirectory()) return;
  } catch {
    // The error below covers this case.
  }
  throw usage(`cannot write '${path}': name a file in a folder that exists and is writable`);
}

/** Returns the milliseconds of a duration such as `30s`. Throws a usage error unless it is between the two bounds. */
export function parseDurationFlag(flag: string, text: string, least: string, most: string): number {
  const [ms = -1, leastMs = 0, mostMs = 0] = [text, least, most].map(parseDurationMs);
  if (ms >= leastMs && ms <= mostMs) return Math.round(ms);
  throw usage(`${flag} must be a duration from ${least} to ${most}, not '${text}'`);
}
