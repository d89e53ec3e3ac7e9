// What a newcomer has: a laptop with Node and git, and the site of the README.
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { quoteWords } from '../../../src/base/shell-words.ts';
import { type Pace, SHOP_HOST, Shop } from '../../chaos/releases/shop.ts';
import { CADDY_IMAGE, importCaddyImage } from '../../support/caddy.ts';
import { TestEngine } from '../../support/engine.ts';
import { Pebble } from '../../support/pebble.ts';
import { findPortableNode } from '../../support/portable-node.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { scratch } from './lab.ts';
import { must, type Teardown } from './process.ts';
import { cannotRunSshHosts, LAPTOP_ADDRESS, type SshHost, type SshHosts } from './ssh-hosts.ts';

export const cannotRunNewcomer = cannotRunSshHosts || skipUnless('engine', 'acme', 'caddy');

/** Both macOS and a small Linux have these programs, but for docker, git and npm. */
const PROGRAMS = `cat chmod cp curl cut dirname docker env git grep gzip head ln mkdir mktemp mv npm readlink rm sed
  sh shasum sleep sort ssh tar tr uname`;
const AS_MACOS =
  "--import=data:text/javascript,Object.defineProperty(process,'platform',{value:'darwin'})";

/** Returns the line of docs/install.md that begins with these words, without its comment. */
export function readInstallLine(start: string): string {
  const page = readFileSync(join(packageRoot(), 'docs/install.md'), 'utf8');
  const line = page.split('\n').find((one) => one.startsWith(`$ ${start}`));
  if (line === undefined) throw new Error(`docs/install.md has no line with ${start}`);
  return line.slice(2).split(' #')[0]?.trim() ?? '';
}

/** Makes a home folder. Returns it with the variables of a shell that finds neither a compiler nor another `shoal`. */
export async function createHome(t: Teardown, { node = findPortableNode(), isMac = false } = {}) {
  const home = scratch(t);
  const bin = join(home, 'system');
  mkdirSync(bin);
  await must([
    'sh',
    '-ec',
    `for name in $0; do ln -s "$(command -v $name)" ${bin}; done`,
    PROGRAMS,
  ]);
  const launcher = `#!/bin/sh\nexec ${quoteWords([node, AS_MACOS])} "$@"\n`;
  if (isMac) writeFileSync(join(bin, 'node'), launcher, { mode: 0o755 });
  else symlinkSync(node, join(bin, 'node'));
  // The checkout has the bundler's program for Linux only.
  const esbuild = join(packageRoot(), `node_modules/@esbuild/linux-${process.arch}/bin/esbuild`);
  const env = {
    HOME: home,
    PATH: `${home}/.local/bin:${bin}`,
    NODE_OPTIONS: '',
    ...(isMac && { ESBUILD_BINARY_PATH: esbuild }),
  };
  const exports = `export ${quoteWords(Object.entries(env).map((pair) => pair.join('=')))}`;
  return { home, env, exports };
}

/** Gives the laptop an engine. */
export async function raiseBuilder(t: Teardown, site: SshHosts): Promise<TestEngine> {
  // The laptop has its own /run, which hides the engine's usual socket.
  const socket = join(scratch(t), 'builder.sock');
  const flags = ['--bridge=none', '--iptables=false', '-s', 'vfs', '-H', `unix://${socket}`];
  const builder = await TestEngine.up(t, { flags });
  await site.laptop.sh(`ln -s ${socket} /run/docker.sock`);
  return builder;
}

/**
 * Prepares the README's site for a swarm of these hosts. They have no internet, so they get stand-ins for Docker Hub,
 * Let's Encrypt and the public DNS.
 *
 * @param exports This line precedes each command on the laptop.
 */
export async function openShop(
  t: Teardown,
  site: SshHosts,
  hosts: readonly SshHost[],
  exports: string,
  pace: Pace,
) {
  importCaddyImage(hosts.map(({ system }) => `/proc/${system.pid}/root/run/docker.sock`));
  const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
  const netns = { argv: (command: readonly string[]) => [...enter, ...command] };
  const pebble = await Pebble.start(t, { netns, address: LAPTOP_ADDRESS });
  const addresses = hosts.map(({ address }) => address);
  await pebble.setAddresses(SHOP_HOST, addresses);
  const standIns = [...pebble.flags, '--label-add', `shoal.http.image=${CADDY_IMAGE}`];
  await site.laptop.sh(`${exports}; shoal swarm update ${quoteWords(standIns)}`);

  const folder = scratch(t);
  const shoal = (...args: string[]) =>
    site.run(`${exports}; cd ${folder}; shoal ${quoteWords(args)}`);
  const place = { folder, addresses, rootFile: pebble.rootFile, shoal, atClient: netns.argv };
  return { pebble, shop: new Shop(t, place, pace) };
}
