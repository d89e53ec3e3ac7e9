/** Each operation begins with a database that takes rows. None destroys the last copy of a row by the operator's own hand. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Prng } from '../../../src/base/prng.ts';
import { until } from '../../support/until.ts';
import { settle, untilWaits } from './remedies.ts';
import { MANAGER, PATIENCE_MS, type Site, VOLUME, WORKERS } from './site.ts';

const NAMES = ['db', 'postgres', 'store'];

const pick = <Item>(prng: Prng, items: readonly Item[]) =>
  items[prng.nextBelow(items.length)] as Item;

/** Kills something in two of three calls, mostly on the node with the data. */
export async function maybeKill(site: Site, prng: Prng): Promise<void> {
  const what = pick(prng, ['container', 'agent', 'engine', 'host'] as const);
  const node = pick(prng, [site.home, site.home, site.home, site.away, MANAGER]);
  // The manager has no engine.
  if (prng.chance(2 / 3))
    await site.kill(node === MANAGER && what !== 'agent' ? 'host' : what, node);
}

function rename(site: Site, prng: Prng): void {
  const others = NAMES.filter((name) => name !== site.file.name);
  site.file = { ...site.file, name: pick(prng, others) };
}

export const saveSnapshot = (site: Site) =>
  site.shoal(`snapshot save --force ${site.locate('swarm.snapshot')}`);

/** The command must refuse each copy that is needed. */
async function removeCopies(site: Site, prng: Prng): Promise<void> {
  for (const node of prng.shuffle([...WORKERS]))
    await site.attempt(`volume rm --node ${node} ${VOLUME}`);
}

const formatMove = (site: Site) => `volume move --replace ${site.service}.1 ${site.away}`;

export const OPERATIONS = {
  async rename(site, prng) {
    rename(site, prng);
    await site.deploy();
    await untilWaits(site, /also written by/);
  },
  async 'rename-prune'(site, prng) {
    rename(site, prng);
    await site.deploy('--prune ');
  },
  async scale(site, prng) {
    await site.scale(0);
    if (prng.chance(0.5)) await removeCopies(site, prng);
    await site.scale(1);
  },
  async 'add-volume'(site) {
    site.file = { ...site.file, hasLogs: !site.file.hasLogs };
    await site.deploy();
  },
  async 'swap-volume'(site, prng) {
    const source = `next${prng.nextBelow(1e9)}`;
    site.checker.freshVolumes.add(`shop_${source}`);
    await site.deploy('', { ...site.file, source });
    const hasNewVolume = async () =>
      (await site.checker.listServers()).some(({ volume }) => volume === `shop_${source}`);
    await until('a server runs on the new volume', PATIENCE_MS, hasNewVolume);
    if (prng.chance(0.5)) await site.shoal(`service rollback --detach ${site.service}`);
    else await site.deploy();
  },
  async rollback(site, prng) {
    await site.deploy('', { ...site.file, hasLogs: !site.file.hasLogs });
    if (prng.chance(0.5)) await settle(site);
    await site.shoal(`service rollback --detach ${site.service}`);
  },
  async move(site, prng) {
    await site.scale(0);
    await site.shoal(formatMove(site));
    if (prng.chance(0.4)) await site.prune(pick(prng, [site.home, site.away, site.away]));
    if (prng.chance(0.5)) await removeCopies(site, prng);
    await site.scale(1);
  },
  async 'broken-move'(site, prng) {
    await site.scale(0);
    const incoming = join(site.engine(site.away).dir, 'data/volumes', `shoal-incoming-${VOLUME}`);
    const moving = site.start(formatMove(site));
    const hasBegun = () => existsSync(incoming) || moving.child.exitCode !== null;
    await until('the copy has begun', PATIENCE_MS, hasBegun);
    await pick<() => Promise<unknown>>(prng, [
      () => moving.stop('SIGKILL'),
      () => site.prune(site.away),
      () => site.kill('host', site.away),
      () => site.kill('agent', pick(prng, [site.home, site.away, MANAGER])),
    ])();
    await moving.finished;
    if (prng.chance(0.5)) await site.shoal(formatMove(site));
    if (prng.chance(0.5)) await removeCopies(site, prng);
    await site.scale(1);
  },
  async prune(site) {
    for (const node of WORKERS) await site.prune(node);
  },
  async 'prune-import'(site) {
    const backup = site.locate('backup.tar');
    await site.scale(0);
    await site.shoal(`volume export --force --node ${site.home} ${VOLUME} ${backup}`);
    await site.prune(site.home);
    await site.scale(1);
    await settle(site, backup);
  },
  rm: removeCopies,
  save: saveSnapshot,
  async restore(site, prng) {
    await site.shoal(`snapshot restore --force ${site.locate('swarm.snapshot')}`);
    if (prng.chance(0.5)) await removeCopies(site, prng);
    await site.deploy('--prune ');
  },
  async reinstall(site, prng) {
    await site.reinstall(prng.chance(0.75) ? site.home : site.away);
    if (prng.chance(0.5)) await removeCopies(site, prng);
    await settle(site);
    // An older snapshot does not know the new node.
    await saveSnapshot(site);
  },
} satisfies Record<string, (site: Site, prng: Prng) => Promise<void>>;
