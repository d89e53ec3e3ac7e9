import t from 'tap';
import type { Link } from '../../../../src/dataplane/io/index.ts';
import { checkLink } from '../../../../src/health/problems/node/host-problems.ts';

function advise(state: Partial<Link> | undefined, lost?: { lostCidr: string }, name = 'eth0') {
  const link = state && ({ isUp: true, hasCarrier: true, ...state } as Link);
  const notices = checkLink({ address: '192.0.2.4', name, link, ...lost });
  return notices.map(({ text, remedy }) => `${text}: ${remedy}`).join();
}

t.test('a link is judged by its first cause', async (t) => {
  const lost = { lostCidr: '192.0.2.4/24' };
  t.equal(advise({}), '');
  t.match(advise({ isUp: false, hasCarrier: false }, lost), /is down: run 'ip link set eth0 up'/);
  t.match(advise({ hasCarrier: false }, lost), /has no carrier: check the cable/);
  t.match(advise({}, lost), /has lost .*'ip address add 192.0.2.4\/24 dev eth0'/);
  t.match(advise(undefined, lost), /no longer exists/);
  t.match(advise({ isUp: false }, lost, '$(id)'), /'ip link set LINK up'/);
});
