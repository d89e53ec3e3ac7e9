import type { Lab } from '../../../src/lab/lab.ts';
import { ADDRESS_PREFIX_BITS, readState, writeState } from '../../../src/lab/state.ts';
import { runIp } from '../../../src/lab/tools.ts';
import { addNetns } from '../../support/netns.ts';
import { outputOf } from '../../support/run.ts';

/**
 * Puts each node but the first behind a router of its own, before the agents start. The router takes the node's link and
 * address, masquerades, and admits only replies and the forwarded `ports`.
 */
export async function hideWorkers(lab: Lab, ports: readonly number[]): Promise<void> {
  const state = readState(lab.dir);
  if (state === undefined) throw new Error(`no lab in ${lab.dir}`);
  const nodes = state.nodes.map(async (node, i) => {
    if (i === 0) return node;
    // The lab removes all namespaces with its prefix.
    const router = `${state.prefix}-router${i + 1}`;
    const [gateway, address] = [`192.168.${i + 1}.1`, `192.168.${i + 1}.2`];
    addNetns(router, 'down');
    await runIp(node.netns, [`link set eth0 netns ${router}`]);
    await runIp(router, [
      'link set eth0 name wan',
      'link set wan up',
      `address add ${node.address}/${ADDRESS_PREFIX_BITS} dev wan`,
      `link add lan up type veth peer name eth0 netns ${node.netns}`,
      `address add ${gateway}/24 dev lan`,
    ]);
    await runIp(node.netns, [
      'link set eth0 up',
      `address add ${address}/24 dev eth0`,
      `route add default via ${gateway}`,
    ]);
    const forwarded = `meta l4proto { tcp, udp } th dport { ${ports.join(', ')} }`;
    // Without the input rule, an unsolicited packet would occupy the port in conntrack.
    const rules = `table ip nat {
      chain prerouting { type nat hook prerouting priority -100; iifname wan ${forwarded} dnat to ${address}; }
      chain postrouting { type nat hook postrouting priority 100; oifname wan masquerade; }
      chain input { type filter hook input priority 0; iifname wan ct state new drop; }
    }`;
    await outputOf(['ip', 'netns', 'exec', router, 'nft', rules]);
    await outputOf(['ip', 'netns', 'exec', router, 'sysctl', 'net.ipv4.ip_forward=1']);
    return { ...node, address };
  });
  writeState(lab.dir, { ...state, nodes: await Promise.all(nodes) });
}
