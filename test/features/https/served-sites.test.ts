import t from 'tap';
import {
  digestPartOf,
  digestSites,
  type ServedSite,
} from '../../../src/features/https/core/served-sites.ts';

t.test('a new certificate changes only the part of the digest that covers its name', async (t) => {
  const hosts = Array.from({ length: 200 }, (_, index) => `n${index}.test`);
  const digestWith = (certified?: string) =>
    digestSites(
      hosts.map((host) => {
        const certificate = host === certified ? { chainPem: 'chain', keyPem: 'key' } : undefined;
        return {
          host,
          routes: [],
          accounts: new Map(),
          certificate,
        } as Partial<ServedSite> as ServedSite;
      }),
    );
  const before = digestWith();
  for (const host of hosts.slice(0, 10))
    t.strictSame(
      digestWith(host).flatMap((part, at) => (part === before[at] ? [] : at)),
      [digestPartOf(host)],
    );
  t.ok(new Set(hosts.map(digestPartOf)).size > before.length / 2, 'the names spread');
});
