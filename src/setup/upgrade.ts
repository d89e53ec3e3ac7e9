import type { NodeJson } from '../cli/client/docker-json.ts';
import { parseDestination } from '../cli/client/ssh-words.ts';
import { CliError, ignoreCliError, unfinished } from '../cli/error.ts';
import type { SocketFlags } from '../cli/flags.ts';
import { counted } from '../health/problems/index.ts';
import { findObstacle } from '../health/status/command.ts';
import { formatWarning } from '../model/warnings.ts';
import { checkDuplicates, checkMembership, isSetUp } from './core/checks.ts';
import { describeChanges } from './core/describe-changes.ts';
import { findUnready, needsRuntime, nodeName, runsVersion, versionOf } from './core/plan.ts';
import { checkUpgrade, isLeftBehind, isOutdatedFor, planSteps } from './core/upgrade-order.ts';
import type { Host } from './host.ts';
import { checkProxyImage, readRuntime } from './outdated.ts';
import type { Package } from './package.ts';
import { DRY_RUN_END, Rollout, type RolloutFlags } from './rollout.ts';
import { findSwarm, type Swarm } from './swarm.ts';

type UpgradeFlags = RolloutFlags & SocketFlags<'ignoreProblems'>;

interface Upgrade {
  readonly node: NodeJson;
  readonly host: Host;
  readonly one: Package;
}

/** Implements `shoal node upgrade`. Nodes that have the version are skipped, so it can be repeated. */
export async function upgradeNodes(texts: readonly string[], flags: UpgradeFlags): Promise<void> {
  const rollout = await Rollout.open(flags);
  const { progress } = rollout;
  progress.event('Checking the swarm and its hosts');
  const { swarm, nodes, named } = await findNamed(rollout, texts, flags);
  const runtimes = new Map(
    await rollout.each(
      nodes,
      async (node) => [node.ID, await readRuntime(swarm.client, node)] as const,
    ),
  );
  const lacksRuntime = ({ ID }: NodeJson, offered: string | undefined) =>
    needsRuntime(runtimes.get(ID), offered, Boolean(flags.package?.length));
  const printChanges = async () => {
    for (const line of await readChanges(swarm, rollout.release)) progress.event(line);
  };
  const packages = await prepare(rollout, swarm, nodes, named, lacksRuntime).catch(
    async (error) => {
      // The list needs only the API, and also serves those who upgrade by hand.
      if (flags.dryRun && error instanceof CliError) await printChanges().catch(() => {});
      throw error;
    },
  );
  const planLeft = (all: readonly NodeJson[], done: readonly Host[] = []): Upgrade[][] => {
    const left = [...packages].flatMap(([host, one]) => {
      const node = all.find(({ ID }) => ID === host.nodeId);
      return node === undefined || done.includes(host) ? [] : { node, host, one };
    });
    const pending = left.map(({ node }) => node);
    return planSteps(pending, all, rollout.release).map((step) =>
      step.flatMap((node) => left.filter((one) => one.node === node)),
    );
  };
  for (const { node, host, one } of planLeft(nodes).flat()) {
    const change = runsVersion(node, one.version)
      ? `Node ${runtimes.get(node.ID)} to ${one.nodeVersion}`
      : `${versionOf(node)} to ${one.version}`;
    const restart = isOutdatedFor(node, rollout.release) ? ', with one restart of its tasks' : '';
    progress.event(`  ${nodeName(node)} (${host.name}): ${change}${restart}`);
  }
  const upgraded = Array.from(packages.keys(), ({ nodeId }) => nodeId);
  for (const node of nodes)
    if (isOutdatedFor(node, rollout.release) && !upgraded.includes(node.ID))
      progress.event(
        formatWarning(
          `${nodeName(node)} runs ${versionOf(node)}, so upgraded nodes treat it as offline until you run 'shoal node upgrade ${nodeName(node)}'`,
          'node_pending',
        ),
      );
  const proxyNote = await checkProxyImage(swarm.client);
  if (proxyNote !== undefined) progress.event(proxyNote);
  rollout.warnOfPackages(packages);
  if (packages.size > 0) await printChanges();

  const look = (hosts: readonly Host[]) => findSwarmObstacle(swarm, hosts, rollout.release, flags);
  const before = await rollout.waitFor(() => look([...packages.keys()]));
  if (before !== undefined)
    throw unfinished(
      `nothing was changed, because ${before}: see 'shoal status', and correct that or add --ignore-problems`,
    );
  if (packages.size === 0 && flags.dryRun) progress.event('No node needs an upgrade.');
  if (flags.dryRun) return progress.event(DRY_RUN_END);
  await rollout.stage(packages);

  // The leader may change meanwhile, so the order is decided again for each node.
  for (const done: Host[] = []; ;) {
    const [step, ...left] = planLeft(await swarm.nodes(), done);
    if (step === undefined) break;
    const names = step.map(({ node }) => nodeName(node)).join(', ');
    progress.event(`${names}: upgrading`);
    const obstacle = await upgradeTogether(rollout, swarm, step, look);
    if (obstacle !== undefined)
      throw unfinished(
        `stopped at ${names}, with ${counted(left.flat().length, 'more node')} to upgrade: ${obstacle}: correct that, and repeat the command`,
      );
    for (const { node, host, one } of step) {
      progress.event(`${nodeName(node)}: runs ${one.version}, and is ready`);
      done.push(host);
    }
  }
  await swarm.rememberDestinations([...named, ...packages.keys()]);
  const isOther = (node: NodeJson) =>
    !rollout.versions.values().some((one) => runsVersion(node, one));
  const others = (await swarm.nodes()).filter(isOther).length;
  console.log(
    `Upgraded ${counted(packages.size, 'node')}. ${others === 0 ? `All nodes run ${rollout.release}` : `Another version remains on ${counted(others, 'node')}`}.`,
  );
}

/** An argument is an ssh destination or, if ssh does not lead to a node there, the name of a node. */
async function findNamed(rollout: Rollout, texts: readonly string[], flags: UpgradeFlags) {
  const destinations = texts.map(parseDestination);
  const attempts = await rollout.each([...destinations.entries()], async ([at, destination]) => {
    const text = texts[at] as string;
    const result = await rollout.connect(destination).catch((error: unknown) => {
      if (error instanceof CliError && text === destination.host) return error;
      throw error;
    });
    return { text, result };
  });
  rollout.stopAtObstacles();
  const reached = attempts.flatMap(({ result }) => (result instanceof CliError ? [] : [result]));
  const swarm = await findSwarm(rollout, flags, destinations, reached);
  const nodes = (await swarm?.nodes()) ?? [];
  const named = await rollout.each(attempts, async ({ text, result }) => {
    const isNode = !(result instanceof CliError) && nodes.some(({ ID }) => ID === result.nodeId);
    const node = isNode ? undefined : nodes.find((one) => [nodeName(one), one.ID].includes(text));
    if (swarm !== undefined && node !== undefined) return await find(rollout, swarm, node);
    if (result instanceof CliError) throw result;
    return result;
  });
  rollout.stopAtObstacles();
  if (swarm === undefined)
    throw unfinished(
      "no manager was found: name the swarm's hosts, or run 'export SHOAL_HOST=ssh://USER@MANAGER'",
    );
  return { swarm, nodes, named };
}

/** The managers still run the old release, so the client applies the rules to what Docker's API returns. */
export async function readChanges(swarm: Swarm, target: string): Promise<string[]> {
  const { readServiceSpec } = await import('../api/index.ts');
  const { client } = swarm;
  const services = (await client.get('/services')).map(({ Spec }) => readServiceSpec(Spec));
  const { Labels: labels = {} } = (await client.get('/swarm')).Spec;
  const nodes = (await swarm.nodes()).map((node) => ({
    name: nodeName(node),
    version: versionOf(node),
  }));
  return describeChanges({ labels, services, nodes }, target);
}

/** Checks all nodes that need the upgrade, and returns their hosts with the package of each. */
async function prepare(
  rollout: Rollout,
  swarm: Swarm,
  nodes: readonly NodeJson[],
  named: readonly Host[],
  lacksRuntime: (node: NodeJson, offered: string | undefined) => boolean,
): Promise<Map<Host, Package>> {
  const members = nodes.map((node) => ({ id: node.ID, hostname: nodeName(node) }));
  for (const host of named)
    rollout.object(
      host.name,
      host.agent?.state === 'active'
        ? [...checkDuplicates(host, named, members), ...checkMembership(host, members)]
        : [`is not an active node: see 'shoal status' there, or use 'shoal node add'`],
    );
  const hostOf = (node: NodeJson) => named.find(({ nodeId }) => nodeId === node.ID);
  const skipped = nodes.filter((node) => named.length > 0 && hostOf(node) === undefined);
  const isCurrent = (node: NodeJson) =>
    rollout.versions.values().every((one) => runsVersion(node, one));
  const wanted = nodes.filter(
    (node) =>
      !skipped.includes(node) &&
      (!isCurrent(node) || rollout.nodeVersions.some((one) => lacksRuntime(node, one))),
  );
  for (const node of wanted)
    rollout.object(nodeName(node), checkUpgrade(node, rollout.release, nodes, skipped));
  rollout.stopAtObstacles();

  const hosts = await rollout.each(
    wanted,
    async (node) => hostOf(node) ?? find(rollout, swarm, node),
  );
  // apt does not install the same version of a .deb again.
  const installable = hosts.filter(
    ({ nodeId, facts }) =>
      facts.installation !== 'deb' || wanted.some((node) => node.ID === nodeId && !isCurrent(node)),
  );
  const packages = await rollout.assignPackages(rollout.findNeeds(installable));
  for (const [host, one] of packages) {
    const node = wanted.find(({ ID }) => ID === host.nodeId);
    // A release's tarball may have another commit and Node than this client, and a .deb names neither.
    if (node && (!runsVersion(node, one.version) || lacksRuntime(node, one.nodeVersion))) continue;
    packages.delete(host);
    if (one.format === 'tar' && one.nodeVersion === undefined)
      rollout.progress.event(`  ${host.name}: is upgraded only if that package has a newer Node`);
  }
  return packages;
}

/** Logs in where the node should be, and makes sure by its id that it is there. */
async function find(rollout: Rollout, swarm: Swarm, node: NodeJson): Promise<Host> {
  const name = nodeName(node);
  const fail = (cause: string) =>
    unfinished(
      `${name}: ${cause}; to use another destination, run 'shoal node update --label-add shoal.ssh=USER@HOST ${name}'`,
    );
  let host: Host;
  try {
    host = await rollout.connect(swarm.destinationOf(node));
  } catch (error) {
    throw error instanceof CliError ? fail(error.message) : error;
  }
  if (host.nodeId === node.ID) return host;
  const [away] = host.agent === undefined && isSetUp(host.facts) ? checkMembership(host, []) : [];
  if (away !== undefined) throw unfinished(`${name}: ${host.name} ${away}`);
  throw fail(`this node does not run as Shoal's systemd service on ${host.name}`);
}

/**
 * The swarm is healthy as `shoal status --wait --ignore-warnings` means it. While nodes are left behind it cannot be, and
 * only the other nodes' states count.
 */
async function findSwarmObstacle(
  swarm: Swarm,
  hosts: readonly Host[],
  release: string,
  flags: UpgradeFlags,
) {
  const nodes = await swarm.nodes();
  const behind = nodes.filter((node) => isLeftBehind(node, nodes, release));
  const unready = findUnready(nodes, hosts, behind);
  if (unready !== undefined || flags.ignoreProblems || behind.length > 0) return unready;
  return findObstacle(await swarm.client.call('GET', '/shoal/v1/overview'), true);
}

/** Returns what went wrong, or what was still wrong at the time limit. */
async function upgradeTogether(
  rollout: Rollout,
  swarm: Swarm,
  step: readonly Upgrade[],
  look: (hosts: readonly Host[]) => Promise<string | undefined>,
): Promise<string | undefined> {
  // With autolock a manager starts locked, and the key cannot be asked for without a quorum.
  const managers = step.filter(({ node }) => node.ManagerStatus);
  const { UnlockKey } =
    managers.length > 0 ? await swarm.client.get('/swarm/unlockkey') : { UnlockKey: '' };
  const installs = await Promise.allSettled(step.map(({ host, one }) => host.install(one)));
  const unlock = async () => {
    for (const { host } of UnlockKey === '' ? [] : managers)
      if ((await host.client.get('/info').catch(ignoreCliError))?.Swarm.LocalNodeState === 'locked')
        await host.client.call('POST', '/swarm/unlock', { UnlockKey });
  };
  const failure = installs.find((one) => one.status === 'rejected')?.reason;
  if (failure !== undefined) {
    if (!(failure instanceof CliError)) throw failure;
    // The managers that did restart may still be a quorum.
    await unlock().catch(ignoreCliError);
    return failure.message;
  }
  return rollout.waitFor(async () => {
    await unlock();
    for (const { node, one } of step) {
      const now = await swarm.client.get(`/nodes/${node.ID}`);
      // If only Node changes, Shoal's version does not show that the agent has restarted.
      const isBack = runsVersion(node, one.version)
        ? (await readRuntime(swarm.client, now)) === one.nodeVersion
        : runsVersion(now, one.version);
      if (!isBack) return `${nodeName(node)} is not back yet`;
    }
    return look(step.map(({ host }) => host));
  });
}
