import childProcess from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import t, { type Test } from 'tap';
import {
  addClientRoutes,
  addDatagramRoutes,
  addOutboundRoutes,
  catchStrayReplies,
  filterIngressLink,
} from '../../../src/dataplane/io/index.ts';
import { Netlink } from '../../../src/dataplane/io/netlink/socket.ts';
import { runNft } from '../../../src/dataplane/io/nft.ts';
import { inside, makeNetns } from '../../support/netns-fixture.ts';
import { cannotMakeTask } from '../../support/task-namespace.ts';

/** Gives a new namespace all tables of a task, twice, and returns them as nft lists them. */
async function publish(t: Test, host: number, ports: number[]): Promise<string> {
  const { name, path } = makeNetns(t);
  const addresses = [`10.11.0.${host}/20`, `fd00:11::${host}/64`];
  for (const command of [
    `link add eth0 index ${10 * host} up type veth peer name wire0`,
    'link add eth1 address 02:53:ac:1f:00:05 up type veth peer name wire1',
    `address add ${addresses[0]} dev eth0`,
    `address add 172.31.0.${host}/16 dev eth1`,
  ])
    inside(name, 'ip', ...command.split(' '));
  for (const published of [[1], ports]) {
    await filterIngressLink(path, 'eth0', addresses, { tcp: published, udp: published });
    for (const address of addresses) {
      const routes = { name: 'eth0', address, ports: [53] };
      await addClientRoutes(path, 'eth0', address, '02:42:ff:ff:ff:01');
      if (!address.includes(':')) await addOutboundRoutes(path, routes);
      await catchStrayReplies(path, 'eth0', address);
      await addDatagramRoutes(path, routes);
    }
  }
  return inside(name, 'nft', 'list ruleset');
}

t.test('the error says so if nft is not installed', async (t) => {
  const { PATH } = process.env;
  t.teardown(() => Object.assign(process.env, { PATH }));
  process.env['PATH'] = '/nonexistent';
  await t.rejects(runNft(''), { message: /^nft: not found: install nftables$/ });
});

t.test(
  'a later task gets the tables that nft would load, without nft',
  { skip: cannotMakeTask },
  async (t) => {
    await publish(t, 5, [80]);
    const children = t.capture(childProcess, 'execFile', childProcess.execFile);
    syncBuiltinESMExports();
    const many = [80, 80, ...Array.from({ length: 5000 }, (_, i) => 2000 + i)];
    const copied = await publish(t, 6, many);
    t.equal(children().length, 0, 'no child process');
    t.equal(copied.match(/^table /gm)?.length, 6);
    t.capture(Netlink.prototype, 'commit', async function (this: Netlink) {
      this.close();
      return false;
    });
    t.equal(copied, await publish(t, 6, many));
    t.equal(children().length, 11, 'nft loads what the kernel refuses as a copy');
  },
);
