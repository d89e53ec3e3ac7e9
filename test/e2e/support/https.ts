import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { until } from '../../support/until.ts';
import type { Netns } from './netns.ts';
import type { Teardown } from './process.ts';

const fixture = (name: string) => join(packageRoot(), 'test/fixtures', name);

/** The arguments are a name for the answers, the port, and the time before it listens. */
export const appArgv = (...args: (string | number)[]) => [
  ...[process.execPath, fixture('http-app.mjs')],
  ...args.map(String),
];

/** The fixture describes its arguments. */
export const grpcArgv = (...args: (string | number)[]) => [
  ...[process.execPath, fixture('grpc-app.mjs')],
  ...args.map(String),
];

/** `htpasswd -nB` writes such a line. The password is `secret`. */
export const ACCOUNT = 'ann:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a';

export interface Answer {
  /** It is 0 if no answer came. */
  readonly status: number;
  readonly location: string;
  readonly body: string;
  readonly app?: { name: string; url: string; headers: Record<string, string> };
}

/** Requests the URL from `address`, whatever name it has. */
export async function curl(
  from: Netns,
  address: string,
  url: string,
  ...flags: string[]
): Promise<Answer> {
  const { stdout } = await from.run([
    ...['curl', '-sg', '-m', '10', '--noproxy', '*', '--connect-to', `::${address}:`, ...flags],
    ...['-w', '\t%{http_code}\t%{redirect_url}', url],
  ]);
  const [body = '', status, location = ''] = stdout.split('\t');
  return {
    status: Number(status),
    location,
    body,
    app: body.startsWith('{') ? JSON.parse(body) : undefined,
  };
}

export interface Load {
  readonly addresses: readonly string[];
  readonly host: string;
  readonly socketHosts: readonly string[];
  /** A stopped load continues until it has reached these counts, or something has failed. */
  readonly countsMin?: Readonly<Record<string, number>>;
  /** The client trusts the roots in this PEM text. */
  readonly ca: string;
}

/** @returns Stops the load, and returns the counts of `https-load.mjs` with its failures apart. */
export async function startLoad(t: Teardown, from: Netns, load: Load) {
  const running = from.start(t, [
    process.execPath,
    fixture('https-load.mjs'),
    JSON.stringify(load),
  ]);
  await until('the load has begun', 30_000, () => {
    if (running.child.exitCode !== null) throw new Error(running.output());
    return running.output().includes('started');
  });
  return async () => {
    const { stdout } = await running.stop();
    const counts = JSON.parse(stdout.trim().split('\n').at(-1) ?? '') as Record<string, number>;
    return { counts, failures: Object.entries(counts).filter(([key]) => key.startsWith('failed')) };
  };
}
