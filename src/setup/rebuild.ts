import { splitHostPort } from '../base/host-port.ts';
import { parseManagerUrl, readKnownSwarms } from '../cli/client/known-swarms.ts';
import { CliError, ignoreCliError, unfinished, usage } from '../cli/error.ts';
import { type AccessFlags, readAccess } from '../features/backup/cli/access-flags.ts';
import { operate } from '../features/backup/cli/client.ts';
import { awaitStart } from '../features/backup/restore/cli/await-start.ts';
import { restoreItem } from '../features/backup/restore/cli/restore.ts';
import { nameItem, type Replica } from '../features/backup/restore/core/pin-changes.ts';
import { listFormerGlobals, matchHosts } from '../features/backup/restore/core/rebuild-plan.ts';
import type {
  FormerSwarm,
  GlobalOutcome,
  LostReplica,
  Preview,
  RebuildRequest,
} from '../features/backup/restore/wire/requests.ts';
import type { RepositoryAccess } from '../model/backup/settings.ts';
import { CONFIRM_REBUILD } from '../model/backup/settings.ts';
import { ROTATION_ADVICE } from '../model/snapshot-file.ts';
import { hasUntrustedMark } from '../model/untrusted.ts';
import { formatWarning } from '../model/warnings.ts';
import type { AddressPlan } from './address-plan.ts';
import { hostnameOf } from './core/checks.ts';
import type { Host } from './host.ts';
import type { Rollout } from './rollout.ts';
import { Swarm } from './swarm.ts';

export interface RebuildFlags extends AccessFlags {
  readonly restore?: string;
  readonly backup?: string;
  readonly force?: boolean;
}

/** Returns `undefined` without `--restore`. */
export function readRebuildAccess(flags: RebuildFlags): RepositoryAccess | undefined {
  if (flags.restore !== undefined) return readAccess(flags.restore, flags);
  const { backup, force, passwordFile, s3Credentials, sshKey, sshHostKey, image } = flags;
  if (backup ?? force ?? passwordFile ?? s3Credentials ?? sshKey ?? sshHostKey ?? image)
    throw usage('--backup, --force and the repository options need --restore REPOSITORY');
  return undefined;
}

/** Only an earlier attempt on the named hosts counts: settings and the remembered swarm lead to the lost one. */
export function findRebuiltSwarm(hosts: readonly Host[]): Swarm | undefined {
  const manager = hosts.find(({ agent }) => agent?.isManager);
  return manager && new Swarm(manager);
}

const callStep = <Result>({ client }: Host, request: RebuildRequest) =>
  operate<Result>(client, '/shoal/v1/backup/rebuild', request);

interface RebuildParts {
  readonly rollout: Rollout;
  readonly hosts: readonly Host[];
  readonly addresses: AddressPlan;
  /** This host reads the repository, and becomes the first manager. */
  readonly first: Host;
}

/** The steps that `--restore` adds to `shoal node add`. */
export class Rebuild {
  readonly swarm: Swarm;
  readonly #parts: RebuildParts;
  readonly #former: FormerSwarm;
  /** The user has not chosen the backup. */
  readonly #isDefault: boolean;

  private constructor(parts: RebuildParts, former: FormerSwarm, isDefault: boolean) {
    this.#isDefault = isDefault;
    this.swarm = new Swarm(parts.first);
    this.#parts = parts;
    this.#former = former;
  }

  /** Restores the state and the images, and removes the former nodes. */
  static async start(
    parts: RebuildParts,
    access: RepositoryAccess,
    flags: RebuildFlags,
  ): Promise<Rebuild> {
    const { rollout, first, addresses } = parts;
    const former = await callStep<FormerSwarm>(first, {
      step: 'inspect',
      access,
      backup: flags.backup,
    });
    const { id, backup, atMs } = former;
    rollout.progress.event(
      `Found backup ${backup} of swarm ${id}, taken at ${new Date(atMs).toISOString()}`,
    );
    const rebuild = new Rebuild(parts, former, flags.backup === undefined);
    if (rebuild.listUntrustedHosts().includes(first))
      throw usage(
        `${first.name} would replace an untrusted node, so it cannot be a manager: name a trusted host first`,
      );
    if (!flags.force) await rebuild.#requireLost();
    await callStep(first, {
      step: 'state',
      access,
      backup,
      advertiseAddress: addresses.advertised.get(first) ?? '',
    });
    await first.askAgent();
    rollout.progress.event(`${first.name}: restored the swarm's state and images`);
    if ((await first.client.get('/swarm/unlockkey')).UnlockKey)
      rollout.progress.event(
        formatWarning(
          "autolock is on, so a restarted manager needs the former unlock key: save it with 'shoal swarm unlock-key'",
          'next_step',
        ),
      );
    return rebuild;
  }

  /**
   * Gives the joined hosts their labels and data. One replica's failure does not hold up the others.
   *
   * @returns What the swarm still lacks, and repeating the command would not bring.
   */
  async finish(): Promise<string[]> {
    const { rollout, hosts, first } = this.#parts;
    const successors = this.#chooseSuccessors();
    const labels = Object.fromEntries(hosts.map(({ nodeId }) => [nodeId, {}]));
    for (const [node, { id }] of successors) labels[id] = node.labels;
    const request = {
      step: 'activate',
      labels,
      globals: listFormerGlobals(this.#former, successors),
    } as const;
    const activate = () =>
      callStep<{ lost: LostReplica[]; globals?: GlobalOutcome[] }>(first, request);
    // A node that has just joined may not respond yet.
    const { lost, globals = [] } = await activate().catch(activate).catch(activate);
    await this.#warnOfMixes(lost.map(nameItem));
    const restored: Replica[] = [];
    const missing: string[] = [];
    const attempt = async (replica: Replica, restoring: Promise<string | undefined>) => {
      try {
        const incomplete = await restoring;
        if (incomplete) rollout.object(nameItem(replica), [incomplete]);
        restored.push(replica);
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        rollout.object(nameItem(replica), [`was not restored: ${error.message}`]);
      }
    };
    for (const replica of lost) {
      const nodeId = successors.entries().find(([{ id }]) => id === replica.nodeId)?.[1].id;
      await attempt(replica, this.#restore(replica, nodeId));
    }
    for (const one of globals) {
      const { service, backup } = one;
      const command = `'shoal backup restore --backup ${backup} --node NODE ${service}'`;
      if (one.state === 'waiting') {
        const replica = { service, slot: 0, nodeId: one.successorId };
        await attempt(
          replica,
          restoreItem(first.client, {
            item: nameItem(replica),
            backup,
            isDefault: this.#isDefault,
          }),
        );
      } else if (one.state === 'failed')
        rollout.object(service, [`was not restored, and needs ${command}: ${one.error}`]);
      else
        missing.push(
          `a replica of ${service} was not restored, because no host that can run it replaces its node: add one, and run ${command}`,
        );
    }
    await rollout.each(restored, (replica) => awaitStart(first.client, replica, true));
    rollout.stopAtObstacles(
      'the rest of the swarm is restored; correct that, and repeat the command',
    );
    await first.client.call('POST', '/shoal/v1/backup/hold', { ms: 0 });
    const waiting = await rollout.waitFor(() => this.#findStarting());
    if (waiting !== undefined) missing.push(`${waiting}: see 'shoal status'`);
    rollout.progress.event(
      `note: backups, heartbeats and scheduled jobs are held: ${CONFIRM_REBUILD}`,
    );
    rollout.progress.event('note: point your DNS records at the new hosts');
    for (const line of `note: ${ROTATION_ADVICE}`.split('\n')) rollout.progress.event(line);
    return missing;
  }

  /** A rebuild takes the latest data of each replica, also if the run lacks another member of its cluster. */
  async #warnOfMixes(items: readonly string[]): Promise<void> {
    if (items.length < 2) return;
    const { rollout, first } = this.#parts;
    const chosen = items.flatMap((item) => this.#former.items[item] ?? []);
    const request = { step: 'preview', items, chosen };
    // Best effort: a warning must not hold up the recovery.
    const preview = await operate<Preview>(
      first.client,
      '/shoal/v1/backup/restore-group',
      request,
    ).catch(ignoreCliError);
    for (const text of preview?.warnings ?? [])
      rollout.progress.event(formatWarning(text, 'backup_quality'));
  }

  async #restore(
    replica: LostReplica,
    successorId: string | undefined,
  ): Promise<string | undefined> {
    const { client } = this.swarm;
    const { service, slot, isCovered } = replica;
    const item = nameItem(replica);
    if (!isCovered) {
      await client.call('POST', '/shoal/v1/pins', [{ service, slot }]);
      this.#parts.rollout.progress.event(
        formatWarning(`${item} is excluded from backups, and starts without data`, 'explicit_risk'),
      );
      return undefined;
    }
    const backup = this.#former.items[item];
    if (backup === undefined)
      throw unfinished(`it has no backup; 'shoal volume release ${item}' starts it without data`);
    return restoreItem(client, { item, backup, successorId, isDefault: this.#isDefault });
  }

  async #findStarting(): Promise<string | undefined> {
    const services = await this.swarm.client.get('/services?status=true');
    const starting = services.find(
      ({ JobStatus, ServiceStatus: count }) =>
        !JobStatus && count && count.RunningTasks < count.DesiredTasks,
    );
    return starting && `${starting.Spec.Name} is not running all its tasks`;
  }

  /** The successor of an untrusted node joins as one. */
  listUntrustedHosts(): Host[] {
    return [...this.#matchHosts()].flatMap(([{ labels }, { host }]) =>
      hasUntrustedMark(labels) ? host : [],
    );
  }

  #matchHosts() {
    const { hosts, addresses } = this.#parts;
    const named = hosts.map((host) => ({
      host,
      id: host.nodeId,
      hostname: hostnameOf(host),
      address: addresses.advertised.get(host) ?? '',
    }));
    return matchHosts(this.#former.nodes, named);
  }

  #chooseSuccessors() {
    const { rollout } = this.#parts;
    const successors = this.#matchHosts();
    for (const node of this.#former.nodes) {
      const { hostname } = successors.get(node) ?? {};
      rollout.progress.event(
        hostname
          ? `${hostname}: replaces the former node ${node.hostname}`
          : formatWarning(
              `no host replaces the former node ${node.hostname}, so its labels are dropped`,
              'less_redundancy',
            ),
      );
    }
    return successors;
  }

  /** Looks from the new hosts and from this machine, because either may be cut off from the former network. */
  async #requireLost(): Promise<void> {
    const { rollout, hosts, first } = this.#parts;
    const { id, nodes } = this.#former;
    const reused = hosts.flatMap(({ facts, natAddress }) => [
      natAddress,
      ...facts.addresses.map(({ address }) => address),
    ]);
    const endpoints = nodes
      .flatMap((node) => node.endpoints)
      .filter((text) => !reused.includes(splitHostPort(text)?.address));
    const probes = await first.probe(endpoints);
    const findAddresses = (wanted: string) =>
      new Set(probes.flatMap(({ to, result }) => (result === wanted ? to : [])));
    for (const address of findAddresses('open'))
      rollout.object(address, ['still responds as a node of the swarm']);
    for (const address of findAddresses('unknown'))
      rollout.object(address, [`cannot be probed from ${first.name}`]);
    const remembered = readKnownSwarms().find((one) => one.id === id)?.managers ?? [];
    await rollout.each(
      remembered.filter(({ url }) => !hosts.some((host) => host.url === url)),
      async (manager) => {
        const destination = parseManagerUrl(manager);
        const host = destination && (await rollout.connect(destination).catch(ignoreCliError));
        if (host?.nodeId === manager.nodeId)
          rollout.object(host.name, ['is still a node of the swarm']);
      },
    );
    rollout.stopAtObstacles(
      'the swarm may be alive, so nothing was restored: shut its hosts down, or pass --force to run a second copy',
    );
  }
}
