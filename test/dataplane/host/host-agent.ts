import { once } from 'node:events';
import { createInterface } from 'node:readline';
import {
  acceptReplies,
  DataPortGuard,
  EgressBridge,
  EgressFailover,
  HostState,
  LateEgress,
  type NamespaceReach,
  ReachFilter,
  removeHostState,
} from '../../../src/dataplane/host/index.ts';
import { netnsIdentity } from '../../../src/dataplane/io/index.ts';
import { REACH_RULES } from '../../../src/model/policy-rules.ts';
import { decodeUplinks, type UplinkReport } from '../../../src/model/uplinks.ts';

// The runner fails a test only on the warnings of the test's own process.
process.on('warning', (warning) => {
  if (/^Timeout\w+Warning$/.test(warning.name)) throw warning;
});

/**
 * What an agent does to its host, run inside the host's namespace: `DATA-DIR start|stay [PID…]` or `DATA-DIR leave`.
 * `stay` goes on repairing, and answers each line of input with the items, the problems and the log as JSON.
 * The line `reach MODE RULES` restricts the tasks first, `join PID` adds one, and `reserve PORT` changes the egress rules.
 * `failover UPLINKS [METERED]` lets the tasks of the command line follow the active one, in the form of `encodeUplinks`.
 * With `IS_LATE` the tasks wait for a firewall tool, or for the line `retry`.
 */
const [dataDir = '', command, ...pids] = process.argv.slice(2);
const { SUBNET, AVOIDED, IS_LATE } = process.env;
const print = (value: object) => process.stdout.write(`${JSON.stringify(value)}\n`);
const lines: object[] = [];
const write = (fields: object, message: string) => lines.push({ message, ...fields });
const log = { debug: write, info: write, warn: write, error: write };
const host = new HostState(dataDir, log);
if (command === 'leave') await removeHostState(host);
else {
  await host.watch();
  const bridge = new EgressBridge(host, {
    subnet: SUBNET,
    avoided: () => AVOIDED?.split(',') ?? [],
    overlayLinks: ['overlay0'],
  });
  bridge.reservePorts({ tcp: [8080], udp: [4789, 7946, 53, 5060] });
  let restricted: NamespaceReach[] = [];
  const filter = new ReachFilter(host, bridge, () => restricted);
  const late = new LateEgress(bridge, filter, log);
  const guard = new DataPortGuard(host, log, () => void late.retry());
  let report: UplinkReport | undefined;
  let metered: string | undefined;
  const failover = new EgressFailover({
    host,
    bridge,
    log,
    tasks: () =>
      pids
        .map((pid) => `/proc/${pid}/ns/net`)
        .map((netns) => ({ netns, netnsId: netnsIdentity(netns) })),
    isComplete: () => true,
    report: () => report,
    isMetered: (uplink) => metered === uplink,
  });
  await guard.set(4789, ['overlay0', 'odd"name']);
  await bridge.adopt();
  for (const pid of pids)
    if (IS_LATE) late.add(`/proc/${pid}/ns/net`);
    else await bridge.join(`/proc/${pid}/ns/net`);
  if (command === 'stay') {
    await acceptReplies(host, 'overlay0', '10.9.0.1/24');
    print({});
    const input = createInterface({ input: process.stdin }).on('line', async (line) => {
      const [word, mode, text = ''] = line.split(' ');
      if (word === 'join') await bridge.join(`/proc/${mode}/ns/net`);
      if (line === 'retry') await late.retry();
      if (word === 'reserve') bridge.reservePorts({ tcp: [Number(mode)], udp: [] });
      if (word === 'failover') {
        report = { uplinks: decodeUplinks(mode), switches: 0 };
        metered = text;
        await failover.update();
      }
      if (word === 'reach') {
        restricted = pids.map((pid) => ({
          netns: `/proc/${pid}/ns/net`,
          netnsId: netnsIdentity(`/proc/${pid}/ns/net`),
          service: '1st-api',
          mode: mode === 'audit' ? mode : 'enforce',
          rules: REACH_RULES.parse(text) ?? [],
        }));
        await filter.update();
      }
      // Listing compares with the kernel, which would hide a missing event.
      const items = line === 'list' ? await host.list() : undefined;
      print({
        hidden: bridge.hiddenRoutes,
        items,
        gap: guard.gap,
        problems: host.problems(),
        reachProblems: [...filter.problems(), ...late.problems()],
        log: lines.splice(0),
      });
    });
    await once(input, 'close');
  }
  await host.close(false);
}
if (command !== 'stay' && lines.length > 0) print(lines);
