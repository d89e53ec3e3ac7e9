import t from 'tap';
import {
  addVeth,
  findLink,
  getLink,
  listLinks,
  removeLinks,
  setLink,
} from '../../../src/dataplane/io/netlink/links.ts';
import {
  attribute,
  decodeAttributes,
  decodeNetlinkMessages,
  encodeNetlinkMessage,
} from '../../../src/dataplane/io/netlink/message.ts';
import { withNetlink } from '../../../src/dataplane/io/netlink/socket.ts';
import { makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { fc } from '../../support/properties.ts';

const skip = skipUnless('root');

t.test('attributes survive encoding; truncated and random bytes never throw', async (t) => {
  const property = fc.property(
    fc.array(fc.uint8Array()),
    fc.nat(),
    fc.uint8Array({ size: 'large' }),
    (values, cut, noise) => {
      const body = Buffer.concat(values.map((value, type) => attribute(type, value)));
      const bytes = encodeNetlinkMessage({ type: 16, flags: 5, body });
      decodeNetlinkMessages(Buffer.from(noise));
      decodeAttributes(Buffer.from(noise));
      const decoded = decodeAttributes(decodeNetlinkMessages(bytes)[0]?.body);
      return (
        decodeNetlinkMessages(bytes.subarray(0, cut % bytes.length)).length === 0 &&
        values.every((value, type) => decoded.get(type)?.equals(value))
      );
    },
  );
  await t.resolves(fc.assert(property, { seed: 1, numRuns: 500 }));
});

t.test('creates veth pairs across namespaces, and deletes many at once', { skip }, async (t) => {
  const [host, task] = [makeNetns(t), makeNetns(t)];
  await withNetlink(host.path, async (netlink) => {
    const names = Array.from({ length: 40 }, (_, i) => `v${i}`);
    for (const name of names) await addVeth(netlink, { name, mtuBytes: 1400 }, { name }, task.path);
    const [peer] = JSON.parse(task.ip('-j', 'link', 'show', 'v7'));
    t.match(await getLink(netlink, 'v7'), {
      kind: 'veth',
      mtuBytes: 1400,
      isUp: false,
      peerIndex: peer.ifindex,
    });
    const veths = async () =>
      (await listLinks(netlink)).filter(({ kind }) => kind === 'veth').map(({ name }) => name);
    t.same(await veths(), names, 'a dump of several datagrams');
    await t.rejects(
      setLink(netlink, { name: 'v0', mtuBytes: 1 }),
      /configure link v0: EINVAL \(mtu less than/,
    );
    await removeLinks(netlink, ['none', ...names.slice(1)]);
    t.same(await veths(), ['v0']);
    t.equal(await findLink(netlink, 'v1'), undefined);
  });
});

t.test('concurrent requests run in order, and each gets its own reply', { skip }, async (t) => {
  const mtus = Array.from({ length: 50 }, (_, i) => 1300 + i);
  // The socket is closed while they are pending.
  const pending = await withNetlink(makeNetns(t).path, async (netlink) =>
    mtus.map((mtuBytes) =>
      Promise.all([
        setLink(netlink, { name: 'lo', mtuBytes }),
        getLink(netlink, `no${mtuBytes}`).catch(({ message }) => message),
        (mtuBytes % 9 === 0 ? listLinks(netlink).then(([lo]) => lo) : getLink(netlink, 'lo')).then(
          (lo) => lo?.mtuBytes,
        ),
      ]),
    ),
  );
  t.strictSame(
    await Promise.all(pending),
    mtus.map((mtu) => [undefined, `find link no${mtu}: ENODEV`, mtu]),
  );
});
