/** The options of `swarm init --force-new-cluster`. Those that are absent keep the swarm's values. */
import { isDeepStrictEqual } from 'node:util';
import type { InitRequest } from '../../api/index.ts';
import { errorCode } from '../../base/error.ts';
import { formatHostPort } from '../../base/host-port.ts';
import type { Manager } from '../../control/index.ts';
import { checkClusterSpec } from '../../control/store/index.ts';
import { labelRefusal } from '../../model/label-problems.ts';
import { invalidRequest } from '../../model/swarm-error.ts';
import type { ClusterObject } from '../../model/swarm-model.ts';
import { type HostAddress, type NodeAddresses, resolveAddresses } from '../host/addresses.ts';

const UPDATE_ATTEMPTS_MAX = 10;

/** Listen and data path addresses that were the advertised one follow it. @throws SwarmError as `resolveAddresses`. */
export function chooseAddresses(
  saved: NodeAddresses,
  { given, advertiseAddress, dataPathAddress }: InitRequest,
  host: readonly HostAddress[],
): NodeAddresses {
  if (!given?.listenAddress && !advertiseAddress && !dataPathAddress) return saved;
  const { listen, advertise } = saved;
  const kept = advertise.port === listen.port ? advertise.address : formatHostPort(advertise);
  const options = {
    listenAddress: given?.listenAddress ?? formatHostPort(listen),
    advertiseAddress: advertiseAddress || kept,
    dataPathAddress:
      dataPathAddress || (saved.dataPathAddress === advertise.address ? '' : saved.dataPathAddress),
  };
  const resolved = resolveAddresses(options, host);
  const isExplicit = advertiseAddress !== '' || saved.home?.isExplicit !== false;
  const chosen = { ...resolved, ...(resolved.home && { home: { ...resolved.home, isExplicit } }) };
  if (given?.listenAddress || listen.address !== advertise.address || chosen.advertiseGiven)
    return chosen;
  return { ...chosen, listen: { ...listen, address: chosen.advertise.address } };
}

/** Runs before the recovery, so that a refusal changes nothing. @throws SwarmError `SWARM_INVALID`, `SWARM_UNSUPPORTED`. */
export function checkRecovery(
  { given, defaultAddressPool }: InitRequest,
  cluster: ClusterObject,
): void {
  for (const [flag, wanted, stored] of [
    ['--data-path-port', given?.dataPathPort, cluster.dataPathPort],
    ['--default-addr-pool', defaultAddressPool.join(), cluster.defaultAddressPool.join()],
    ['--default-addr-pool-mask-length', given?.subnetSize, cluster.subnetSize],
  ])
    if (wanted && wanted !== stored)
      throw invalidRequest(
        `${flag} is ${stored} in this swarm, and --force-new-cluster cannot change it: leave it out`,
      );
  const spec = given?.mergeSpec(cluster.spec) ?? cluster.spec;
  checkClusterSpec(spec);
  const refusal = labelRefusal('swarm', spec.labels, cluster.spec.labels);
  if (refusal !== undefined) throw invalidRequest(refusal);
}

/** Applies the settings to the recovered swarm. `active` is what clients send by default, so it does not end a drain. */
export async function applyRecovery(
  request: InitRequest,
  manager: Manager,
  attempt = 1,
): Promise<void> {
  const { given, availability } = request;
  const cluster = manager.cluster();
  checkRecovery(request, cluster);
  try {
    const spec = given?.mergeSpec(cluster.spec) ?? cluster.spec;
    if (!isDeepStrictEqual(spec, cluster.spec)) await manager.updateCluster(cluster.version, spec);
    const node = manager.node(manager.group.nodeId);
    if (node && availability !== 'active')
      await manager.updateNode(node.id, node.version, { ...node.spec, availability });
  } catch (error) {
    // The node's new session changes its row concurrently.
    if (errorCode(error) !== 'SWARM_OUT_OF_SEQUENCE' || attempt >= UPDATE_ATTEMPTS_MAX) throw error;
    await applyRecovery(request, manager, attempt + 1);
  }
}
