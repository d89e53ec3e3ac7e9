import type { Host } from './host.ts';

/** Each pair saves a ruleset and loads it. */
const SAVERS = [
  ['nft list ruleset', 'nft -f -'],
  ...['iptables-nft', 'ip6tables-nft', 'iptables-legacy', 'ip6tables-legacy'].map((name) => [
    `${name}-save`,
    `${name}-restore`,
  ]),
] as const;

/** Commands whose output `shoal uninstall` must restore. */
const LISTINGS = [
  'nft --stateless list ruleset',
  'iptables-legacy-save',
  'ip6tables-legacy-save',
  'ip -4 rule',
  'ip -6 rule',
  'ip -4 route show table all',
  'ip -6 route show table all',
  'ip -brief link',
  'ip -brief address',
  'ip neighbour show nud permanent',
  'tc qdisc',
  'sysctl --all --pattern "^net\\.(ipv4|ipv6|bridge)\\."',
];

/** The folder to which a setup moves the programs that its host lacks. Only the tests look there. */
export const HIDDEN_PROGRAMS = '/usr/lib/hidden';
const WITH_ALL_PROGRAMS = `PATH=$PATH:${HIDDEN_PROGRAMS}`;

/** Comments, the links of containers, which dockerd creates anew when it restarts, and the secret of a new tunnel. */
const VOLATILE_LINE = /^#|\bveth|\.stable_secret /;
/** Counters, indexes, random link-local addresses, and the priorities that wg-quick chooses at each start. */
const VOLATILE_TEXT = /\[\d+:\d+\]|@if\d+|(?<=fe80::)\w+:[\w:]+|^\d+:(?=\t)/g;
/** The kernel creates iptables' tables and built-in chains when they are first used. Empty, they do nothing. */
const BUILT_IN =
  /^(\*\w+|COMMIT|:[A-Z]+ ACCEPT|table ip6? (filter|nat|mangle|raw) \{|chain (INPUT|OUTPUT|FORWARD|PREROUTING|POSTROUTING) \{|type \w+ hook \w+ priority \S+ policy accept;|\})$/;

/** The host's network configuration. Each line starts with the program that printed it. */
export async function readState(host: Host): Promise<string[]> {
  const script = LISTINGS.map((command) => `${command} 2>/dev/null; echo ===`).join('\n');
  const outputs = (await host.sh(`${WITH_ALL_PROGRAMS}\n${script}`)).split('===');
  return LISTINGS.flatMap((command, index) =>
    (outputs[index] ?? '')
      .split('\n')
      .map((line) => line.replace(VOLATILE_TEXT, '').replace(/\s+/g, ' ').trim())
      .filter((line) => line !== '' && !VOLATILE_LINE.test(line) && !BUILT_IN.test(line))
      .map((line) => `${command.split(' ')[0]}: ${line}`),
  );
}

/** Throws with the lines that are missing or new, marked as by diff(1). */
export async function expectState(host: Host, before: readonly string[]): Promise<void> {
  const added = await readState(host);
  const removed = before.filter((line) => {
    const index = added.indexOf(line);
    if (index >= 0) added.splice(index, 1);
    return index < 0;
  });
  const lines = [...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)];
  if (lines.length > 0) throw new Error(['', ...lines].join('\n'));
}

/** The commands whose saved ruleset does not load in a namespace without links, as at a boot. */
export async function findUnloadable(host: Host): Promise<string[]> {
  const script = SAVERS.map(
    ([save, load]) => `${save} | unshare --net ${load} >/dev/null || echo '${save}'`,
  );
  return (await host.sh([WITH_ALL_PROGRAMS, ...script].join('\n'))).split('\n').filter(Boolean);
}
