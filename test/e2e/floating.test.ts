import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import {
  askEcho,
  describeAddress,
  echoService,
  findDataProcesses,
  findHolders,
  inNode,
  readOverview,
  startLoad,
  untilAnswer,
  untilHolder,
} from './support/floating.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'nft', 'bash');
const [WEB, WEB6, MAIL, CLIENT] = ['10.213.0.100', 'fd00:213::100', '10.213.0.101', '10.213.0.200'];
/** A host outside the swarm has it. It is not the client's, because a node that is cut off takes it, and misleads ARP caches. */
const FOREIGN = '10.213.0.201';

/**
 * It admits only the nodes' own ports and the published one, and drops segments of unknown connections. The agents'
 * connections are exempt, because they are older than the connection tracking that this ruleset starts.
 */
const FIREWALL = `table inet operator {
  chain input {
    type filter hook input priority 0; policy drop;
    iifname != "eth0" accept
    ct state established,related accept
    meta l4proto { tcp, udp } th dport { 2377, 4789, 7946 } accept
    tcp sport { 2377, 7946 } accept
    tcp flags & (syn | ack) != syn drop
    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
    meta l4proto { tcp, udp } th dport 7000 accept
  }
  chain forward { type filter hook forward priority 0; policy drop; }
}`;

t.test('a floating address serves its ports and survives its node', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3, ipv6: true });
  for (const { name } of lab.lab.nodes) await inNode(lab, name, 'nft', FIREWALL);
  const client = await lab.addHost(t, `${CLIENT}/24`, 'fd00:213::200/64');
  await lab.addHost(t, `${FOREIGN}/24`);
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  await docker(...echoService('web', `${WEB}, ${WEB6}`, '--replicas', '0'));
  await docker(...echoService('mail', `${MAIL},${FOREIGN}`, '--mode', 'global'));
  const holders = new Set([await untilHolder(lab, WEB), await untilHolder(lab, WEB6)]);
  const { name: spare = '' } = lab.lab.nodes.find(({ name }) => !holders.has(name)) ?? {};
  const onSpare = ['--constraint-add', `node.hostname==${spare}`];
  await docker('service', 'update', '--detach', '--replicas', '1', ...onSpare, 'web');

  await untilAnswer(client, WEB, 'web');
  await untilAnswer(client, WEB6, 'web');
  await untilAnswer(client, MAIL, 'mail');
  await untilAnswer(client, MAIL, 'mail', 'udp');
  t.equal(await askEcho(client, lab.lab.node('node2').address), '', "not at a node's own address");
  const conflict = await until('the conflict is reported', EVENT_TIMEOUT_MS, async () =>
    (await readOverview(lab)).problems.find(({ code }) => code === 'address_conflict'),
  );
  t.match(conflict.summary, /^no node can claim 10.213.0.201 of mail: the host with the MAC /);
  t.strictSame(await findHolders(lab, FOREIGN), [], 'no node takes the address of another host');

  await t.test('a drain fails no connection', async (t) => {
    const loads = [await startLoad(t, client, WEB), await startLoad(t, client, WEB6)];
    for (const name of holders) await docker('node', 'update', '--availability', 'drain', name);
    for (const address of [WEB, WEB6])
      await until(`${address} has moved`, EVENT_TIMEOUT_MS, async () => {
        const { holders: [holder] = [], formerHolders } = await describeAddress(lab, address);
        return holder !== undefined && !holders.has(holder) && formerHolders.length > 0;
      });
    for (const end of loads) {
      const { answered, ...seen } = await end();
      t.match(seen, { lastingAnswers: 1 }, 'the open connection goes on');
      t.strictSame(seen.failures, [], `none of ${answered} new connections has failed`);
    }
    for (const name of holders) await docker('node', 'update', '--availability', 'active', name);
  });

  await t.test(
    'it stays through kills, and moves without a quorum when a link is cut',
    async (t) => {
      const holder = await untilHolder(lab, MAIL);
      const [, pid = 0] = await findDataProcesses(lab, holder);
      // Tasks that the drain is still stopping count as running, but not as ready.
      await until('each node reaches three tasks of mail', EVENT_TIMEOUT_MS, async () =>
        (await readOverview(lab)).nodes.every(({ ports }) =>
          ports.some(({ service, readyTasks }) => service === 'mail' && readyTasks === 3),
        ),
      );
      for (const name of new Set([holder, 'node1'])) await lab.lab.stopAgent(name, 'SIGKILL');
      process.kill(pid, 'SIGKILL');
      await until('the next data process listens', EVENT_TIMEOUT_MS, () =>
        inNode(lab, holder, 'ss', '-Hltn', 'src', MAIL).then(Boolean),
      );
      await untilAnswer(client, MAIL, 'mail');
      t.strictSame(await findHolders(lab, MAIL), [holder]);

      await lab.lab.partition([holder]);
      await until(
        'a second holder',
        EVENT_TIMEOUT_MS,
        async () => (await findHolders(lab, MAIL))[1],
      );
      await untilAnswer(client, MAIL, 'mail');
      await lab.lab.heal();
      t.ok(await untilHolder(lab, MAIL), 'one holder remains');
      await untilAnswer(client, MAIL, 'mail');
    },
  );
});
