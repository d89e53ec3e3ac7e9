import t from 'tap';
import { listCaveats } from '../../src/features/backup/core/caveats.ts';
import { labelCaveats, labelRefusal } from '../../src/model/label-problems.ts';

t.test('a misleading time zone is accepted, with a warning that gives its meaning', async (t) => {
  const meanings = {
    BST: 'Asia/Dhaka',
    ast: 'America/Anchorage',
    EST: 'no daylight',
    'Etc/GMT+2': 'UTC-2',
  };
  for (const [timezone, meaning] of Object.entries(meanings)) {
    const labels = { 'shoal.schedule.timezone': timezone };
    t.match([labelCaveats(labels), listCaveats({ timezone })], [[meaning], [meaning]]);
    t.equal(labelRefusal('service', labels), undefined);
  }
  for (const zone of ['UTC', 'GMT', 'CET', 'Etc/GMT+0', 'Europe/London', 'XYT', ''])
    t.strictSame(labelCaveats({ 'shoal.schedule.timezone': zone }), [], zone);
});

t.test("a route to a subnet's address without a length gets a warning", async (t) => {
  const warn = (prefix: string) =>
    labelCaveats({ 'shoal.routes': `10.9.0.0/16 via a, ${prefix} via b` });
  t.match(warn('192.168.1.0'), [/192.168.1.0 covers only that address.*\/24/]);
  t.match(warn('2001:db8::'), [/\/64/]);
  for (const prefix of ['192.168.1.0/32', '192.168.1.10', '0.0.0.0/0', '::/0', 'x.0'])
    t.strictSame(warn(prefix), [], prefix);
});

t.test('so do misleading backup settings', async (t) => {
  t.match(listCaveats({ repository: '/mnt/shop ' }), [/ends with a space/]);
  t.match(listCaveats({ repository: 'sftp:me@nas:23/shop' }), ['write sftp://me@nas:23/shop']);
  t.match(listCaveats({ repository: 'sftp:me@nas:23:/shop' }), ['write sftp://me@nas:23//shop']);
  t.match(listCaveats({ schedule: '0 3 ? * 1 *' }), [/AWS/]);
  for (const repository of [
    '/mnt/my shop',
    'sftp://me@nas:23/shop',
    'sftp:me@nas:./23/shop',
    's3:nas:9000/shop',
  ])
    t.strictSame(listCaveats({ repository, schedule: 'never' }), [], repository);
});
