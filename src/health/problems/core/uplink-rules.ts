/** These rules evaluate the uplinks that nodes list. */
import { defineProblems } from '../../../model/problem-texts.ts';
import type { UplinkStatus } from '../../../model/uplinks.ts';
import type { NodeFacts } from './facts.ts';
import { isUnreachable, type Rule, type Rules } from './rule.ts';
import { listWords } from './words.ts';

const CAUSES: Record<
  NonNullable<UplinkStatus['cause']>,
  readonly [text: string, remedy: string]
> = {
  missing: ['does not exist', "connect the device, or correct the agent option 'uplinks'"],
  no_carrier: ['is down or has no carrier', 'check its cable or modem'],
  no_address: ['has no address in the family of the other nodes', 'check its DHCP client or modem'],
  no_route: ['has no default route', 'give each uplink a default route, with different metrics'],
  no_tcp: [
    'carries no TCP connection to the managers',
    'admit its public address to 2377/tcp and 7946/tcp in the firewalls',
  ],
  reverse_path: [
    "gets no replies, because the host's firewall has a strict reverse-path rule",
    "find 'fib saddr . iif' or '-m rpfilter' in the firewall, and accept established connections before it, in a chain that follows connection tracking (mangle, not raw); for firewalld's IPv6 rule, set IPv6_rpfilter=loose, or no before version 2.2",
  ],
  lossy: ['loses many packets', 'check its cable or radio signal, its router and its provider'],
  no_reply: [
    'gets no replies from other nodes',
    'check its router, provider and data plan, and that firewalls at both ends admit its traffic',
  ],
};

type Fields = { node: string; active: string; uplink: UplinkStatus };

const createProblem = defineProblems({
  'uplink_backup/failed': ({ node, active, uplink: { name, cause } }: Fields) => {
    const [text, remedy] = CAUSES[cause ?? 'no_reply'] ?? CAUSES.no_reply;
    return {
      text: `${node} runs on its backup uplink ${active}, because ${name} ${text}`,
      remedy: `${remedy}; traffic returns by itself`,
    };
  },
  'uplink_backup/recovering': ({ node, active, uplink }: Fields) => ({
    text: `${node} runs on its backup uplink ${active} until ${uplink.name} is stable`,
    remedy:
      'wait 20 s, or up to 11 minutes after repeated failures; beyond that, look for packet loss on the link',
  }),
  'label_ignored/uplink': ({ name, id, preferredUplink, uplinks = [] }: NodeFacts) => ({
    text: `the label shoal.preferred-uplink of ${name} names ${preferredUplink}, but its agent lists ${listWords(uplinks.map((one) => one.name)) || 'no uplinks'}`,
    remedy: `add the interface to the agent option 'uplinks', or run 'shoal node update --label-rm shoal.preferred-uplink ${id}'`,
  }),
  uplink_down: ({ node, uplink: { name, cause } }: Fields) => {
    const [text, remedy] = CAUSES[cause ?? 'no_reply'] ?? CAUSES.no_reply;
    return { text: `the standby uplink ${name} of ${node} ${text}`, remedy };
  },
});

/** The managers keep the last state of a node that is cut off, which is no longer evidence. */
function readUplinks(node: NodeFacts) {
  const uplinks = isUnreachable(node) ? [] : (node.uplinks ?? []);
  const active = uplinks.find(({ isActive }) => isActive);
  return { uplinks, active, fields: { node: node.name, active: active?.name ?? '' } };
}

const onBackup: Rule = ({ nodes }) =>
  nodes.flatMap((node) => {
    const { uplinks, active, fields } = readUplinks(node);
    const [uplink] = uplinks;
    if (uplink === undefined || active === undefined || active === uplink) return [];
    const key = uplink.state === 'failed' ? 'uplink_backup/failed' : 'uplink_backup/recovering';
    return { ...createProblem(key, { ...fields, uplink }), nodes: [node] };
  });

/** Without replies on the active uplink either, the other nodes may be down. */
const brokenStandbys: Rule = ({ nodes }) =>
  nodes.flatMap((node) => {
    const { uplinks, active, fields } = readUplinks(node);
    return uplinks
      .slice(1)
      .filter(({ isActive, state }) => !isActive && state === 'failed')
      .filter(({ cause }) => cause !== 'no_reply' || active?.state === 'working')
      .map((uplink) => ({ ...createProblem('uplink_down', { ...fields, uplink }), nodes: [node] }));
  });

/** Only managers know the uplinks of other nodes. */
export const unlistedPreferences: Rule = ({ nodes, scope, self }) =>
  (scope === 'swarm' ? nodes : [self])
    .filter(({ preferredUplink }) => preferredUplink !== undefined)
    .filter(
      ({ preferredUplink, uplinks }) => !uplinks?.some(({ name }) => name === preferredUplink),
    )
    .map((node) => ({ ...createProblem('label_ignored/uplink', node), nodes: [node] }));

export const UPLINK_RULES: Rules = { uplink_backup: onBackup, uplink_down: brokenStandbys };
