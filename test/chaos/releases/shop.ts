/** A developer deploys versions of the README's site under load. The checkers see only answers and what commands print. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { type Finished, must, start, type Teardown } from '../../e2e/support/process.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { until } from '../../support/until.ts';
import type { CaseResult } from '../cases.ts';

export const SHOP_HOST = 'shop.example.org';
const PATH = '/cart/';
const WAIT_MS = 180_000;
/** Each version meets a site that has had clients for this long. */
const LEAD_MS = 2_000;

export interface Pace {
  readonly perSecond: number;
  readonly slowStartSeconds: number;
  /** The image listens on this port instead of 80, and only its `EXPOSE` says so. */
  readonly exposedPort?: number;
  /** The version that never listens gets this limit in a label. */
  readonly readyTimeout?: string;
  /** The file gets this monitor period while a good or a bad version is tried. */
  readonly monitor?: { readonly good: string; readonly bad: string };
  /** A version that answers 500 may fail requests for this long. Without a limit, only its rollback is checked. */
  readonly failingMsMax?: number;
}

interface Version {
  readonly script: string;
  /** The output of the failed deployment has all these. A version without them must be deployed. */
  readonly causes?: readonly RegExp[];
  /** The default is that no request is lost. */
  readonly loses?: 'those in flight' | 'for a while';
  readonly label?: string | undefined;
}

/** This many requests may be in a task at the moment of its crash. */
const IN_FLIGHT_MAX = 5;
const SERVE = 'exec httpd -f -p $PORT -h /www';
/** busybox runs this script for a folder without a page. */
const FAILING_CGI = "#!/bin/sh\nprintf 'Status: 500 Broken\\r\\n\\r\\n'\n";
const failAt = (...paths: string[]) =>
  `cd /www; rm ${paths.map((path) => `.${path}index.html`).join(' ')}; ${SERVE}`;

const listVersions = ({ slowStartSeconds, readyTimeout }: Pace) =>
  ({
    crash: { script: 'echo no database; exit 2', causes: [/exit \(2\)/, /no database/] },
    'late-crash': {
      script: 'httpd -p $PORT -h /www; sleep 3; echo lost the database; exit 3',
      causes: [/exit \(3\)/, /lost the database/],
      loses: 'those in flight',
    },
    deaf: {
      script: 'exec sleep 9999',
      causes: [/not ready after \d+ s/],
      label: readyTimeout && `shoal.ready-timeout: ${readyTimeout}`,
    },
    slow: { script: `sleep ${slowStartSeconds}; ${SERVE}` },
    errors: {
      script: failAt(PATH),
      causes: [/\d+% of the requests were answered with 5xx/],
      loses: 'for a while',
    },
    'only-errors': { script: failAt('/', PATH), causes: [/not ready after .*\b500\b/] },
  }) satisfies Record<string, Version>;

export type VersionName = keyof ReturnType<typeof listVersions>;

export interface ShopPlace {
  /** This folder has the source, and `shoal` runs there. */
  readonly folder: string;
  readonly addresses: readonly string[];
  /** Clients trust the root in this file. */
  readonly rootFile: string;
  shoal(...args: string[]): Promise<Finished>;
  /** Returns the command line that runs a command on the clients' host. */
  atClient(command: readonly string[]): readonly string[];
}

interface LoadReport {
  readonly sent: number;
  readonly failures: readonly { readonly atMs: number; readonly what: string }[];
}

function readReadmeFile(): string {
  const readme = readFileSync(join(packageRoot(), 'README.md'), 'utf8');
  const file = readme
    .split('```yaml\n')
    .find((block) => block.startsWith('services:'))
    ?.split('```')[0];
  if (!file?.includes(`replicas: 3, labels: {shoal.http.host: ${SHOP_HOST}`))
    throw new Error('the README has no compose file for the shop');
  return file;
}

export class Shop {
  readonly #owner: Teardown;
  readonly #place: ShopPlace;
  readonly #pace: Pace;
  #replicas = 3;
  /** Clients should get the page of this version. */
  #served = '';

  constructor(owner: Teardown, place: ShopPlace, pace: Pace) {
    this.#owner = owner;
    this.#place = place;
    this.#pace = pace;
  }

  /** Deploys a version that works. Its page is its name. @throws Error if that fails. */
  async deployGood(name: string, replicas = 3): Promise<void> {
    this.#replicas = replicas;
    const { code, stdout, stderr } = await this.#deploy(name, { script: SERVE });
    if (code !== 0) throw new Error(`version ${name}: exit ${code}: ${stdout}${stderr}`);
    this.#served = name;
  }

  /** Returns the page that each node serves. */
  fetchPages(): Promise<string[]> {
    const { addresses, rootFile, atClient } = this.#place;
    const flags = ['-sS', '-m', '20', '--noproxy', '*', '--cacert', rootFile];
    return Promise.all(
      addresses.map((address) =>
        must(
          atClient([
            'curl',
            ...flags,
            '--resolve',
            `${SHOP_HOST}:443:${address}`,
            `https://${SHOP_HOST}${PATH}`,
          ]),
        ),
      ),
    );
  }

  async tryVersion(name: VersionName): Promise<CaseResult> {
    const version: Version = listVersions(this.#pace)[name];
    const { causes, loses } = version;
    const monitor = this.#pace.monitor?.[causes ? 'bad' : 'good'];
    const { result, load } = await this.#underLoad(async () => {
      const startMs = performance.now();
      const { code, stdout, stderr } = await this.#deploy(name, version, monitor);
      const seconds = Math.round((performance.now() - startMs) / 1000);
      return { code, output: stdout + stderr, seconds, state: await this.#untilAtRest() };
    });
    const { code, output, seconds, state } = result;
    if (causes === undefined) this.#served = name;
    const pages = await this.fetchPages();
    const times = load.failures.map(({ atMs }) => atMs).sort((a, b) => a - b);
    const failingMs = (times.at(-1) ?? 0) - (times[0] ?? 0);
    const isLossAllowed =
      loses === 'for a while'
        ? failingMs < (this.#pace.failingMsMax ?? Infinity)
        : times.length <= (loses ? IN_FLIGHT_MAX : 0);
    const faults = [
      !isLossAllowed && `too many failed: ${[...new Set(load.failures.map(({ what }) => what))]}`,
      (code === 0) !== (causes === undefined) && 'wrong exit code',
      causes?.some((cause) => !cause.test(output)) && 'the cause is not printed',
      state !== (causes ? 'rollback_completed' : 'completed') && 'wrong state',
      pages.some((page) => page !== this.#served) && `the pages are ${pages}`,
    ].filter((fault) => typeof fault === 'string');
    const span = times.length > 0 ? `, from ${times[0]} ms on for ${failingMs} ms` : '';
    const text = `exit ${code} after ${seconds} s, ${state}; ${times.length} of ${load.sent} requests failed${span}`;
    return {
      name: `${name}, ${this.#replicas} ${this.#replicas === 1 ? 'replica' : 'replicas'}`,
      isGood: faults.length === 0,
      text: faults.length === 0 ? text : `${text}; ${faults.join('; ')}\n${output}`,
      output,
    };
  }

  #deploy(page: string, { script, label }: Version, monitor?: string): Promise<Finished> {
    const { folder, shoal } = this.#place;
    const write = (name: string, text: string) => writeFileSync(join(folder, name), text);
    for (const path of [PATH, 'cgi-bin']) mkdirSync(join(folder, 'www', path), { recursive: true });
    writeFileSync(join(folder, 'www/cgi-bin/index.cgi'), FAILING_CGI, { mode: 0o755 });
    for (const path of ['/', PATH]) write(join('www', path, 'index.html'), page);
    const { exposedPort } = this.#pace;
    const command = JSON.stringify(['sh', '-c', script.replace('$PORT', `${exposedPort ?? 80}`)]);
    const head = `FROM ${TEST_IMAGE}\nSTOPSIGNAL SIGKILL\n${exposedPort ? `EXPOSE ${exposedPort}\n` : ''}`;
    write('Dockerfile', `${head}COPY www /www\nCMD ${command}\n`);
    const update = monitor ? `, update_config: {monitor: ${monitor}}` : '';
    const file = readReadmeFile().replace('replicas: 3', `replicas: ${this.#replicas}${update}`);
    write('compose.yml', label ? file.replace('labels: {', `labels: {${label}, `) : file);
    return shoal('stack', 'deploy', '--wait', 'shop');
  }

  /** Returns the state of the update when it has ended, and only the replicas run. */
  #untilAtRest(): Promise<string> {
    const ask = async (...args: string[]) =>
      (await this.#place.shoal('service', ...args, 'shop_web')).stdout.trim();
    return until('the update has ended', WAIT_MS, async () => {
      const state = await ask('inspect', '--format', '{{.UpdateStatus.State}}');
      if (!/(completed|paused)$/.test(state)) return undefined;
      const tasks = await ask('ps', '--format', '{{.CurrentState}}');
      return tasks.match(/^Running/gm)?.length === this.#replicas && state;
    });
  }

  async #underLoad<Result>(work: () => Promise<Result>) {
    const { addresses, rootFile, atClient } = this.#place;
    const ca = readFileSync(rootFile, 'utf8');
    // busybox listens with a backlog of 9, which overflows if one task gets the load of three.
    const perSecond = (this.#pace.perSecond * this.#replicas) / 3;
    const options = { addresses, host: SHOP_HOST, path: PATH, ca, perSecond };
    const program = join(packageRoot(), 'test/fixtures/https-rate.mjs');
    const running = start(
      this.#owner,
      atClient([process.execPath, program, JSON.stringify(options)]),
    );
    try {
      await until('the load has begun', WAIT_MS, () => running.output().includes('started'));
      await delay(LEAD_MS);
      const result = await work();
      const { stdout } = await running.stop();
      return { result, load: JSON.parse(stdout.split('\n').at(-1) ?? '') as LoadReport };
    } finally {
      await running.stop('SIGKILL');
    }
  }
}
