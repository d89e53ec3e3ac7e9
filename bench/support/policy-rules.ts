/** The same 1,000 rules as a label and for nftables. Only the last ones match the bench's client. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../test/support/run.ts';

const RULES = 1000;
/** The client's attachment has this name. */
export const CLIENT_NAME = 'client';
const CLIENT_PORTS = '1024-65535';

const others = Array.from({ length: RULES - 2 }, (_, i) => ({
  name: `s${i}`,
  address: `10.200.${i >> 8}.${i & 255}`,
  port: 5000 + i,
}));

export const ACCEPT_LABEL = {
  'shoal.accept': [
    ...others.map(({ name, port }) => `${name}:${port}/tcp`),
    ...['tcp', 'udp'].map((protocol) => `attachment:${CLIENT_NAME}:${CLIENT_PORTS}/${protocol}`),
  ].join(),
};

/**
 * Loads the rules into the server's namespace as one set, behind connection tracking. For `meta l4proto` in the key of an
 * interval set, nft 1.0.6 emits a byte swap that Linux 7.3 refuses.
 */
export function loadNftRules(netns: string, clients: string, dir: string): void {
  const elements = [
    ...others.map(({ address, port }) => `${address} . tcp . ${port}`),
    ...['tcp', 'udp'].map((protocol) => `${clients} . ${protocol} . ${CLIENT_PORTS}`),
  ];
  const file = join(dir, `${netns}.nft`);
  writeFileSync(
    file,
    `table ip bench {
  set allowed { type ipv4_addr . inet_proto . inet_service; flags interval; elements = { ${elements.join(', ')} } }
  chain input { type filter hook input priority 0; policy drop;
    ct state established,related accept
    ip saddr . ip protocol . th dport @allowed counter accept
  }
}
`,
  );
  run('nsenter', `--net=/run/netns/${netns}`, '--', 'nft', '-f', file);
}
