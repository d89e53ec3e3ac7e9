/** Follows docs/tutorial.md: saves its files, runs its commands as they are written, and compares their output. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { quoteWords } from '../../src/base/shell-words.ts';
import { importCaddyImage } from '../support/caddy.ts';
import { importImage, TEST_IMAGE } from '../support/image.ts';
import { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { cannotRunNewcomer, raiseBuilder } from './support/newcomer.ts';
import { LAPTOP_ADDRESS, SshHosts } from './support/ssh-hosts.ts';

const NAME = 'shop.example.org';
const PAGE = readFileSync(join(packageRoot(), 'docs/tutorial.md'), 'utf8');
const PARTS = /Save this as `(.+)`:\n\n```\w+\n([^`]+)```|```console\n([^`]+)```|<!-- (.+) -->/g;
/** A reader repeats these until they show what the text promises for later. */
const LOOKS = /^shoal (?:status|service ps|node ls)/;

/** The lines must be there in their order. Spaces do not count, and `…` stands for any text. */
function shows(output: string, expected: readonly string[]): boolean {
  const squeeze = (line: string) => line.replace(/\s+/g, ' ').trim();
  const toPattern = (line: string) =>
    squeeze(line)
      .replace(/[^\w …]/g, '\\$&')
      .replace(/ ?… ?/g, '.*');
  const lines = output.split('\n').map(squeeze);
  return expected.every((line) => {
    const at = lines.findIndex((one) => new RegExp(`^${toPattern(line)}$`).test(one));
    return lines.splice(0, at + 1).length > 0;
  });
}

t.test('other output is noticed', async (t) => {
  t.ok(shows('x\na  1 (b)\nc\n', ['a … (b)', 'c']));
  for (const expected of [['c', 'x'], ['a'], ['d']]) t.notOk(shows('x\na 1\nc\n', expected));
});

const skip = cannotRunNewcomer || skipUnless('lab', 'redis-server');

t.test('the tutorial works as it is written', { skip, timeout: 900_000 }, async (t) => {
  const site = await SshHosts.boot(t);
  const hosts = await Promise.all(
    ['a', 'b', 'c'].map((name) => site.add(name, { hasEngine: true })),
  );

  // The hosts have no internet, so these stand in for Docker Hub, Let's Encrypt and the public DNS.
  (await raiseBuilder(t, site)).docker('tag', TEST_IMAGE, 'busybox');
  const sockets = hosts.map(({ system }) => `/proc/${system.pid}/root/run/docker.sock`);
  importCaddyImage(sockets, { image: 'caddy:2.11' });
  importImage(sockets.slice(0, 1), 'redis:8', {
    hasBusybox: false,
    programs: ['redis-server'],
    changes: ['WORKDIR /data'],
  });
  const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
  const netns = { argv: (command: readonly string[]) => [...enter, ...command] };
  const pebble = await Pebble.start(t, { netns, address: LAPTOP_ADDRESS });
  const address = hosts[0]?.address ?? '';
  await pebble.setAddresses(NAME, [address]);
  await site.laptop.sh(`echo '${address} ${NAME}' >>/etc/hosts`);

  const folder = scratch(t);
  const type = async (line: string) => {
    const prelude = `export CURL_CA_BUNDLE=${pebble.rootFile}; cd ${folder}; exec 2>&1`;
    return site.run(`${prelude}; ${line}`);
  };
  let count = 0;
  for (const [, file, text = '', session = '', event] of PAGE.matchAll(PARTS)) {
    if (file !== undefined) writeFileSync(join(folder, file), text);
    if (event === 'c loses its power') await hosts[2]?.system.cutPower();
    for (const turn of session.split(/^\$ /m).slice(1)) {
      const [line = '', ...expected] = turn.trimEnd().split('\n');
      let result = await type(line);
      const isShown = () => shows(result.stdout, expected);
      if (LOOKS.test(line) && !isShown())
        await until(line, 90_000, async () => {
          await delay(1_000);
          result = await type(line);
          return isShown();
        }).catch(() => {});
      const end = result.stdout.split('\n').slice(-20);
      if (!t.equal(result.code, line.endsWith('# fails') ? 1 : 0, line, { end })) return;
      if (expected.length > 0) t.ok(isShown(), 'prints what the page shows', { expected, end });
      if (count++ === 0) await site.laptop.sh(`shoal swarm update ${quoteWords(pebble.flags)}`);
    }
  }
  t.equal(count, PAGE.match(/^\$ /gm)?.length, 'all commands have run');
  const left = 'docker ps -q; docker volume ls -q; ip -o link | grep shoal || true';
  for (const host of hosts.slice(0, 2)) t.equal(await host.sh(left), '', `${host.name} is empty`);
});
