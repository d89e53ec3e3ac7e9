import { X509Certificate } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import type { Netns } from '../e2e/support/netns.ts';
import { must, type Running, start, type Teardown } from '../e2e/support/process.ts';
import { makeTempDir } from './cleanup/index.ts';
import { until } from './until.ts';

export interface PebbleOptions {
  /** Pebble and its DNS server run in this namespace, or else in that of the test. */
  readonly netns?: Pick<Netns, 'argv'>;
  /** Both listen at this IPv4 address. Without a namespace it must be a loopback address. */
  readonly address: string;
  /** Pebble validates names at this port. The default is 80. */
  readonly httpPort?: number;
  /** The DNS server listens at this port. The default is 8053. */
  readonly dnsPort?: number;
  /** The default is five years. */
  readonly lifetimeSeconds?: number;
  /** With these HMAC keys by key id, an account needs an external binding. */
  readonly bindings?: Readonly<Record<string, string>>;
  /** Pebble refuses orders for these names. */
  readonly blockedNames?: readonly string[];
  /** Each validation takes a random time below this, and otherwise none. */
  readonly validationSeconds?: number;
  /** Runs the pebble in `CURRENT_PEBBLE`, with these profiles and their lifetimes in seconds. */
  readonly profiles?: Readonly<Record<string, number>>;
}

// The chaos runs load this file from `dist`, which has no copy of the scripts.
const { TOOLS_CACHE } = await import(join(packageRoot(), 'scripts/tool-paths.mjs'));
/** The directory of a release that has renewal information and profiles. */
export const CURRENT_PEBBLE = join(TOOLS_CACHE, 'pebble-current/bin');

const PORTS = { acme: 14_000, management: 15_000, dns: 8053, dnsManagement: 8055 } as const;
const START_MS = 30_000;

/**
 * Runs Let's Encrypt's test issuer with a DNS server, which knows only the names of `setAddresses` and forwards nothing.
 * Pebble rejects 5 % of all valid nonces.
 *
 * In a lab: `Pebble.start(t, { netns: await lab.addHost(t, '10.213.0.200/24'), address: '10.213.0.200' })`, and then
 * `shoal swarm update` with `pebble.flags`.
 */
export class Pebble {
  readonly #options: PebbleOptions;
  readonly #folder: string;
  #issuer: Running | undefined;

  private constructor(options: PebbleOptions, folder: string) {
    this.#options = options;
    this.#folder = folder;
  }

  static async start(t: Teardown, options: PebbleOptions): Promise<Pebble> {
    const folder = makeTempDir('shoal-pebble-');
    t.teardown(() => rmSync(folder, { recursive: true, force: true }));
    const pebble = new Pebble(options, folder);
    await pebble.#start(t);
    return pebble;
  }

  get directory(): string {
    return `https://${this.#at('acme')}/dir`;
  }

  /** These labels make a swarm use this issuer and its DNS server. */
  get labels(): Record<string, string> {
    return {
      'shoal.acme.directory': this.directory,
      'shoal.acme.root': readFileSync(this.#file('server.pem'), 'utf8'),
      'shoal.acme.resolver': this.#at('dns'),
    };
  }

  /** These are `labels` as flags of `shoal swarm update`. */
  get flags(): string[] {
    return Object.entries(this.labels).flatMap(([key, value]) => [
      '--label-add',
      `${key}=${value}`,
    ]);
  }

  /** This file has the root of the issued certificates, as for `curl --cacert`. */
  get rootFile(): string {
    return this.#file('root.pem');
  }

  /** Returns pebble's counts since its start. */
  count(): { accounts: number; orders: number; validations: number; certificates: number } {
    const lines = (text: string) => this.output().split(text).length - 1;
    return {
      accounts: lines('accounts in memory'),
      orders: lines('Added order '),
      validations: lines('Pulled a task from the Tasks queue'),
      certificates: lines('Issued certificate serial'),
    };
  }

  /** Returns the issuer's own record of a certificate. */
  async readStatus(chainPem: string): Promise<{ Status: string; Reason?: number }> {
    const { serialNumber } = new X509Certificate(chainPem);
    const url = `https://${this.#at('management')}/cert-status-by-serial/${serialNumber}`;
    return JSON.parse(await this.#curl('--cacert', this.#file('server.pem'), url));
  }

  output(): string {
    return this.#issuer?.output() ?? '';
  }

  /** SIGSTOP holds the issuer's answers back until SIGCONT. */
  signal(signal: 'SIGSTOP' | 'SIGCONT' | 'SIGKILL'): void {
    this.#issuer?.child.kill(signal);
  }

  /** Replaces the A and AAAA records of a name. Pebble validates at the first address, and prefers IPv6. */
  async setAddresses(host: string, addresses: readonly string[]): Promise<void> {
    const post = (path: string, body: object) =>
      this.#curl('-d', JSON.stringify(body), `http://${this.#at('dnsManagement')}/${path}`);
    for (const type of ['a', 'aaaa']) {
      await post(`clear-${type}`, { host });
      const ofType = addresses.filter((address) => address.includes(':') === (type === 'aaaa'));
      if (ofType.length > 0) await post(`add-${type}`, { host, addresses: ofType });
    }
  }

  async #start(t: Teardown): Promise<void> {
    const { address, httpPort = 80, lifetimeSeconds, bindings, validationSeconds } = this.#options;
    const { profiles } = this.#options;
    const program = (name: string) => (profiles ? join(CURRENT_PEBBLE, name) : name);
    await must([
      ...['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
      ...['-nodes', '-days', '2', '-subj', '/CN=pebble', '-addext', `subjectAltName=IP:${address}`],
      ...['-keyout', this.#file('server.key'), '-out', this.#file('server.pem')],
    ]);
    const pebble = {
      listenAddress: this.#at('acme'),
      managementListenAddress: this.#at('management'),
      certificate: this.#file('server.pem'),
      privateKey: this.#file('server.key'),
      httpPort,
      tlsPort: 443,
      certificateValidityPeriod: lifetimeSeconds,
      externalAccountBindingRequired: bindings !== undefined,
      externalAccountMACKeys: bindings,
      domainBlocklist: this.#options.blockedNames,
      profiles:
        profiles &&
        Object.fromEntries(
          Object.entries(profiles).map(([name, validityPeriod]) => [
            name,
            { description: name, validityPeriod },
          ]),
        ),
    };
    writeFileSync(this.#file('config.json'), JSON.stringify({ pebble }));
    const dns = [
      ...[
        program('pebble-challtestsrv'),
        '-defaultIPv4=',
        '-defaultIPv6=',
        '-http01=',
        '-https01=',
      ],
      ...['-tlsalpn01=', '-management', this.#at('dnsManagement')],
      ...(profiles ? ['-doh=', '-dnsserver'] : ['-dns01']),
      this.#at('dns'),
    ];
    start(t, this.#argv(dns));
    const env = validationSeconds
      ? { PEBBLE_VA_SLEEPTIME: `${validationSeconds}` }
      : { PEBBLE_VA_NOSLEEP: '1' };
    const flags = ['-strict', '-config', this.#file('config.json'), '-dnsserver', this.#at('dns')];
    this.#issuer = start(t, this.#argv([program('pebble'), ...flags]), { env });
    await until('pebble listens', START_MS, () => this.output().includes('Listening on'));
    const root = ['--cacert', this.#file('server.pem'), '-o', this.rootFile];
    await this.#curl(...root, `https://${this.#at('management')}/roots/0`);
  }

  #curl(...args: readonly string[]): Promise<string> {
    const retry = ['--retry', '5', '--retry-connrefused'];
    return must(this.#argv(['curl', '-q', '-fsS', '--noproxy', '*', ...retry, ...args]));
  }

  #argv(command: readonly string[]): readonly string[] {
    return this.#options.netns?.argv(command) ?? command;
  }

  #at(port: keyof typeof PORTS): string {
    const { address, dnsPort = PORTS.dns } = this.#options;
    return `${address}:${port === 'dns' ? dnsPort : PORTS[port]}`;
  }

  #file(name: string): string {
    return join(this.#folder, name);
  }
}
